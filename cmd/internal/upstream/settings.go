package upstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// settings is the record in the log.
type settings = records.Upstream

// readSettings is a record, and what it says.
type readSettings struct {
	record *record.Record
	value  *settings
}

// settingsIn returns the settings in a state: the same pointer while they have not changed. The caller must not change them.
func (n *Node) settingsIn(s *fsm.State) *settings {
	r, last := s.Records.Get(records.ForeignPlanet.Name, ""), n.lastRead.Load()
	if last == nil || last.record.Version() != r.Version() {
		last = &readSettings{r, records.ForeignPlanet.Read(records.In(s))}
		n.lastRead.Store(last)
	}
	return last.value
}

func (n *Node) settings() *settings { return n.settingsIn(n.records.State()) }

func (n *Node) updateSettings(ctx context.Context, what string, change func(*settings) error) error {
	return records.ForeignPlanet.Update(ctx, n.records, what, change)
}

var _ admin.Upstreams = (*Node)(nil)

const setUpstream = "set the upstream"

// SetUpstream implements [admin.Upstreams].
func (n *Node) SetUpstream(ctx context.Context, q *admin.UpstreamChange) (*admin.Upstream, error) {
	edit := func(s *settings) error { return applyChange(s, q, n.cluster.View().State(), n.date()) }
	if q.DryRun {
		next := *n.settings()
		if err := edit(&next); err != nil {
			return nil, err
		}
		return n.describe(&next), nil
	}
	if err := n.updateSettings(ctx, setUpstream, edit); err != nil {
		return nil, err
	}
	return n.Upstream(ctx)
}

// applyChange makes an operator's change in the settings, or refuses it.
func applyChange(s *settings, q *admin.UpstreamChange, state *fsm.State, now time.Time) error {
	if q.Planet != nil {
		next, err := checkPlanet(state, q.Planet)
		if err != nil {
			const hint = "copy the file planet from the home folder of an unmodified client, such as /var/lib/zerotier-one"
			return admin.Refuse(setUpstream, err.Error(), hint)
		}
		// The file of a client may be older than the update that the cluster has got from the roots.
		if held := s.World(); held != nil && next.ReplacedBy(held) == nil {
			s.SetPlanet(s.Planet, now)
		} else {
			s.SetPlanet(next.AppendBinary(nil), now)
		}
	}
	if s.Planet == nil {
		const hint = "rootctl upstream set takes that of an unmodified client"
		return admin.Refuse(setUpstream, "there is no foreign planet yet", hint)
	}
	if q.Forward != nil {
		s.Forward = *q.Forward
	}
	if q.Relay != nil {
		if state.Feature() < relayLevel {
			return admin.Refuse(setUpstream, fmt.Sprintf("the relay needs feature level %d", relayLevel), "rootctl upgrade finalize")
		}
		s.NoRelay = !*q.Relay
	}
	return nil
}

// RemoveUpstream implements [admin.Upstreams].
func (n *Node) RemoveUpstream(ctx context.Context) (*admin.Upstream, error) {
	if n.settings().Planet != nil {
		err := n.updateSettings(ctx, "turn the upstream off", func(s *settings) error {
			s.Planet, s.Forward = nil, false
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return n.Upstream(ctx)
}

// checkPlanet returns the planet in a file, or why the cluster cannot be a guest on it.
func checkPlanet(state *fsm.State, raw []byte) (*vl1.World, error) {
	w, size, err := vl1.DecodeWorld(raw)
	if err == nil {
		err = w.Check()
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("this is not a planet, or it is damaged: %w", err)
	case len(bytes.TrimSpace(raw[size:])) > 0:
		return nil, fmt.Errorf("this is not a planet: %d bytes follow its end", len(raw)-size)
	case w.Type != vl1.WorldPlanet:
		return nil, errors.New("this is a moon, not a planet")
	case state.Planet != nil && w.ID == state.Planet.World.ID:
		return nil, errors.New("this is the cluster's own planet")
	}
	hasher, reachable := vl1.NewHasher(), false
	for i := range w.Roots {
		r := &w.Roots[i]
		if _, hosted := state.Networks.Controller(r.Identity.Address); hosted || r.Identity.Address == state.Cluster.Root.Address {
			return nil, fmt.Errorf("its root %v is an identity of this cluster", r.Identity.Address)
		}
		if hasher.Validate(&r.Identity) != nil {
			return nil, fmt.Errorf("the planet is damaged: the key of its root %v does not fit the address", r.Identity.Address)
		}
		reachable = reachable || len(r.Endpoints) > 0
	}
	if !reachable {
		return nil, errors.New("it has no root with an IP address")
	}
	return w, nil
}
