package controller

import (
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	clonedDevice  = vl1.Address(0x8a1b2c3d4e)
	clonedNetwork = vl2.NetworkID(1)
)

// machine asks for its configuration as a client does.
type machine struct {
	source string
	held   int64
}

func (m *machine) ask(c *Controller, answerArrives bool) {
	q := &packetpath.NetworkRequest{Device: vl1.Identity{Address: clonedDevice}, Source: netip.MustParseAddr(m.source)}
	q.Network, q.Time = clonedNetwork, m.held
	now := time.Now().UnixMilli()
	c.noteAnswer(q, c.devices.asked(q, now), now)
	if answerArrives {
		m.held = now
	}
}

func pause(d time.Duration) { <-time.After(d) }

// TestTwoMachinesAreNamed tries the distances between the requests of two machines, at one member and at two.
func TestTwoMachinesAreNamed(t *testing.T) {
	for _, members := range []int{1, 2} {
		for offset := time.Millisecond; offset < time.Minute; offset += 7 * time.Second {
			here := withLog(t)
			there := here
			if members == 2 {
				there = withLog(t)
			}
			synctest.Test(t, func(t *testing.T) {
				original, copied := machine{"192.0.2.1", 1}, machine{"192.0.2.2", 1}
				compare := func() {
					if last := there.devices.lastAnswered(clonedNetwork, clonedDevice); last != nil && there != here {
						strays := []strayRequest{{clonedNetwork, clonedDevice, *last}}
						_, _ = here.handleCloneNews(t.Context(), pki.Peer{}, cloneNews{Requests: strays})
						_, _ = there.handleCloneNews(t.Context(), pki.Peer{}, cloneNews{Proofs: here.clones.endRound()})
					}
				}
				for range 3 {
					original.ask(here, true)
					compare()
					pause(offset)
					copied.ask(there, true)
					compare()
					pause(time.Minute - offset)
				}
				for _, c := range []*Controller{here, there} {
					if all := problem.Texts(c.ListProblems()); len(all) != 1 || !strings.Contains(all[0], "8a1b2c3d4e, at 192.0.2.1 and 192.0.2.2") {
						t.Errorf("%d members, requests %s apart: notices %q, want one about both machines", members, offset, all)
					}
				}
				for range cloneFor/time.Minute + 1 { // the copy is switched off
					original.ask(here, true)
					compare()
					pause(time.Minute)
				}
				if sources := here.CloneSources(clonedDevice); sources != nil {
					t.Errorf("%d members, requests %s apart: still named at %v after the copy has stopped", members, offset, sources)
				}
			})
		}
	}
}

// TestOneMachineIsNotNamed: for a day, a machine changes its address, loses answers, gets pushes, sleeps, and is restored from a snapshot.
func TestOneMachineIsNotNamed(t *testing.T) {
	c := withLog(t)
	synctest.Test(t, func(t *testing.T) {
		random, m, snapshot := rand.New(rand.NewPCG(1, 2)), machine{}, int64(0)
		for range 24 * 60 {
			m.source = []string{"192.0.2.1", "198.51.100.1", "2001:db8::1"}[random.IntN(3)]
			m.ask(c, random.IntN(3) > 0)
			switch random.IntN(12) {
			case 0: // a push
				pause(20 * time.Second)
				m.held = time.Now().UnixMilli()
			case 1:
				snapshot = m.held
			case 2:
				m.held = min(m.held, snapshot)
			case 3: // it leaves and joins
				m.held, snapshot = 0, 0
			case 4:
				pause(time.Hour)
			}
			pause([]time.Duration{5 * time.Second, time.Minute}[random.IntN(2)])
			if len(c.clones.byDevice) > 0 {
				t.Fatalf("one machine gives the proof %+v", c.clones.byDevice[clonedDevice])
			}
		}
	})
}

func TestReplayedRequestIsNotAClone(t *testing.T) {
	c := withLog(t)
	synctest.Test(t, func(t *testing.T) {
		m := machine{source: "192.0.2.1", held: 1}
		replayed := m
		for minute := range 4 {
			m.ask(c, true)
			if pause(30 * time.Second); minute == 1 {
				replayed.ask(c, false)
			}
			pause(30 * time.Second)
		}
		if sources := c.CloneSources(clonedDevice); sources != nil || len(c.clones.byDevice) != 1 {
			t.Errorf("sources %v and %d suspects; want one suspect that is not named", sources, len(c.clones.byDevice))
		}
	})
}
