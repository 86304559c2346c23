package restore

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// ErrAlive is wrapped by refusals to replace a cluster that has a quorum.
var ErrAlive = errors.New("the cluster is running")

// askLimit is how long a member may take to answer.
const askLimit = 3 * time.Second

// Other is a member of the old epoch that is not in the new one.
type Other struct {
	ID      uint16 `json:"id"`
	Name    string `json:"name"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
	Alive   bool   `json:"alive"`           // it answered, with a certificate of the cluster or as the root
	Epoch   string `json:"epoch,omitempty"` // of the cluster that it is in, if its cluster port answered
}

// others lists the members of a state except self, and connects to each to see whether it runs.
func others(ctx context.Context, st *fsm.State, self uint16, ca pki.Fingerprint) []Other {
	var all []Other
	for _, m := range st.Members {
		if uint16(m.ID) != self {
			all = append(all, Other{ID: uint16(m.ID), Name: m.Name, Address: m.Address, Voter: isVoter(st, m.ID)})
		}
	}
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	var wg sync.WaitGroup
	for i := range all {
		o := &all[i]
		if o.Address == "" {
			continue
		}
		wg.Go(func() {
			c, _, err := mux.DialJoin(ctx, mux.DialTCP, o.Address, ca)
			if c == nil {
				return
			}
			if p, ok := mux.PeerOf(c); ok && err == nil {
				o.Alive, o.Epoch = true, p.Epoch.String()
			}
			_ = c.Close()
		})
	}
	wg.Wait()
	return all
}

// probeOthers is [others], and also counts the members that answer only clients.
func (a *Archive) probeOthers(ctx context.Context, st *fsm.State) []Other {
	var serving sync.Map // by member ID
	var wg sync.WaitGroup
	if a.o.Serves != nil {
		for at, id := range ownersOfEndpoints(st.Members) {
			wg.Go(func() {
				if a.o.Serves(ctx, st.Cluster.Root, at) {
					serving.Store(uint16(id), true)
				}
			})
		}
	}
	all := others(ctx, st, a.self.id, a.secrets.Authority.Fingerprint())
	wg.Wait()
	for i := range all {
		if _, serves := serving.Load(all[i].ID); serves {
			all[i].Alive = true
		}
	}
	return all
}

// ownersOfEndpoints leaves out the endpoints that several members share: an answer there does not show which of them runs.
func ownersOfEndpoints(members []fsm.Member) map[netip.AddrPort]table.MemberID {
	owners := map[netip.AddrPort]table.MemberID{}
	var shared []netip.AddrPort
	for i := range members {
		for _, at := range members[i].Endpoints {
			if _, taken := owners[at]; taken {
				shared = append(shared, at)
			}
			owners[at] = members[i].ID
		}
	}
	for _, at := range shared {
		delete(owners, at)
	}
	return owners
}

func isVoter(st *fsm.State, id table.MemberID) bool {
	return slices.ContainsFunc(st.Voters.Servers, func(s fsm.Server) bool { return s.Voter && fsm.ServerMember(s.ID) == id })
}

// refuseRunning refuses to replace a cluster that has a quorum, or would have one with self.
func refuseRunning(all []Other, self bool, epoch pki.Epoch) error {
	voters, alive := 0, 0
	var names []string
	for _, o := range all {
		if e, err := pki.ParseEpoch(o.Epoch); o.Alive && err == nil && e.Compare(epoch) > 0 {
			return &datadir.Error{
				Path: o.Name, Err: ErrAlive, Why: fmt.Sprintf("answers at %s with a newer epoch, %v: the cluster has already been restored", o.Address, e),
				Fix: "join that cluster: rootctl token create there, then rootctl join here in an empty directory",
			}
		}
		if o.Voter {
			voters++
			if o.Alive {
				alive++
			}
		}
		if o.Alive {
			names = append(names, o.Name)
		}
	}
	have := alive
	if self {
		voters++
		have++
	}
	if alive == 0 || have < voters/2+1 {
		return nil
	}
	hint := "to restore into it, run rootctl restore on a member; to try a restore, use rootctl backup drill; " +
		"--force replaces the cluster anyway"
	if self {
		hint = "start rootd here: the quorum is not lost; --force replaces the other members anyway"
	}
	return &datadir.Error{Path: "the cluster", Err: ErrAlive, Why: fmt.Sprintf("is running: %v answer, and %d of %d voters are a quorum", names, voters/2+1, voters), Fix: hint}
}

// contacts returns the addresses at which members of the old epoch may start again.
func contacts(all []Other) []datadir.Contact {
	var out []datadir.Contact
	for _, o := range all {
		if o.Address != "" {
			out = append(out, datadir.Contact{Member: pki.MemberID(o.ID), Name: o.Name, Address: o.Address})
		}
	}
	return out
}

// member is the only member at the beginning of the new epoch.
type member struct {
	id        uint16
	name      string
	address   string
	endpoints []netip.AddrPort
}

func (m *member) epoch(e pki.Epoch, key fsm.KeyHash) *fsm.NewEpoch {
	b := build.Current()
	return &fsm.NewEpoch{
		Epoch: e, ID: table.MemberID(m.id), Name: m.name, Address: m.address, Endpoints: m.endpoints, KeyHash: key, Version: b.Version, Feature: uint16(b.FeatureLevel),
	}
}

// planet returns the signed planet that clients need in the new epoch, nil if the current one is right or the signing key is not here.
func (m *member) planet(st *fsm.State, key *vl1.SigningKey, now time.Time) (raw []byte, next *admin.NextPlanet, err error) {
	if st.Planet == nil {
		return nil, nil, nil
	}
	next, err = admin.Next(st.Planet.World, st.Cluster.Root, []admin.Member{{ID: m.id, Name: m.name, Endpoints: m.endpoints, Epoch: 1}}, now)
	if err != nil || !next.Changed() || key == nil || key.Public() != st.Planet.World.UpdateKey {
		return nil, next, err
	}
	next.World.Sign(key)
	return next.World.AppendBinary(nil), next, nil
}

func (m *member) sign(a *pki.Authority, e pki.Epoch, key *pki.Key, now time.Time) (*pki.Credential, []byte, error) {
	return a.Issue(key, pki.Member{Cluster: a.Cluster(), Epoch: e, ID: pki.MemberID(m.id), Name: m.name}, now)
}

// Planet describes how the planet changes.
type Planet struct {
	WorldID string           `json:"world_id"`
	Changes bool             `json:"changes"` // it needs other endpoints
	Signed  bool             `json:"signed"`  // the signing key is here: the first start publishes the new planet
	Added   []netip.AddrPort `json:"added,omitzero"`
	Removed []netip.AddrPort `json:"removed,omitzero"`
}

func planetOf(st *fsm.State, raw []byte, next *admin.NextPlanet) Planet {
	if st.Planet == nil {
		return Planet{}
	}
	p := Planet{WorldID: fmt.Sprintf("%016x", st.Planet.World.ID), Signed: raw != nil}
	if next != nil {
		p.Changes, p.Added, p.Removed = next.Changed(), next.Added, next.Removed
	}
	return p
}
