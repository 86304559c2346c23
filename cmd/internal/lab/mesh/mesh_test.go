package mesh_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/mesh"
	"github.com/rootd/rootd/transport/vl1"
)

// lan is a network whose frames arrive at the end of each tick. Only its first host begins requests.
type lan struct {
	env      client.Env
	machines []*machine
	frames   []frame
	sent     int
	lost     []int // the numbers of the frames that do not arrive, from 1 on

	begun, answered []mesh.Request
	took            []time.Duration
}

type machine struct {
	*lan
	host    *mesh.Host
	address vl1.Address
	known   []vl1.Address
}

type frame struct {
	from, to vl1.Address // to 0: all
	data     []byte
}

func (m *machine) IPv4() uint32                        { return uint32(m.address) }
func (m *machine) Knows(a vl1.Address) bool            { return slices.Contains(m.known, a) }
func (m *machine) SendARP(e *client.Env, frame []byte) { _ = m.SendFrame(e, 0, 0, frame) }

func (m *machine) SendFrame(_ *client.Env, _ uint64, to vl1.Address, data []byte) error {
	m.sent++
	m.known = append(m.known, to)
	if !slices.Contains(m.lost, m.sent) {
		m.frames = append(m.frames, frame{m.address, to, data})
	}
	return nil
}

func newLAN(hosts int, every time.Duration, lost []int) *lan {
	l, network := &lan{lost: lost}, &mesh.Network{Every: every}
	for i := range hosts {
		address := vl1.Address(i + 1)
		l.machines = append(l.machines, &machine{lan: l, address: address, host: network.Add(address, i, 1)})
	}
	return l
}

func (l *lan) run(d time.Duration) {
	for range d / mesh.TickEvery {
		l.env.Now += mesh.TickEvery.Milliseconds()
		for i, m := range slices.Backward(l.machines) {
			if r, hasBegun := m.host.Tick(m, &l.env, i == 0); hasBegun {
				l.begun = append(l.begun, r)
			}
		}
		for ; len(l.frames) > 0; l.frames = l.frames[1:] {
			l.deliver(l.frames[0])
		}
	}
}

func (l *lan) deliver(f frame) {
	for _, m := range l.machines {
		if f.to != 0 && f.to != m.address {
			continue
		}
		if r, isAnswered := m.host.Receive(m, &l.env, f.from, f.data); isAnswered {
			l.answered, l.took = append(l.answered, r), append(l.took, time.Duration(l.env.Now-r.BeganMs)*time.Millisecond)
		}
	}
}

func TestRequestUnderLoss(t *testing.T) {
	for _, c := range []struct {
		name   string
		lost   []int
		frames int
		took   []time.Duration
	}{
		{"nothing is lost", nil, 4, []time.Duration{0}},
		{"an ARP request is repeated", []int{1}, 5, []time.Duration{time.Second}},
		{"also if its reply is lost", []int{2, 3}, 7, []time.Duration{2 * time.Second}},
		{"but only twice", []int{1, 2, 3}, 3, nil},
		{"the request is not repeated", []int{3}, 3, nil},
		{"nor is the answer", []int{4}, 4, nil},
	} {
		l := newLAN(2, time.Minute, c.lost)
		for len(l.begun) == 0 {
			l.run(mesh.TickEvery)
		}
		l.run(2 * mesh.AnswerWithin)
		if l.sent != c.frames || !slices.Equal(l.took, c.took) {
			t.Errorf("%s: %d frames, answered after %v; want %d and %v", c.name, l.sent, l.took, c.frames, c.took)
		}
	}
}

func TestEachRequestGoesToAStranger(t *testing.T) {
	const every, requests = 15 * time.Second, 20
	l := newLAN(2*requests, every, nil)
	l.run(requests * every)
	strangers := map[int]bool{}
	for _, r := range l.answered {
		strangers[r.To] = true
	}
	if len(strangers) != requests || strangers[0] || !slices.Equal(l.begun, l.answered) {
		t.Errorf("begun: %v\nanswered: %v\nwant %d, each to another host", l.begun, l.answered, requests)
	}
}
