package packetpath

import (
	"encoding/binary"
	"net/netip"
	"reflect"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
)

// appendKnownPeer is the inverse of [DecodeKnownPeer].
func appendKnownPeer(b []byte, p *KnownPeer) []byte {
	b = p.Identity.AppendBinary(append(b, 2))
	for _, n := range []uint16{uint16(p.Protocol), uint16(p.Major), uint16(p.Minor), p.Revision, uint16(len(p.Endpoints))} {
		b = binary.BigEndian.AppendUint16(b, n)
	}
	for _, ep := range p.Endpoints {
		b = vl1.AppendEndpoint(b, ep)
	}
	return b
}

func FuzzDecodeKnownPeers(f *testing.F) {
	p := KnownPeer{
		Identity: vl1.Identity{Address: 0x1234567890, Key: vl1.PublicKey{1, 2}}, Protocol: 12, Major: 1, Minor: 14, Revision: 300,
		Endpoints: []netip.AddrPort{netip.MustParseAddrPort("1.2.3.4:5"), netip.MustParseAddrPort("[2a00::1]:9993")},
	}
	b := appendKnownPeer(nil, &p)
	if got, n, err := DecodeKnownPeer(b); err != nil || n != len(b) || !reflect.DeepEqual(got, p) {
		f.Fatalf("got %+v, %d bytes, %v", got, n, err)
	}
	f.Add(b)
	f.Add(append(b, b...))
	f.Add(b[:len(b)-1])
	f.Fuzz(func(t *testing.T, b []byte) {
		all, err := DecodeKnownPeers(b)
		if err != nil {
			return
		}
		var again []byte
		for i := range all {
			again = appendKnownPeer(again, &all[i])
		}
		if got, err := DecodeKnownPeers(again); err != nil || !reflect.DeepEqual(got, all) {
			t.Errorf("%+v becomes %+v, %v", all, got, err)
		}
	})
}
