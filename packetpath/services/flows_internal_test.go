package services

import (
	"bytes"
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/forward"
)

// FuzzFlowMessages: no message from a member or a device causes a panic, and decoded tuples encode to the same bytes.
func FuzzFlowMessages(f *testing.F) {
	four, six := netip.MustParseAddrPort("10.1.0.1:80"), netip.MustParseAddrPort("[fd01::1]:80")
	f.Add(appendTuple(appendTuple(nil, &tuple{1, network.TCP, four, four}), &tuple{2, network.UDP, six, six}))
	f.Add(handshake(&tuple{device: four, service: four}))
	f.Add(handshake(&tuple{device: six, service: six}))
	f.Add([]byte{0, 0, 0, 0, 0, 0, 0, 1, 6, 0, 80, 3, 'w', 'e', 'b'})
	f.Fuzz(func(t *testing.T, b []byte) {
		for r := (reader{b: b}); r.at < len(b); {
			from := r.at
			v := r.tuple()
			if r.short {
				break
			}
			if again := appendTuple(nil, &v); !bytes.Equal(again, b[from:r.at]) {
				t.Errorf("%x became %x", b[from:r.at], again)
			}
		}
		identify(1, b)
		var o unhealthyPorts
		o.update(1, &reader{b: b})
		o.has(1, &forward.Port{})
	})
}
