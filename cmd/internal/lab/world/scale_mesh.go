package world

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	"github.com/rootd/rootd/cmd/internal/lab/mesh"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

const (
	meshMinutes = 3 // before the first event
	// meshWatched is the least time for which new pairs are watched after an event.
	meshWatched = 30 * time.Second
	// meshWorksAfter is the time after an event from which on new pairs must work.
	meshWorksAfter = 10 * time.Second
	// meshDevicesPerWrongReset allows for the few HELLOs that follow their call so late that they pass for restarts.
	meshDevicesPerWrongReset = 10
)

// scaleMesh lets the crowd of a run at scale send requests to strangers.
type scaleMesh struct {
	*scaleRun
	networks map[uint64]*mesh.Network
	hosts    []*mesh.Host // by the numbers of their homes
	resets   map[*host]*resetCount

	// These begin anew with each event.
	tally   mesh.Tally
	begun   int
	answers []meshAnswer
}

type meshAnswer struct {
	mesh.Request
	took time.Duration
}

func newScaleMesh(r *scaleRun) *scaleMesh {
	return &scaleMesh{scaleRun: r, networks: map[uint64]*mesh.Network{}, resets: map[*host]*resetCount{}}
}

// add makes the next home a part of the mesh.
func (m *scaleMesh) add(number int, o *homes.HomeOptions) {
	id := o.Client.Networks[0]
	if m.networks[id] == nil {
		m.networks[id] = &mesh.Network{ID: vl2.NetworkID(id), Every: m.scenario.Mesh}
	}
	host := m.networks[id].Add(o.Client.Identity.Address, number, m.seed)
	m.hosts = append(m.hosts, host)

	receive := func(c *client.Client, e *client.Env, from vl1.Address, frame []byte) {
		if request, isAnswered := host.Receive(c, e, from, frame); isAnswered && request.BeganMs >= m.tally.FromMs {
			m.tally.NoteAnswered(request)
			m.answers = append(m.answers, meshAnswer{request, time.Duration(e.Now-request.BeganMs) * time.Millisecond})
		}
	}
	o.Client, o.PushesLocal, o.DeliverMulticast = mesh.Options(o.Client), true, receive
	o.Deliver = func(c *client.Client, e *client.Env, from vl1.Address, _ uint8, frame []byte) {
		receive(c, e, from, frame)
	}
}

// start begins the requests, which go on until ctx ends. It prints what their first minutes cost, and returns the cores that the busiest
// member has used in the last one. idleDatagrams are those between the members in a minute without requests.
func (m *scaleMesh) start(ctx context.Context, idleDatagrams int64) (busiest float64) {
	m.ending.Go(func() {
		for tick := 0; wait.For(ctx, mesh.TickEvery/censusParts); tick++ {
			for number := tick % censusParts; number < len(m.hosts); number += censusParts {
				m.tick(number, tick >= censusParts) // in the first round, the hosts only learn their addresses
			}
		}
	})
	defer m.observe("mesh")()
	for minute := range meshMinutes {
		before := m.begun
		var datagrams int64
		datagrams, busiest = m.measureMinute()
		pairs := m.begun - before
		m.printf("mesh, minute %d: %d new pairs; %.1f datagrams between members for each; the busiest member uses %.4f cores",
			minute+1, pairs, float64(datagrams-idleDatagrams)/float64(pairs), busiest)
	}
	return busiest
}

func (m *scaleMesh) tick(number int, mayBegin bool) {
	m.crowd[number].Do(func(c *client.Client, e *client.Env) {
		if request, hasBegun := m.hosts[number].Tick(c, e, mayBegin); hasBegun {
			m.tally.NoteBegun(request)
			m.begun++
		}
	})
}

// observe begins to count the requests of an event. The function that it returns prints and judges them.
func (m *scaleMesh) observe(name string) (end func()) {
	began := time.Now()
	m.tally, m.answers = mesh.Tally{FromMs: began.UnixMilli() + 1}, nil // requests of this millisecond may have begun
	m.takeResets()
	return func() {
		time.Sleep(time.Until(began.Add(meshWatched + mesh.AnswerWithin)))
		outcome := m.tally.Outcome(time.Now().UnixMilli())
		m.printf("  %v", outcome)
		m.printf("  %s", m.describeTimes())
		resets := m.takeResets()
		m.printf("  resets: %v", resets)
		if n := resets["peer_restarted"] + resets["hub_changed"]; n > uint64(len(m.hosts)/meshDevicesPerWrongReset) {
			m.Errorf("%s: no client has restarted, but %d were reset for that", name, n)
		}
		if outcome.WorkAfter == nil || time.Duration(*outcome.WorkAfter)*time.Second > meshWorksAfter {
			m.Errorf("%s: new pairs must work after %v, but %v", name, meshWorksAfter, outcome)
		}
	}
}

// takeResets returns the resets since its last call, by reason.
func (m *scaleMesh) takeResets() map[string]uint64 {
	resets := map[string]uint64{}
	for _, h := range m.allHosts() {
		if m.resets[h] == nil {
			m.resets[h] = &resetCount{}
		}
		m.resets[h].take(h.running(), resets)
	}
	return resets
}

// describeTimes compares the times of the answered requests with the best that the distances allow.
func (m *scaleMesh) describeTimes() string {
	if len(m.answers) == 0 {
		return "no request was answered"
	}
	nearest := make([]time.Duration, len(m.hosts)) // the round trip of each device to a member
	for number := range nearest {
		nearest[number] = time.Hour
		for _, h := range m.allHosts() {
			nearest[number] = min(nearest[number], m.internet.roundTrip(number, h))
		}
	}
	var took, best []time.Duration
	for _, a := range m.answers {
		// The sender asks a root for the group and for the identity, and the receiver for the identity. ARP and the request follow.
		between := 2 * m.internet.delayBetweenDevices(a.From, a.To)
		took, best = append(took, a.took), append(best, 2*nearest[a.From]+nearest[a.To]+2*between)
	}
	return fmt.Sprintf("50, 90, 99 %% of the answers came after %s; the distances allow %s", percentiles(took), percentiles(best))
}

func percentiles(times []time.Duration) string {
	slices.Sort(times)
	at := func(percent int) int64 { return times[(len(times)-1)*percent/100].Milliseconds() }
	return fmt.Sprintf("%d, %d, %d ms", at(50), at(90), at(99))
}
