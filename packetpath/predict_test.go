package packetpath_test

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/internal/nat"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/udp/udptest"
	"github.com/rootd/rootd/transport/vl1"
)

const firstProbed, lastProbed = 9950, 9981

// inPredicting runs f with members of which the first ones predict ports.
func inPredicting(t *testing.T, members, predicting int, f func(*lab)) {
	t.Helper()
	var network *lab
	listen := func(at netip.AddrPort, o udp.Options) (udp.Conn, error) { return network.Net.Listen(at, o) }
	inCluster(t, members, func(o *packetpath.Options) {
		if int(o.Member) <= predicting {
			o.Prediction = packetpath.Prediction{First: firstProbed, Last: lastProbed, Listen: listen}
		}
	}, func(l *lab) {
		network = l
		planet := &vl1.World{
			Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: 1000, UpdateKey: l.PlanetKey.Public(), Roots: []vl1.Root{{Identity: l.Self.Identity}},
		}
		for _, n := range l.nodes {
			planet.Roots[0].Endpoints = append(planet.Roots[0].Endpoints, n.V4)
		}
		planet.Sign(l.PlanetKey)
		l.Apply(&fsm.PublishPlanet{World: planet.AppendBinary(nil)})
		f(l)
	})
}

// stubborn is a client that answers probes, but never gets a direct path.
type stubborn struct {
	*client
	step int // of its NAT

	mu      sync.Mutex // guards what follows
	source  netip.Addr // of its answers to probes
	forges  bool       // they have a wrong MAC
	port    int
	probes  []netip.AddrPort
	guesses []netip.AddrPort // all that it was told about other peers
}

func (l *lab) stubborn(member, n int, at string, step int) *stubborn {
	l.Helper()
	c := l.clientAt(member, n, at).attach()
	s := &stubborn{client: c, step: step, source: c.addr.Addr(), port: 20_000 + 500*n}
	_ = c.conn.SetReadDeadline(time.Time{})
	go s.obey()
	return s
}

func (s *stubborn) obey() {
	batch := []udp.Message{{Buf: make([]byte, vl1.MaxPacket)}}
	for {
		if _, err := s.conn.Read(batch); err != nil {
			return
		}
		p := vl1.Packet(batch[0].Buf[:batch[0].N])
		if p.Source() != s.Root.Address || vl1.Dearmor(p, &s.Key) != nil {
			continue
		}
		switch p.Verb() {
		case vl1.VerbEcho:
			ok := vl1.AppendOKEcho(s.Packet(vl1.VerbOK), p.ID(), nil)
			vl1.Armor(ok, &s.Key, vl1.SuiteSalsa)
			_, _ = s.out.Write([]udp.Message{{Buf: ok, N: len(ok), Addr: s.rootAddr()}}) // fails at the end of the test
		case vl1.VerbRendezvous:
			if r, err := vl1.DecodeRendezvous(p); err == nil {
				s.contact(r)
			}
		}
	}
}

func (s *stubborn) contact(r vl1.Rendezvous) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case r.Peer == s.Root.Address: // only introductions to peers count
	case r.Endpoint.Addr() == s.rootAddr().Addr():
		return // it has one socket
	default:
		s.port += s.step
		s.guesses = append(s.guesses, r.Endpoint)
		return
	}
	s.port += s.step
	s.probes = append(s.probes, r.Endpoint)
	conn, err := s.Net.Listen(netip.AddrPortFrom(s.source, uint16(s.port)), udp.Options{})
	if err != nil {
		return // another client behind the address has the port
	}
	defer conn.Close()
	echo := s.Packet(vl1.VerbEcho)
	vl1.Armor(echo, &s.Key, vl1.SuiteSalsa)
	if s.forges {
		echo[20]++
	}
	_, _ = conn.NewSender(1).Write([]udp.Message{{Buf: echo, N: len(echo), Addr: r.Endpoint}})
}

// told returns the probes, and the endpoints of other peers, without those of the ordinary introductions.
func (s *stubborn) told() (probes, guesses []netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	introduced := func(at netip.AddrPort) bool { return at.Port() >= 40_000 }
	return slices.Clone(s.probes), slices.DeleteFunc(slices.Clone(s.guesses), introduced)
}

func (s *stubborn) shown() string {
	n := s.at.Root.NAT(s.ID.Address)
	if n == nil {
		return "nothing"
	}
	text := n.Kind
	for _, p := range n.Predictions {
		text += fmt.Sprintf(", %s after %d", p.Outcome, p.Attempts)
	}
	return text
}

// talk relays packets in both directions, twice a second.
func talk(d time.Duration, pairs ...[2]*stubborn) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		for _, p := range pairs {
			p[0].raw(frame(p[0].client, p[1].client, 0))
			p[1].raw(frame(p[1].client, p[0].client, 0))
		}
	}
}

func TestPredictionStops(t *testing.T) {
	const random = 1777
	for name, row := range map[string]struct {
		members, predicting int
		steps               [2]int
		second              string
		prepare             func(l *lab, b *stubborn)
		shown               [2]string
		probes, guesses     int // to both
	}{
		"both count": {
			1, 1,
			[2]int{1, 2},
			"192.0.2.8:40000", nil,
			[2]string{"counting, failed after 4", "counting, failed after 4"},
			16, 2 * nat.MostPorts,
		},
		"at two members": {
			2, 2,
			[2]int{1, -1},
			"192.0.2.8:40000", nil,
			[2]string{"counting, failed after 4", "counting, failed after 4"},
			16, 2 * nat.MostPorts,
		},
		"one counts": {
			2, 2,
			[2]int{1, 0},
			"192.0.2.8:40000", nil,
			[2]string{"counting, failed after 4", "ordinary, failed after 4"},
			12, nat.MostPorts,
		},
		"none counts": {1, 1, [2]int{0, 0}, "192.0.2.8:40000", nil, [2]string{"ordinary", "ordinary"}, 8, 0},
		"random ports": {
			1, 1,
			[2]int{1, random},
			"192.0.2.8:40000", nil,
			[2]string{"counting, hopeless after 0", "random, hopeless after 0"},
			9, 0,
		},
		"behind one NAT": {
			1, 1,
			[2]int{1, 1},
			"192.0.2.7:40001", nil,
			[2]string{"counting, hopeless after 0", "counting, hopeless after 0"},
			10, 0,
		},
		"a member takes no part": {2, 1, [2]int{1, 1}, "192.0.2.8:40000", nil, [2]string{"counting, unmeasured after 4", "nothing"}, 8, 0},
		"off":                    {1, 0, [2]int{1, 1}, "192.0.2.8:40000", nil, [2]string{"nothing", "nothing"}, 0, 0},
		"answers name a third party": {
			1, 1,
			[2]int{1, 1},
			"192.0.2.8:40000", func(_ *lab, b *stubborn) { b.source = netip.MustParseAddr("192.0.2.99") },
			[2]string{"counting, unmeasured after 4", "unknown, unmeasured after 4"},
			20, 0,
		},
		"answers are forged": {
			1, 1,
			[2]int{1, 1},
			"192.0.2.8:40000", func(_ *lab, b *stubborn) { b.forges = true },
			[2]string{"counting, unmeasured after 4", "unknown, unmeasured after 4"},
			20, 0,
		},
		"the ports are closed": {
			1, 1,
			[2]int{1, 1},
			"192.0.2.8:40000", func(l *lab, _ *stubborn) { l.closeProbedPorts() },
			[2]string{"unknown", "unknown"},
			8, 0,
		},
		"the ports are taken": {
			1, 1,
			[2]int{1, 1},
			"192.0.2.8:40000", func(l *lab, _ *stubborn) { l.takeProbedPorts(1) },
			[2]string{"nothing", "nothing"},
			0, 0,
		},
		"every other port is taken": {
			1, 1,
			[2]int{1, 1},
			"192.0.2.8:40000", func(l *lab, _ *stubborn) { l.takeProbedPorts(2) },
			[2]string{"counting, failed after 4", "counting, failed after 4"},
			16, 2 * nat.MostPorts,
		},
	} {
		t.Run(name, func(t *testing.T) {
			inPredicting(t, row.members, row.predicting, func(l *lab) {
				pair := [2]*stubborn{l.stubborn(0, 1, "192.0.2.7:40000", row.steps[0]), l.stubborn(row.members-1, 2, row.second, row.steps[1])}
				if row.prepare != nil {
					pair[1].mu.Lock()
					row.prepare(l, pair[1])
					pair[1].mu.Unlock()
				}
				talk(400*time.Second, pair)
				allProbes, allGuesses := 0, 0
				for side, s := range pair {
					probes, guesses := s.told()
					allProbes, allGuesses = allProbes+len(probes), allGuesses+len(guesses)
					if got := s.shown(); got != row.shown[side] {
						l.Errorf("device %d is shown as %q, want %q", side, got, row.shown[side])
					}
					s.checkAddresses(probes, s.rootAddr().Addr())
					s.checkAddresses(guesses, pair[1-side].addr.Addr())
				}
				if allProbes != row.probes || allGuesses > row.guesses || allGuesses < row.guesses*9/10 {
					l.Errorf("got %d probes and %d predicted ports, want %d and %d", allProbes, allGuesses, row.probes, row.guesses)
				}
			})
		})
	}
}

func (s *stubborn) checkAddresses(all []netip.AddrPort, want netip.Addr) {
	s.Helper()
	for _, at := range all {
		if at.Addr() != want {
			s.Fatalf("%v was sent to %v, want only %v", s.addr, at, want)
		}
	}
}

func (l *lab) closeProbedPorts() {
	l.Net.SetFate(func(_, to netip.AddrPort, _ []byte) udptest.Fate {
		return udptest.Fate{Drop: to.Port() >= firstProbed && to.Port() <= lastProbed}
	})
}

func (l *lab) takeProbedPorts(every uint16) {
	l.Helper()
	for port := uint16(firstProbed); port <= lastProbed; port += every {
		if _, err := l.Net.Listen(netip.AddrPortFrom(rootV4.Addr(), port), udp.Options{}); err != nil {
			l.Fatal(err)
		}
	}
}

func TestPredictionCountsAndFreesItsPorts(t *testing.T) {
	inPredicting(t, 1, 1, func(l *lab) {
		pair := [2]*stubborn{l.stubborn(0, 1, "192.0.2.7:40000", 1), l.stubborn(0, 2, "192.0.2.8:40000", 1)}
		talk(3*time.Second, pair)
		time.Sleep(70 * time.Second)
		if got, want := pair[0].shown(), admin.NATCounting+", direct after 1"; got != want {
			l.Errorf("shown as %q, want %q", got, want)
		}
		talk(time.Minute, pair)
		for c, want := range map[packetpath.Counter]int{
			packetpath.NATsCounting: 2, packetpath.PredictionAttempts: 1 + nat.Attempts, packetpath.PredictionsDirect: 1,
			packetpath.PredictionsFailed: 1, packetpath.PredictionsLimited: 0,
		} {
			if got := l.count(c); got != want {
				l.Errorf("%s is %d, want %d", packetpath.CounterDefs[c].Name, got, want)
			}
		}
		l.takeProbedPorts(1)
	})
}

// A packet names its sender without proof.
func TestPredictionIgnoresPacketsFromElsewhere(t *testing.T) {
	inPredicting(t, 1, 1, func(l *lab) {
		a, b := l.stubborn(0, 1, "192.0.2.7:40000", 1), l.stubborn(0, 2, "192.0.2.8:40000", 1)
		stranger := a.from("192.0.2.99:40000")
		for range 60 {
			stranger.raw(frame(a.client, b.client, 0))
			time.Sleep(time.Second)
		}
		if probes, guesses := l.count(packetpath.NATProbes), l.count(packetpath.PredictedPorts); probes+guesses != 0 {
			l.Errorf("got %d probes and %d predicted ports, want none", probes, guesses)
		}
	})
}

func TestPredictionHasBudgets(t *testing.T) {
	const partners, minutes = 14, 5
	for name, row := range map[string]struct {
		addresses func(i int) (guesser, target string) // the same guesser is one device
		burst     int
	}{
		"of a device": {func(i int) (string, string) { return "192.0.2.7:40000", fmt.Sprintf("192.0.2.%d:40000", 100+i) }, 2 * nat.MostPorts},
		"of an address": {
			func(i int) (string, string) {
				return fmt.Sprintf("192.0.2.%d:40000", 100+i), fmt.Sprint("192.0.2.7:", 40_000+i)
			},
			8 * nat.MostPorts,
		},
	} {
		t.Run(name, func(t *testing.T) {
			inPredicting(t, 1, 1, func(l *lab) {
				guessers := map[string]*stubborn{}
				var pairs [][2]*stubborn
				for i := range partners {
					guesser, target := row.addresses(i)
					if guessers[guesser] == nil {
						guessers[guesser] = l.stubborn(0, 1+2*i, guesser, 0)
					}
					pairs = append(pairs, [2]*stubborn{guessers[guesser], l.stubborn(0, 2+2*i, target, 1)})
				}
				talk(minutes*time.Minute, pairs...)
				sent := 0
				for _, s := range guessers {
					_, guesses := s.told()
					sent += len(guesses)
				}
				if most := row.burst + row.burst*minutes/10; sent > most || sent < row.burst/2 || l.count(packetpath.PredictionsLimited) == 0 {
					l.Errorf("got %d predicted ports, want the budget of %d to be reached", sent, most)
				}
			})
		})
	}
}
