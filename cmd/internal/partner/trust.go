package partner

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/vl1"
)

func trustOf(s *fsm.State) *records.Trust { return records.SecondCluster.Read(records.In(s)) }

func textOf(t *records.Trust) string {
	b, _ := json.Marshal(t) // plain data
	return string(b)
}

// FoundedWith reports whether the first documents of a cluster came from a join with the token.
func FoundedWith(documents map[string]string, token join.TokenID) bool {
	var t records.Trust
	return json.Unmarshal([]byte(documents[records.SecondCluster.Name]), &t) == nil && t.Partner != nil && t.Partner.Token == token.String()
}

func voucherText(holder vl1.Identity) []byte { return []byte("rootd partner " + holder.String()) }

func (f *Fleet) voucherFor(holder vl1.Identity) []byte {
	signature := f.o.Identity.Sign(voucherText(holder))
	return signature[:]
}

func signedBy(root vl1.Identity, text, signature []byte) bool {
	return len(signature) == len(vl1.Signature{}) && root.Key.Verify(text, (*vl1.Signature)(signature))
}

// vouchedFor reports whether this root has made the sender of a hello its partner, in a time that this log may not know.
func vouchedFor(own vl1.Identity, t *records.Trust, h *hello) bool {
	return !t.HasRemoved(h.Root) && signedBy(own, voucherText(h.Root), h.Voucher)
}

var _ cluster.Partners = (*Fleet)(nil)

// CheckPartner implements [cluster.Partners].
func (f *Fleet) CheckPartner(s *fsm.State, root *vl1.Identity) *join.Refusal {
	switch p := trustOf(s).Partner; {
	case root != nil && root.Address == s.Cluster.Root.Address:
		return &join.Refusal{Code: join.CodeRequest, Why: "the second cluster has the identity of the first"}
	case p != nil && root != nil && p.Root == *root:
	case p != nil:
		return &join.Refusal{
			Code: join.CodeRequest, Why: fmt.Sprintf("there is a second cluster already: %s, root %v", p.Name, p.Root.Address),
			Fix: "for a further server of it, create a token there; if it is lost, restore it, or run rootctl second-cluster remove",
		}
	case len(s.Planet.World.Roots) >= vl1.MaxRoots:
		return &join.Refusal{Code: join.CodeRequest, Why: fmt.Sprintf("the planet has %d roots, and devices take no more", vl1.MaxRoots)}
	}
	return nil
}

// AdmitPartner implements [cluster.Partners].
func (f *Fleet) AdmitPartner(ctx context.Context, r *join.Request, use *fsm.ClusterJoin) (map[string]string, error) {
	attempt := &admin.Attempt{By: "token " + r.Token.String(), What: fmt.Sprintf("second cluster joins: root %v", r.Root.Address)}
	err := f.records.Edit(admin.WithAttempt(ctx, attempt), "add the second cluster", func(tx *records.Tx) error {
		if refusal := f.CheckPartner(tx.State, r.Root); refusal != nil {
			return refusal
		}
		t := records.SecondCluster.Read(tx)
		t.Partner = &records.Partner{Root: *r.Root, Name: r.Name, Members: map[string]string{r.Name: r.Address}}
		records.SecondCluster.Put(tx, t)
		tx.Add(use)
		return nil
	})
	if err != nil {
		return nil, err
	}
	s := f.state()
	if err := f.publishRoot(ctx, *r.Root, r.Endpoints, 0); err != nil {
		return nil, err
	}
	policy := backup.PolicyOf(s)
	this := &records.Partner{
		Root: s.Cluster.Root, Name: s.Cluster.Name, Members: addressesOf(s), Recipients: policy.Recipients, Voucher: f.voucherFor(*r.Root),
		Token: r.Token.String(),
	}
	founder := &fsm.State{Members: []fsm.Member{{Endpoints: r.Endpoints}}}
	this.Others = neededAddresses(founder, &report{Addresses: this.Members, Others: otherAddressesOf(s)})
	documents := map[string]string{records.SecondCluster.Name: textOf(&records.Trust{Partner: this})}
	if policy.On {
		documents[records.Backups.Name] = policy.ForSecondCluster(f.o.Identity, *r.Root).Text()
	}
	return documents, nil
}

// addressesOf returns those of the members that have ever run.
func addressesOf(s *fsm.State) map[string]string {
	all := map[string]string{}
	for i := range s.Members {
		if m := &s.Members[i]; m.Status != fsm.StatusJoining && m.Address != "" {
			all[m.Name] = m.Address
		}
	}
	return all
}

// publishRoot signs a planet that has a root at some endpoints, or without any, a planet that lacks it. The planet is newer than after.
func (f *Fleet) publishRoot(ctx context.Context, root vl1.Identity, endpoints []netip.AddrPort, after uint64) error {
	held := f.state().Planet.World
	if slices.Equal(endpointsOf(held, root), endpoints) {
		return nil
	}
	next := *held
	next.Roots = slices.DeleteFunc(slices.Clone(held.Roots), func(r vl1.Root) bool { return r.Identity == root })
	if len(endpoints) > 0 {
		next.Roots = append(next.Roots, vl1.Root{Identity: root, Endpoints: endpoints})
	}
	next.Timestamp = max(uint64(time.Now().UnixMilli()), held.Timestamp+1, after+1)
	if err := next.Check(); err != nil {
		return fmt.Errorf("next planet: %w", err)
	}
	signed := f.o.Cluster.SignPlanet(&next)
	if signed == nil {
		return nil // the operator signs planets, and the status says that they differ
	}
	_, err := f.o.Cluster.Propose(ctx, &fsm.PublishPlanet{World: signed})
	return err
}

func endpointsOf(w *vl1.World, root vl1.Identity) []netip.AddrPort {
	for _, r := range w.Roots {
		if r.Identity == root {
			return r.Endpoints
		}
	}
	return nil
}

func names(w *vl1.World, root vl1.Identity) bool {
	return slices.ContainsFunc(w.Roots, func(r vl1.Root) bool { return r.Identity == root })
}

// ConnectPartner implements [admin.Fleet].
func (f *Fleet) ConnectPartner(ctx context.Context, q admin.PartnerAddress) (*admin.FleetStatus, error) {
	const what = "connect the second cluster"
	if err := join.CheckAddress(q.Address); err != nil {
		return nil, admin.Refuse(what, err.Error(), "name the cluster port of one of its servers, such as 203.0.113.2:9995")
	}
	c, theirs, err := greet(ctx, f.o.Dial, q.Address, f.introduce)
	if err != nil {
		return nil, admin.Refuse(what, err.Error(), "is rootd running there, and is its cluster port (TCP) open for this machine?")
	}
	_ = c.Close()
	connect := func(t *records.Trust) error {
		if why, hint := whyNotConnect(f.state(), t, theirs, q.Address); why != "" {
			return admin.Refuse(what, why, hint)
		}
		if t.Partner == nil {
			t.Partner = &records.Partner{Root: theirs.Root, Name: theirs.Root.Address.String()}
		}
		t.Partner.Members = map[string]string{q.Address: q.Address} // until it reports its members
		return nil
	}
	if err := records.SecondCluster.Update(ctx, f.records, what, connect); err != nil {
		return nil, err
	}
	return f.Fleet(ctx)
}

// whyNotConnect returns why the root that has greeted from an address cannot be the partner, or "".
func whyNotConnect(s *fsm.State, t *records.Trust, theirs *hello, address string) (why, hint string) {
	root := theirs.Root
	inPlanet := s.Planet != nil && names(s.Planet.World, root)
	switch {
	case root.Address == s.Cluster.Root.Address:
		return address + " is a server of this cluster", "name a server of the other one"
	case t.Partner != nil && t.Partner.Root != root:
		return "there is a second cluster already: " + t.Partner.Name, "rootctl second-cluster remove ends the trust in it"
	case t.Partner == nil && !inPlanet && !vouchedFor(s.Cluster.Root, t, theirs):
		why := fmt.Sprintf("root %v at %s is not in the planet, and was never connected to this cluster", root.Address, address)
		return why, "a new second cluster begins with rootctl token create --second-cluster"
	}
	return "", ""
}

// maxRemoved is how many former partners the log remembers.
const maxRemoved = 100

// RemovePartner implements [admin.Fleet].
func (f *Fleet) RemovePartner(ctx context.Context) (*admin.FleetStatus, error) {
	remove := func(t *records.Trust) error {
		if t.Partner != nil {
			t.Removed = append(t.Removed[max(0, len(t.Removed)+1-maxRemoved):], t.Partner.Root.Address)
			t.Partner = nil
		}
		return nil
	}
	if trustOf(f.state()).Partner != nil {
		if err := records.SecondCluster.Update(ctx, f.records, "remove the second cluster", remove); err != nil {
			return nil, err
		}
	}
	t := trustOf(f.state())
	for _, r := range f.state().Planet.World.Roots { // also after an interruption
		if len(t.Removed) > 0 && r.Identity.Address == t.Removed[len(t.Removed)-1] {
			if err := f.publishRoot(ctx, r.Identity, nil, 0); err != nil {
				return nil, fmt.Errorf("the trust has ended, but the planet still has root %v; run this again: %w", r.Identity.Address, err)
			}
		}
	}
	return f.Fleet(ctx)
}
