package cluster

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// availableMemory returns the least of all sizes and limits that the system reports for this process, in bytes. It is 0 if there is none.
func availableMemory() uint64 {
	machine, _ := memlimit.FromSystem() // 0 after an error
	cgroup, _ := memlimit.FromCgroup()
	return leastMemory(os.DirFS("/"), machine, cgroup)
}

// leastMemory returns the least of some sizes and of those in the files of a Linux system. A size of 0 is unknown.
func leastMemory(root fs.FS, sizes ...uint64) uint64 {
	sizes = slices.Concat(sizes, []uint64{totalMemory(root)}, throttlingLimits(root))
	sizes = slices.DeleteFunc(sizes, func(size uint64) bool { return size == 0 })
	if len(sizes) == 0 {
		return 0
	}
	return slices.Min(sizes)
}

// totalMemory returns MemTotal. An LXC container shows its size only there: it hides its cgroup, and sysinfo(2) answers for the host.
func totalMemory(root fs.FS) uint64 {
	kib, _ := strconv.ParseUint(strings.TrimSuffix(lineAfter(root, "proc/meminfo", "MemTotal:"), " kB"), 10, 64)
	return kib << 10
}

// throttlingLimits returns memory.high of the process's cgroup and of its parents. Above it, the kernel nearly stops the process.
func throttlingLimits(root fs.FS) (limits []uint64) {
	for group := path.Join("/", lineAfter(root, "proc/self/cgroup", "0::")); ; group = path.Dir(group) {
		limit, _ := strconv.ParseUint(lineAfter(root, path.Join("sys/fs/cgroup", group, "memory.high"), ""), 10, 64) // 0 for "max"
		limits = append(limits, limit)
		if group == "/" {
			return limits
		}
	}
}

// lineAfter returns the rest of the first line of a file that has a prefix, or "".
func lineAfter(root fs.FS, file, prefix string) string {
	text, _ := fs.ReadFile(root, file) // a missing file reports nothing
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			return strings.TrimSpace(rest)
		}
	}
	return ""
}
