package cluster

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/rpc"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// Witnesses are the other members, as far as they probe the endpoints of this one on its request. A member cannot see its own firewall.
type Witnesses struct {
	self
	root   vl1.Identity
	prober *prober
	health *health // nil: this root is alone
}

// Testimony counts the members that have probed an endpoint.
type Testimony struct{ Reached, Failed int }

// The previous release lacks these calls. Both are about endpoints of the caller.
const (
	callCheckEndpoints Call[None, sighting]         = "check-endpoints/1"
	callWatchEndpoints Call[[]netip.AddrPort, bool] = "watch-endpoints/1" // answers when a probe is missed; false: it cannot probe them
)

// sighting is the result of one member's probes.
type sighting struct {
	Reached []netip.AddrPort `json:"reached"`
	Failed  []netip.AddrPort `json:"failed"`
}

const testimonyWithin = probe.CheckTakes + 700*time.Millisecond // with the round trip of the call

// ErrNoWitness is returned by [Witnesses.Watch] for a member that cannot probe the endpoints.
var ErrNoWitness = errors.New("the server cannot probe these endpoints")

func (w *Witnesses) handleCalls() {
	callCheckEndpoints.Handle(w.calls, w.handleCheck)
	callWatchEndpoints.Handle(w.calls, w.handleWatch)
}

// Check has all other members probe the endpoints of this member, and returns the results in the order of endpoints. It takes a second if
// an endpoint is silent.
func (w *Witnesses) Check(ctx context.Context, endpoints []netip.AddrPort) []Testimony {
	ctx, cancel := context.WithTimeout(ctx, testimonyWithin)
	defer cancel()
	state := w.view.State()
	fresh, logged := make([]Testimony, len(endpoints)), make([]Testimony, len(endpoints))
	for _, r := range callCheckEndpoints.askOthers(ctx, w.calls, state, 0, None{}) {
		switch {
		case r.err == nil:
			r.answer.count(fresh, endpoints)
		case rpc.CodeOf(r.err) == rpc.CodeUnknownCall:
			loggedSighting(state, r.member, w.id).count(logged, endpoints)
		}
	}
	for i := range fresh {
		if fresh[i] == (Testimony{}) {
			fresh[i] = logged[i] // up to 20 s old
		}
	}
	return fresh
}

func (s sighting) count(all []Testimony, endpoints []netip.AddrPort) {
	for i, endpoint := range endpoints {
		switch {
		case slices.Contains(s.Reached, endpoint):
			all[i].Reached++
		case slices.Contains(s.Failed, endpoint):
			all[i].Failed++
		}
	}
}

// loggedSighting returns what the last report of a witness says about a member.
func loggedSighting(state *fsm.State, witness *fsm.Member, about table.MemberID) (s sighting) {
	target, ok := state.Member(about)
	if !ok || witness.Health == nil {
		return s
	}
	for _, p := range witness.Health.Probes {
		if p.Member != about {
			continue
		}
		for i, endpoint := range target.Endpoints {
			switch {
			case p.Answered>>i&1 != 0:
				s.Reached = append(s.Reached, endpoint)
			case p.Asked>>i&1 != 0 && silenceCounts(witness, endpoint):
				s.Failed = append(s.Failed, endpoint)
			}
		}
	}
	return s
}

// silenceCounts reports whether it means anything that a witness gets no answer from an endpoint. A witness without an endpoint of that
// family may have no working route. A witness with the same address is behind the same NAT, which may lack a hairpin.
func silenceCounts(witness *fsm.Member, endpoint netip.AddrPort) bool {
	hasFamily := slices.ContainsFunc(witness.Endpoints, func(own netip.AddrPort) bool { return own.Addr().Is4() == endpoint.Addr().Is4() })
	sameNAT := slices.ContainsFunc(witness.Endpoints, func(own netip.AddrPort) bool { return own.Addr() == endpoint.Addr() })
	return hasFamily && (!sameNAT || endpoint.Addr().IsLoopback())
}

// CheckOwn probes an endpoint of this member from its own machine. That finds only a firewall on the machine, and nothing behind a NAT.
func (w *Witnesses) CheckOwn(ctx context.Context, endpoint netip.AddrPort) Testimony {
	if !w.prober.hello.IsLocal(endpoint) {
		return Testimony{}
	}
	if w.prober.hello.Check(ctx, w.root, endpoint) != nil {
		return Testimony{Failed: 1}
	}
	return Testimony{Reached: 1}
}

// Watch has one member probe endpoints of this member about once a second. It returns nil when a probe is missed.
func (w *Witnesses) Watch(ctx context.Context, witness table.MemberID, endpoints []netip.AddrPort) error {
	missed, err := callWatchEndpoints.Ask(ctx, w.calls, witness, endpoints)
	if err == nil && !missed {
		return ErrNoWitness
	}
	return err
}

func (w *Witnesses) handleCheck(ctx context.Context, from pki.Peer, _ None) (s sighting, _ error) {
	state := w.view.State()
	me, isMember := state.Member(w.id)
	target, known := state.Member(table.MemberID(from.ID))
	if !isMember || !known {
		return s, nil
	}
	results := make([]error, len(target.Endpoints))
	var wg sync.WaitGroup
	for i, endpoint := range target.Endpoints {
		wg.Go(func() { results[i] = w.prober.hello.Check(ctx, w.root, endpoint) })
	}
	wg.Wait()
	if ctx.Err() != nil {
		return s, ctx.Err()
	}
	var asked, answered uint32
	for i, endpoint := range target.Endpoints {
		switch {
		case results[i] == nil:
			s.Reached = append(s.Reached, endpoint)
			answered |= 1 << i
		case !errors.Is(results[i], probe.ErrNoRoute) && silenceCounts(me, endpoint):
			s.Failed = append(s.Failed, endpoint)
		default:
			continue
		}
		asked |= 1 << i
	}
	w.health.updateProbe(target.ID, asked, answered)
	return s, nil
}

func (w *Witnesses) handleWatch(ctx context.Context, from pki.Peer, endpoints []netip.AddrPort) (missed bool, _ error) {
	target, known := w.view.State().Member(table.MemberID(from.ID))
	if !known || len(endpoints) == 0 {
		return false, nil
	}
	for _, endpoint := range endpoints {
		if !slices.Contains(target.Endpoints, endpoint) {
			return false, nil
		}
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, len(endpoints))
	for _, endpoint := range endpoints {
		wg.Go(func() { ended <- w.prober.hello.Watch(watching, w.root, endpoint) })
	}
	err := <-ended
	return !errors.Is(err, probe.ErrNoRoute), ctx.Err()
}
