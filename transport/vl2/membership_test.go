package vl2

import (
	"testing"

	"github.com/rootd/rootd/transport/vl1"
)

type noSigner struct{}

func (noSigner) Sign([]byte) (sig vl1.Signature) { return sig }

// FuzzDecodeMembership: any input is safe to decode, and a certificate decodes to what it was made from.
func FuzzDecodeMembership(f *testing.F) {
	f.Add([]byte{1, 0xff, 0xff}, int64(5), int64(0))
	f.Add(AppendMembership(nil, &Membership{Issued: 1}, noSigner{}), int64(5), int64(9))
	f.Fuzz(func(t *testing.T, b []byte, issued, renewed int64) {
		DecodeMembership(b)
		made := Membership{Network: 7, Device: vl1.Identity{Address: 8}, Issued: issued, Renewed: renewed}
		certificate := AppendMembership(nil, &made, noSigner{})
		m, ok := DecodeMembership(append(certificate, b...))
		if !ok || m.Network != 7 || m.Device != 8 || m.Issued != issued || len(certificate) > MaxMembership {
			t.Errorf("DecodeMembership(%x) = %+v, %v; want %+v", certificate, m, ok, made)
		}
	})
}
