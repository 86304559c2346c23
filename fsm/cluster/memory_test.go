package cluster

import (
	"testing"
	"testing/fstest"
)

func TestLeastMemory(t *testing.T) {
	const mib = 1 << 20
	const meminfo, own = "proc/meminfo", "proc/self/cgroup"
	for name, c := range map[string]struct {
		files         map[string]string
		machine, want uint64
	}{
		"nothing is known": {},
		"not Linux":        {nil, 900 * mib, 900 * mib},
		"LXC":              {map[string]string{meminfo: "MemTotal:    524288 kB\nMemFree: 1 kB\n"}, 900 * mib, 512 * mib},
		"a lower limit":    {map[string]string{meminfo: "MemTotal:    524288 kB\n"}, 100 * mib, 100 * mib},
		"damaged":          {map[string]string{meminfo: "MemTotal: much\n", own: "0::../..\n"}, 900 * mib, 900 * mib},
		"MemoryHigh of a slice": {map[string]string{
			own: "1:net_cls:/\n0::/a.slice/rootd.service\n", "sys/fs/cgroup/a.slice/rootd.service/memory.high": "max\n",
			"sys/fs/cgroup/a.slice/memory.high": "1048576\n", "sys/fs/cgroup/b.slice/memory.high": "4096\n",
		}, 900 * mib, mib},
		"the cgroup is mounted as the root": {map[string]string{own: "0::/docker/1\n", "sys/fs/cgroup/memory.high": "1048576\n"}, 0, mib},
	} {
		root := fstest.MapFS{}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := leastMemory(root, c.machine, 0); got != c.want {
			t.Errorf("%s: %d bytes, want %d", name, got, c.want)
		}
	}
}
