package tcprelay

import (
	"bytes"
	"net/netip"
	"testing"
)

var greeting = []byte{0x17, 3, 3, 0, 4, 1, 1, 0, 2}

func FuzzParse(f *testing.F) {
	f.Add(greeting)
	f.Add(appendPacket(greeting, netip.MustParseAddrPort("192.88.99.1:9993"), make([]byte, minPacket)))
	f.Add(appendPacket(nil, netip.MustParseAddrPort("192.88.99.1:9993"), make([]byte, minPacket-1)))
	f.Add([]byte("\x16\x03\x01\x02\x00\x01")) // TLS
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, n, err := parse(b)
		switch {
		case n < 0 || n > len(b) || n > maxRecord || err != nil && n != 0:
			t.Fatalf("length %d of %d, error %v", n, len(b), err)
		case n == 0:
			return
		case r.packet != nil && !bytes.Equal(appendPacket(nil, r.to, r.packet), b[:n]):
			t.Fatalf("%x reads as a packet of %d bytes to %v", b[:n], len(r.packet), r.to)
		case r.packet == nil && n != len(greeting):
			t.Fatalf("%x reads as a greeting", b[:n])
		}
		for i := range n { // every prefix is an incomplete record
			if _, early, err := parse(b[:i]); early != 0 || err != nil {
				t.Fatalf("the first %d bytes of %x: length %d, error %v", i, b[:n], early, err)
			}
		}
	})
}
