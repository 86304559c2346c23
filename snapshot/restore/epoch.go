package restore

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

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
	// Stranded are the devices that may know no endpoint of the new member.
	Stranded *admin.Stranded `json:"stranded,omitempty"`
}

// describePlanet describes the result of [member.planet].
func (m *member) describePlanet(ctx context.Context, st *fsm.State, raw []byte, next *admin.NextPlanet) Planet {
	if st.Planet == nil {
		return Planet{}
	}
	p := Planet{WorldID: fmt.Sprintf("%016x", st.Planet.World.ID), Signed: raw != nil}
	p.Stranded = cluster.FindStranded(ctx, st, m.endpoints)
	if next != nil {
		p.Changes, p.Added, p.Removed = next.Changed(), next.Added, next.Removed
	}
	return p
}
