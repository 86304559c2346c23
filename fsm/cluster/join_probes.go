package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// Before the cluster admits a machine, each member that is up tries to reach its endpoints and its cluster port.

const (
	callProbe     Call[probeQuestion, []join.Probe]   = "probe/1"
	callProbePort Call[portQuestion, []join.PortTest] = "probe-port/1"
)

type probeQuestion struct {
	Who       vl1.Identity     `json:"who"`
	Endpoints []netip.AddrPort `json:"endpoints"`
}

type portQuestion struct {
	Who     vl1.Identity `json:"who"`
	Address string       `json:"address"`
	Other   string       `json:"other,omitempty"` // see [OtherAddress]
}

func (j *JoinHandler) handleProbes() {
	callProbe.Handle(j.calls, func(ctx context.Context, _ pki.Peer, q probeQuestion) ([]join.Probe, error) {
		if len(q.Endpoints) > vl1.MaxEndpoints {
			return nil, errors.New("too many endpoints")
		}
		return j.prober.probe(ctx, q.Who, q.Endpoints), nil
	})
	callProbePort.Handle(j.calls, func(ctx context.Context, _ pki.Peer, q portQuestion) ([]join.PortTest, error) {
		return j.probePort(ctx, q), nil
	})
}

// probeMachine adds the results of all members to a plan, and a problem for each failure.
func (j *JoinHandler) probeMachine(ctx context.Context, s *fsm.State, r *join.Request, plan *join.Plan) {
	up := slices.DeleteFunc(slices.Clone(s.Members), func(m fsm.Member) bool { return s.StatusOf(m.ID) != fsm.StatusUp })
	probes, tests := make([][]join.Probe, len(up)), make([][]join.PortTest, len(up))
	var probing sync.WaitGroup
	for i := range up {
		m := &up[i]
		if len(r.Endpoints) > 0 {
			probing.Go(func() { probes[i] = j.probeEndpointsFrom(ctx, m, probeQuestion{*r.Probe, r.Endpoints}) })
		}
		// A member without a common address family is a problem of its own.
		if r.ProbePort && familiesOf(m.Address, m.Endpoints).meet(familiesOf(r.Address, r.Endpoints)) {
			probing.Go(func() {
				tests[i] = j.probePortFrom(ctx, m, portQuestion{*r.Probe, r.Address, OtherAddress(r.Address, r.Endpoints)})
			})
		}
	}
	probing.Wait()
	plan.Probes, plan.PortTests = withoutForeignFamilies(s, slices.Concat(probes...)), slices.Concat(tests...)
	for _, p := range plan.Probes {
		if !p.OK {
			plan.Problems = append(plan.Problems, &join.Refusal{
				Code: join.CodeUnreachable, Why: fmt.Sprintf("server %s does not reach %v: %s", p.Member, p.Endpoint, p.Why),
				Fix: unreachedHint(p.Endpoint), Forceable: true,
			})
		}
	}
	for _, t := range plan.PortTests {
		if refusal := t.Refusal(); refusal != nil {
			plan.Problems = append(plan.Problems, refusal)
		}
	}
}

// probeEndpointsFrom returns nothing if the member does not answer.
func (j *JoinHandler) probeEndpointsFrom(ctx context.Context, m *fsm.Member, q probeQuestion) (found []join.Probe) {
	var err error
	if m.ID == j.id {
		found = j.prober.probe(ctx, q.Who, q.Endpoints)
	} else {
		found, err = callProbe.Ask(ctx, j.calls, m.ID, q)
	}
	if err != nil || len(found) != len(q.Endpoints) {
		j.logger.Warn("member could not probe", "member", uint16(m.ID), "error", err)
		return nil
	}
	for i := range found {
		found[i].Member = m.Name
	}
	return found
}

// probePortFrom returns nothing if the member does not answer, or has feature level 5 or below.
func (j *JoinHandler) probePortFrom(ctx context.Context, m *fsm.Member, q portQuestion) []join.PortTest {
	if m.ID == j.id {
		return j.probePort(ctx, q)
	}
	tests, _ := callProbePort.Ask(ctx, j.calls, m.ID, q)
	return tests
}

// probePort tests TCP, and then UDP at the address where TCP has worked.
func (j *JoinHandler) probePort(ctx context.Context, q portQuestion) []join.PortTest {
	at, err := join.ReachResponder(ctx, j.network.router.dialTCP, &q.Who, q.Address, q.Other)
	tests := []join.PortTest{join.NewPortTest(j.name, q.Address, "TCP", err)}
	if err != nil {
		return tests
	}
	_, err = j.prober.hello.Hello(ctx, q.Who, at)
	return append(tests, join.NewPortTest(j.name, q.Address, "UDP", err))
}

// unreachedHint returns what to do about an endpoint of a joining machine that does not answer.
func unreachedHint(endpoint netip.AddrPort) string {
	const open = "open the UDP port in the firewalls, or forward it; --force overrides this"
	if a := endpoint.Addr(); a.IsGlobalUnicast() && !datadir.IsPublic(a) {
		return "this is a private address: behind a NAT, as at most cloud providers, give the public one with --endpoint. Otherwise " + open
	}
	return open
}
