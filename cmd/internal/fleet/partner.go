package fleet

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// trust is the document about the second cluster in the log.
type trust struct {
	Partner *partner      `json:"partner,omitempty"`
	Removed []vl1.Address `json:"removed,omitempty"` // former partners, whose vouchers count no more
}

// partner is the second cluster.
type partner struct {
	Root       vl1.Identity      `json:"root"`
	Name       string            `json:"name"`
	Epoch      string            `json:"epoch,omitempty"`      // "": it was never heard
	Members    map[string]string `json:"members"`              // addresses by name
	Others     map[string]string `json:"others,omitempty"`     // in the other address family, by address
	Recipients []string          `json:"recipients,omitempty"` // of its backups
	Voucher    []byte            `json:"voucher,omitempty"`    // its signature for this root
	Token      string            `json:"token,omitempty"`      // ID of its token with which this cluster was founded
}

func trustOf(s *fsm.State) (t trust) {
	_ = json.Unmarshal([]byte(s.Document(cluster.PartnerDocument)), &t) // empty without the document
	return t
}

func (t trust) removed(root vl1.Identity) bool { return slices.Contains(t.Removed, root.Address) }

func (t trust) text() string {
	b, _ := json.Marshal(t) // plain data
	return string(b)
}

// FoundedWith reports whether the first documents of a cluster came from a join with the token.
func FoundedWith(documents map[string]string, token join.TokenID) bool {
	var t trust
	return json.Unmarshal([]byte(documents[cluster.PartnerDocument]), &t) == nil && t.Partner != nil && t.Partner.Token == token.String()
}

// outdates reports whether the partner was restored since an epoch. Members of that epoch must not touch its backups.
func (p *partner) outdates(epoch string) bool {
	known, _ := pki.ParseEpoch(p.Epoch) // the first, if it was never heard
	theirs, err := pki.ParseEpoch(epoch)
	return err != nil || known.Compare(theirs) > 0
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
func (f *Fleet) vouchedFor(t trust, h *hello) bool {
	return !t.removed(h.Root) && signedBy(f.o.Identity.Identity, voucherText(h.Root), h.Voucher)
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
			Fix: "for a further member of it, create a token there; if it is lost, restore it, or run rootctl fleet remove",
		}
	case len(s.Planet.World.Roots) >= vl1.MaxRoots:
		return &join.Refusal{Code: join.CodeRequest, Why: fmt.Sprintf("the planet has %d roots, and clients take no more", vl1.MaxRoots)}
	}
	return nil
}

// AdmitPartner implements [cluster.Partners].
func (f *Fleet) AdmitPartner(ctx context.Context, r *join.Request, use *fsm.ClusterJoin) (map[string]string, error) {
	s := f.state()
	if refusal := f.CheckPartner(s, r.Root); refusal != nil {
		return nil, refusal
	}
	t := trustOf(s)
	t.Partner = &partner{Root: *r.Root, Name: r.Name, Members: map[string]string{r.Name: r.Address}}
	attempt := &admin.Attempt{By: "token " + r.Token.String(), What: fmt.Sprintf("second cluster joins: root %v", r.Root.Address)}
	both := &fsm.Batch{Commands: []fsm.Command{use, s.ReplaceDocument(cluster.PartnerDocument, t.text())}}
	if _, err := f.o.Cluster.Change(admin.WithAttempt(ctx, attempt), "add the second cluster", both); err != nil {
		return nil, err
	}
	if err := f.publishRoot(ctx, *r.Root, r.Endpoints, 0); err != nil {
		return nil, err
	}
	policy := backup.PolicyOf(s)
	this := &partner{
		Root: s.Cluster.Root, Name: s.Cluster.Name, Members: addressesOf(s), Recipients: policy.Recipients, Voucher: f.voucherFor(*r.Root),
		Token: r.Token.String(),
	}
	founder := &fsm.State{Members: []fsm.Member{{Endpoints: r.Endpoints}}}
	this.Others = neededAddresses(founder, &report{Addresses: this.Members, Others: otherAddressesOf(s)})
	documents := map[string]string{cluster.PartnerDocument: trust{Partner: this}.text()}
	if policy.On {
		documents[backup.PolicyDocument] = backup.NewPolicy(policy.Recipients).Text()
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
	const what = "connect the other cluster"
	if err := join.CheckAddress(q.Address); err != nil {
		return nil, admin.Refuse(what, err.Error(), "name the cluster port of one of its members, such as 203.0.113.2:9995")
	}
	c, theirs, err := greet(ctx, f.o.Dial, q.Address, f.introduce)
	if err != nil {
		return nil, admin.Refuse(what, err.Error(), "is rootd running there, and is its cluster port (TCP) open for this machine?")
	}
	_ = c.Close()
	s := f.state()
	t := trustOf(s)
	switch root := theirs.Root; {
	case root.Address == s.Cluster.Root.Address:
		return nil, admin.Refuse(what, q.Address+" is a member of this cluster", "name a member of the other one")
	case t.Partner != nil && t.Partner.Root != root:
		return nil, admin.Refuse(what, "there is a second cluster already: "+t.Partner.Name, "rootctl fleet remove ends the trust in it")
	case t.Partner == nil && !f.vouchedFor(t, theirs) && (s.Planet == nil || !names(s.Planet.World, root)):
		why := fmt.Sprintf("root %v at %s is not in the planet, and was never the partner of this cluster", root.Address, q.Address)
		return nil, admin.Refuse(what, why, "a new second cluster begins with rootctl token create --second-cluster")
	case t.Partner == nil:
		t.Partner = &partner{Root: root, Name: root.Address.String()}
	}
	t.Partner.Members = map[string]string{q.Address: q.Address} // until it reports its members
	if _, err := f.o.Cluster.Change(ctx, what, s.ReplaceDocument(cluster.PartnerDocument, t.text())); err != nil {
		return nil, err
	}
	return f.Fleet(ctx)
}

// maxRemoved is how many former partners the log remembers.
const maxRemoved = 100

// RemovePartner implements [admin.Fleet].
func (f *Fleet) RemovePartner(ctx context.Context) (*admin.FleetStatus, error) {
	s := f.state()
	t := trustOf(s)
	if t.Partner != nil {
		removed := append(t.Removed[max(0, len(t.Removed)+1-maxRemoved):], t.Partner.Root.Address)
		next := trust{Removed: removed}
		if _, err := f.o.Cluster.Change(ctx, "remove the other cluster", s.ReplaceDocument(cluster.PartnerDocument, next.text())); err != nil {
			return nil, err
		}
		t = next
	}
	for _, r := range f.state().Planet.World.Roots { // also after an interruption
		if len(t.Removed) > 0 && r.Identity.Address == t.Removed[len(t.Removed)-1] {
			if err := f.publishRoot(ctx, r.Identity, nil, 0); err != nil {
				return nil, fmt.Errorf("the trust has ended, but the planet still has root %v; run this again: %w", r.Identity.Address, err)
			}
		}
	}
	return f.Fleet(ctx)
}
