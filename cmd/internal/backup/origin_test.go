package backup

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/vl1"
)

func TestTrust(t *testing.T) {
	dir, own, other := t.TempDir(), rootIdentity(t, 0), rootIdentity(t, 1)
	keyOf := func(name string, strict bool) (trust Trust, policyFor func(*vl1.SecretIdentity) Policy) {
		path := filepath.Join(dir, name)
		if !strict {
			_, _ = RecoveryKey(path) // ReadFile reports a failure
		}
		_, _, _ = RecoveryKeyFor(path, own.Identity)
		text, err := os.ReadFile(path)
		if err := errors.Join(err, trust.AddKey(text)); err != nil {
			t.Fatal(err)
		}
		return trust, func(root *vl1.SecretIdentity) Policy {
			recipient, proof, _ := RecoveryKeyFor(path, root.Identity)
			p := NewPolicy([]string{recipient})
			p.addProof(proof)
			return p
		}
	}
	strict, givenTo := keyOf("recovery.key", true)
	lenient, lenientGivenTo := keyOf("age.key", false)
	named := strict
	named.Address = own.Address
	for _, c := range []struct {
		name     string
		trust    Trust
		policy   Policy
		unsigned bool
		want     Origin // "": refused
	}{
		{name: "the key was given to the root", trust: strict, policy: givenTo(own), want: Proven},
		{name: "a stranger seals to the public key", trust: strict, policy: NewPolicy(givenTo(own).Recipients)},
		{name: "a stranger copies the proof", trust: strict, policy: givenTo(other)},
		{name: "a stranger does not sign", trust: strict, policy: NewPolicy(nil), unsigned: true},
		{name: "the second cluster", trust: strict, policy: givenTo(other).ForSecondCluster(other, own.Identity), want: Proven},
		{name: "another's second cluster", trust: strict, policy: givenTo(other).ForSecondCluster(other, rootIdentity(t, 2).Identity)},
		{name: "the operator names the root", trust: named, policy: NewPolicy(nil), want: Proven},
		{name: "the operator names another", trust: Trust{Address: other.Address}, policy: givenTo(own)},
		{name: "a key of age with a proof", trust: lenient, policy: lenientGivenTo(own), want: Proven},
		{name: "a key of age without", trust: lenient, policy: NewPolicy(nil), want: Signed},
		{name: "an old archive", trust: lenient, policy: NewPolicy(nil), unsigned: true, want: Unsigned},
		{name: "on a member", trust: Trust{Root: &own.Identity, Cluster: clusterID}, policy: NewPolicy(nil), want: Proven},
		{name: "another root with this cluster's ID", trust: Trust{Root: &other.Identity, Cluster: clusterID}, policy: NewPolicy(nil)},
		{name: "on a member of another cluster", trust: Trust{Root: &other.Identity, Cluster: "08"}, policy: NewPolicy(nil), want: Signed},
	} {
		inBubble(t, own, func(r *rig) {
			r.setPolicy(func(p *Policy) { *p = c.policy })
			state, _ := r.freeze(r.Context())
			defer state.Release()
			secrets := snapshot.Secrets{Identity: own}
			if c.unsigned {
				secrets.Identity = nil
			}
			var file bytes.Buffer
			_, err := snapshot.Write(&file, state.Meta, state.Write, secrets, snapshot.Seal{})
			a, openErr := snapshot.Open(&file)
			if err := errors.Join(err, openErr); err != nil {
				r.Fatal(err)
			}
			s, err := verifiedState(a)
			if err != nil {
				r.Fatal(err)
			}
			if got, err := c.trust.Check("alice.rootd", a, s); got != c.want || errors.Is(err, errNotGenuine) != (c.want == "") {
				r.Errorf("%s: %q, %v; want %q", c.name, got, err, c.want)
			}
		})
	}
}
