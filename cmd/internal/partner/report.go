package partner

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/upgrade/program"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/vl1"
)

// report is what a member tells the partner about its cluster.
type report struct {
	Health     admin.ClusterHealth `json:"health"`
	Epoch      string              `json:"epoch"`
	Addresses  map[string]string   `json:"addresses"`
	Others     map[string]string   `json:"others,omitempty"` // in the other address family, by address
	Planet     []byte              `json:"planet"`
	Access     string              `json:"access"` // the mode
	Rules      string              `json:"rules"`  // hash of the access rules, without dates and notes
	Recipients []string            `json:"recipients"`
	Voucher    []byte              `json:"voucher"` // for the receiver
	// UpgradeKeys are the IDs of the keys whose programs its members run. Earlier versions send none.
	UpgradeKeys []string `json:"upgrade_keys,omitempty"`
	// Digest is the same in two reports that differ only in their time. Versions before feature level 6 send none.
	Digest string `json:"digest,omitempty"`
}

const (
	maxReport  = 1 << 20
	maxMembers = 64 // of the partner, which get a copy each
)

// report returns the report for a root.
func (f *Fleet) report(ctx context.Context, to vl1.Identity) *report {
	s := f.state()
	r := &report{
		Health: f.health(ctx, s), Epoch: s.Cluster.Epoch.String(), Addresses: addressesOf(s), Access: s.Access.Mode.String(),
		Rules: rulesHash(&s.Access), Recipients: backup.PolicyOf(s).Recipients, Voucher: f.voucherFor(to), Others: otherAddressesOf(s),
		UpgradeKeys: upgradeKeysOf(s),
	}
	if s.Planet != nil {
		r.Planet = s.Planet.Raw
	}
	r.Digest = digestOf(*r)
	return r
}

func upgradeKeysOf(s *fsm.State) []string {
	return slices.Sorted(slices.Values(program.LoggedTrust(s).Keys.IDs()))
}

func rulesHash(a *fsm.Access) string {
	sum := sha256.New()
	var b []byte
	for i := range a.Rules {
		b = append(a.Rules[i].Address.Append(b[:0]), byte(a.Rules[i].Verdict))
		sum.Write(b)
	}
	return hex.EncodeToString(sum.Sum(nil))
}

// health describes this cluster.
func (f *Fleet) health(ctx context.Context, s *fsm.State) admin.ClusterHealth {
	h := admin.ClusterHealth{
		Name: s.Cluster.Name, Root: f.o.Identity.Address, Heard: time.Now().UTC(), Answers: true, Wrong: []string{}, Level: int(s.Feature()),
		Peers: s.Peers, Members: []admin.MemberHealth{},
	}
	if s.Planet != nil {
		h.Planet = datadir.Fingerprint(s.Planet.Raw)
	}
	members, err := f.o.Cluster.Members(ctx)
	if err != nil {
		h.Wrong = append(h.Wrong, err.Error())
		return h
	}
	if h.Leader = members.Leader; h.Leader == "" {
		h.Wrong = append(h.Wrong, "there is no leader")
	}
	for _, m := range members.Members {
		h.Members = append(h.Members, admin.MemberHealth{
			Name: m.Name, Address: m.Address, Status: m.Status, Role: m.Role, Version: m.Version, Lag: m.Lag, Endpoints: m.Endpoints,
		})
		if m.Status != admin.StatusUp {
			h.Wrong = append(h.Wrong, fmt.Sprintf("server %s is %s", m.Name, m.Status))
		}
		if len(m.Unreached) > 0 {
			h.Wrong = append(h.Wrong, admin.UnreachedText(m.Name, m.Unreached))
		}
	}
	for _, problem := range f.o.Problems() {
		h.Wrong = append(h.Wrong, fmt.Sprintf("server %s: %s", f.o.Cluster.Name(), problem))
	}
	return h
}

// clean makes the report of another cluster safe to print and to store.
func (r *report) clean() {
	h := &r.Health
	texts := []*string{&h.Name, &h.Leader, &h.Planet, &r.Access}
	for i := range h.Wrong {
		texts = append(texts, &h.Wrong[i])
	}
	for i := range r.UpgradeKeys {
		texts = append(texts, &r.UpgradeKeys[i])
	}
	for i := range h.Members {
		m := &h.Members[i]
		texts, m.Unanswered = append(texts, &m.Name, &m.Address, &m.Status, &m.Role, &m.Version), nil
		m.Endpoints = m.Endpoints[:min(len(m.Endpoints), vl1.MaxEndpoints)]
	}
	for _, text := range texts {
		*text = printable(*text)
	}
	maps.DeleteFunc(r.Addresses, func(name, address string) bool { return !join.ValidName(name) || join.CheckAddress(address) != nil })
	sorted := slices.Sorted(maps.Keys(r.Addresses)) // each report must keep the same ones, or each would cause a log entry
	for _, name := range sorted[min(len(sorted), maxMembers):] {
		delete(r.Addresses, name)
	}
}

func (f *Fleet) handleReport(w http.ResponseWriter, req *http.Request) {
	who, theirs := req.Context().Value(callerKey{}).(*caller), new(report)
	if err := json.NewDecoder(io.LimitReader(req.Body, maxReport)).Decode(theirs); err != nil {
		http.Error(w, "report not understood: "+err.Error(), http.StatusBadRequest)
		return
	}
	theirs.clean()
	f.learn(req.Context(), who.Root, *theirs)
	reply(w, f.report(req.Context(), who.Root), nil)
}

// learn takes a report of the partner that is clean.
func (f *Fleet) learn(ctx context.Context, root vl1.Identity, r report) {
	ctx, cancel := context.WithTimeout(ctx, exchangeWithin/3) // the other side waits
	defer cancel()
	r.Health.Root, r.Health.Heard = root.Address, time.Now().UTC()
	f.heard.Store(&contact{root: root, report: &r})
	if r.Health.Leader == "" || len(r.Addresses) == 0 { // its state may be old
		return
	}
	err := f.notePartner(ctx, root, &r)
	if err == nil {
		err = f.takePlanet(ctx, root, r.Planet)
	}
	if err != nil {
		f.o.Logger.Debug("report of the second cluster not in the log yet", "error", err)
	}
}

// notePartner keeps the partner's members and keys in the log, so that all members find it, also after a restore.
func (f *Fleet) notePartner(ctx context.Context, root vl1.Identity, r *report) error {
	s := f.state()
	next := &records.Partner{Root: root, Name: r.Health.Name, Epoch: r.Epoch, Members: r.Addresses, Recipients: r.Recipients, Voucher: r.Voucher}
	next.Others = neededAddresses(s, r)
	note := func(t *records.Trust) error {
		if p := t.Partner; p != nil && (p.Root != root || p.Outdates(r.Epoch)) || p == nil && t.HasRemoved(root) {
			return fmt.Errorf("root %v is not the second cluster", root.Address)
		}
		t.Partner = next
		return nil
	}
	t := trustOf(s)
	logged := textOf(t)
	if err := note(t); err != nil || textOf(t) == logged {
		return err
	}
	return records.SecondCluster.Update(ctx, f.records, "note the second cluster", note)
}

// takePlanet publishes a newer planet of the partner that has both roots. If this cluster's planet lacks the partner, as after a restore
// from an old archive, it signs one with it.
func (f *Fleet) takePlanet(ctx context.Context, root vl1.Identity, raw []byte) error {
	theirs, _, err := vl1.DecodeWorld(raw)
	ours := f.state().Planet
	switch {
	case err != nil || ours == nil:
		return err
	case theirs.ID != ours.World.ID || !theirs.Verify(&ours.World.UpdateKey):
		return nil // the status says that the planets differ
	case theirs.Timestamp > ours.World.Timestamp && names(theirs, f.o.Identity.Identity):
		_, err = f.o.Cluster.Propose(ctx, &fsm.PublishPlanet{World: raw})
	case !names(ours.World, root):
		err = f.publishRoot(ctx, root, endpointsOf(theirs, root), theirs.Timestamp)
	}
	return err
}
