package core

import (
	"testing"

	"github.com/rootd/rootd/transport/vl1"
)

func TestOwnPacketsFitEveryIPv6Path(t *testing.T) {
	for _, c := range []struct {
		name    string
		inRe    vl1.Verb
		size    int
		ipv6    bool
		largest int // datagram
	}{
		{"small", vl1.VerbNetworkConfigRequest, 1232, true, 1232},
		{"one byte more", vl1.VerbNetworkConfigRequest, 1233, true, 1232},
		{"seven pieces", vl1.VerbNetworkConfigRequest, 8528, true, 1232},
		{"too large for seven", vl1.VerbNetworkConfigRequest, 8529, true, vl1.MTU},
		{"IPv4", vl1.VerbNetworkConfigRequest, 1400, false, 1400},
		{"a probe", vl1.VerbEcho, vl1.MTU, true, vl1.MTU},
	} {
		p := append(vl1.NewPacket(nil, 1, 2, 3, vl1.VerbOK), byte(c.inRe))
		p = append(p, make([]byte, c.size-len(p))...)
		p.SetFragmented(true)
		largest := 0
		err := vl1.Split(p, DatagramSize(p, c.ipv6), func(b []byte) { largest = max(largest, len(b)) })
		if err != nil || largest != c.largest {
			t.Errorf("%s: a datagram of %d bytes, want %d: %v", c.name, largest, c.largest, err)
		}
	}
}
