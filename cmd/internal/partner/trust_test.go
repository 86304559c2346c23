package partner

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/vl1"
)

func TestWhoCanBeConnected(t *testing.T) {
	alice, bob := newRoot(t), newRoot(t)
	stranger := vl1.Identity{Address: 7, Key: vl1.PublicKey{7}}
	voucher := func(by *vl1.SecretIdentity, holder vl1.Identity) []byte {
		signature := by.Sign(voucherText(holder))
		return signature[:]
	}
	withBob := records.Trust{Partner: &records.Partner{Root: bob.Identity, Name: "bob"}}
	const unknown = "was never connected"
	for _, c := range []struct {
		name     string
		trust    records.Trust
		inPlanet vl1.Identity
		greets   hello
		refusal  string
	}{
		{name: "the partner at a new address", trust: withBob, greets: hello{Root: bob.Identity}},
		{name: "a root of the planet", inPlanet: bob.Identity, greets: hello{Root: bob.Identity}},
		{name: "a partner from after the restored moment", greets: hello{Root: bob.Identity, Voucher: voucher(alice, bob.Identity)}},
		{name: "this cluster", inPlanet: alice.Identity, greets: hello{Root: alice.Identity}, refusal: "a server of this cluster"},
		{name: "a third cluster", trust: withBob, inPlanet: stranger, greets: hello{Root: stranger}, refusal: "a second cluster already"},
		{name: "a stranger", inPlanet: bob.Identity, greets: hello{Root: stranger}, refusal: unknown},
		{name: "the voucher of another root", greets: hello{Root: stranger, Voucher: voucher(alice, bob.Identity)}, refusal: unknown},
		{name: "a voucher by itself", greets: hello{Root: bob.Identity, Voucher: voucher(bob, bob.Identity)}, refusal: unknown},
		{name: "a short voucher", greets: hello{Root: bob.Identity, Voucher: []byte{1}}, refusal: unknown},
		{
			name: "a partner that was removed", trust: records.Trust{Removed: []vl1.Address{bob.Address}},
			greets: hello{Root: bob.Identity, Voucher: voucher(alice, bob.Identity)}, refusal: unknown,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			state := &fsm.State{Planet: &fsm.Planet{World: &vl1.World{Roots: []vl1.Root{{Identity: c.inPlanet}}}}}
			state.Cluster.Root = alice.Identity
			why, _ := whyNotConnect(state, &c.trust, &c.greets, "203.0.113.2:9995")
			if (why == "") != (c.refusal == "") || !strings.Contains(why, c.refusal) {
				t.Errorf("the refusal is %q, want %q", why, c.refusal)
			}
		})
	}
}
