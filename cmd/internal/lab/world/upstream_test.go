package world

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

var (
	oneMember    = []int{amsterdam}
	threeMembers = []int{amsterdam, frankfurt, dallas}
)

func long(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("long")
	}
}

// TestUpstreamIsOff: only a valid foreign planet turns it on, and nothing goes to foreign roots before and after.
func TestUpstreamIsOff(t *testing.T) {
	besideForeignPlanet(t, zerotierOne, oneMember, func(g *guest) {
		began, m := time.Now(), g.leader()
		changed := func(change func(*vl1.World)) []byte {
			w := *g.foreign
			w.Roots = slices.Clone(w.Roots)
			change(&w)
			return w.AppendBinary(nil)
		}
		raw := g.foreign.AppendBinary(nil)
		for want, file := range map[string][]byte{
			"damaged":                     raw[:len(raw)-3],
			"follow its end":              append(slices.Clone(raw), 1, 2, 3),
			"does not fit the address":    changed(func(w *vl1.World) { w.Roots[1].Identity.Key[5]++ }),
			"a moon":                      changed(func(w *vl1.World) { w.Type = vl1.WorldMoon }),
			"own planet":                  m.Cluster.View().State().Planet.Raw,
			"an identity of this cluster": changed(func(w *vl1.World) { w.Roots[0].Identity = g.hosted.Identity }),
			"no foreign planet yet":       nil,
		} {
			if _, err := m.Upstream.SetUpstream(g.ctx, &admin.UpstreamChange{Planet: file}); err == nil || !strings.Contains(err.Error(), want) {
				g.Errorf("got %v, want a refusal with %q", err, want)
			}
		}
		if u, err := m.Upstream.SetUpstream(g.ctx, &admin.UpstreamChange{Planet: raw, DryRun: true}); err != nil || len(u.Roots) != 2 {
			g.Errorf("dry run: %+v, %v", u, err)
		}
		s := g.stock(paris)
		g.authorize(s, g.id, true)
		s.ask(g.id)
		time.Sleep(time.Minute)
		if sent := g.fromMembers(began); len(sent) > 0 || s.configuredAfter(g.id, began) {
			g.Fatalf("without an upstream, the foreign roots got %v", sent)
		}

		g.arrive(false)
		s.enters(g.id, 10*time.Second)
		if _, err := m.Upstream.RemoveUpstream(g.ctx); err != nil {
			g.Fatal(err)
		}
		time.Sleep(time.Second)
		began = time.Now()
		time.Sleep(2 * time.Minute)
		if sent := g.fromMembers(began); len(sent) > 0 || m.Upstream.Staying() > 0 {
			g.Errorf("after off, the foreign roots got %v", sent)
		}
	})
}

// TestUpstreamServesStockClients: they join networks of both kinds of identity, reach services, and are shut out, whether they reach a
// member or only their roots. The foreign roots carry nothing for a direct device after its first seconds.
func TestUpstreamServesStockClients(t *testing.T) {
	withBothRoots(t, threeMembers, func(g *guest) {
		g.arrive(false)
		direct, relayed := g.stock(paris), g.stock(paris).block(true)
		for _, id := range []vl2.NetworkID{g.id, g.adopted} {
			for _, s := range []*stock{direct, relayed} {
				s.join(id).findsService(id, 3*time.Second)
			}
		}
		relayed.do(func() {
			if relayed.fragments == 0 {
				g.Error("the configuration came without fragments")
			}
		})
		time.Sleep(10 * time.Second)
		began := time.Now()
		for minute := 0; minute < 6 && !testing.Short(); minute++ { // longer than a client keeps a silent path
			time.Sleep(time.Minute)
			direct.findsService(g.adopted, time.Second)
		}
		if n := g.relayedFor(direct, began); n > 0 || !direct.configuredAfter(g.id, time.Now().Add(-70*time.Second)) {
			g.Errorf("%d packets of a direct device crossed a foreign root", n)
		}
		for _, h := range g.hosts {
			if u := h.running().Upstream.Status(); u.Direct != 1 || u.Relayed != 1 {
				g.Errorf("%s shows %d direct and %d relayed devices", h.name, u.Direct, u.Relayed)
			}
		}

		// The third one has lost its direct path, and no member has noticed.
		surprised, victim := g.stock(paris).join(g.adopted), g.stock(paris).join(g.adopted)
		time.Sleep(5 * time.Second)
		surprised.block(true)
		began = time.Now()
		g.authorize(victim, g.adopted, false)
		g.until("all have the revocation", 3*time.Second, func() bool {
			return victim.after(&victim.refused, began) && !slices.ContainsFunc([]*stock{direct, relayed, surprised}, func(s *stock) bool {
				return !s.after(&s.revoked, began)
			})
		})

		if victim.switchOff(); !testing.Short() {
			g.until("a device that is off is not shown", 4*time.Minute, func() bool { return g.anyMember().Upstream.Device(victim.id.Address) == nil })
		}
	})
}

// TestUpstreamWaitingDevice: a device that asks first is let in as soon as an operator says so.
func TestUpstreamWaitingDevice(t *testing.T) {
	besideForeignPlanet(t, standAlone, oneMember, func(g *guest) {
		g.arrive(false)
		for _, family := range []string{"1.4", "1.8", "1.10.6", "1.14"} {
			s, began := g.client(family, g.foreign, paris), time.Now()
			time.Sleep(2 * time.Second)
			s.ask(g.adopted)
			g.until("it is refused", 3*time.Second, func() bool { return s.after(&s.refused, began) })
			time.Sleep(time.Second)
			g.authorize(s, g.adopted, true)
			g.until("it gets its configuration", time.Second, func() bool { return s.configuredAfter(g.adopted, began) })
			g.until("it has a direct path", 5*time.Second, func() bool { return s.member(g.hosted.Address) != nil })
		}
	})
}

// TestUpstreamIsPolite: an idle cluster sends what one node would.
func TestUpstreamIsPolite(t *testing.T) {
	long(t)
	withBothRoots(t, []int{amsterdam, frankfurt, paris, newYork, dallas}, func(g *guest) {
		g.arrive(false)
		time.Sleep(time.Minute)
		const minutes = 5
		began := time.Now()
		time.Sleep(minutes * time.Minute)
		counts, senders := map[[2]vl1.Address]int{}, map[netip.AddrPort]bool{}
		for _, d := range g.fromMembers(began) {
			counts[[2]vl1.Address{d.source, d.dest}]++
			senders[d.from] = true
		}
		if len(counts) != 2*len(g.roots) || len(senders) != 1 {
			g.Errorf("packets by identity and root: %v, from %v", counts, senders)
		}
		for pair, n := range counts {
			if n != minutes {
				g.Errorf("%v sent %v %d packets in %d minutes", pair[0], pair[1], n, minutes)
			}
		}
	})
}

// TestUpstreamDistrustsAnswers: an identity counts only if it was asked for, fits the packet, and is valid.
func TestUpstreamDistrustsAnswers(t *testing.T) {
	withBothRoots(t, oneMember, func(g *guest) {
		g.arrive(true)
		m, other := g.leader(), identities(g, identityOfHosted+1, 1)[0]
		forger := *other // has the secret key, but not the address that follows from it
		forger.Address++
		for name, lie := range map[string]func(uint64, vl1.Identity) (uint64, vl1.Identity){
			"unasked":         func(q uint64, id vl1.Identity) (uint64, vl1.Identity) { return q + 1, id },
			"another address": func(q uint64, _ vl1.Identity) (uint64, vl1.Identity) { return q, other.Identity },
			"another key": func(q uint64, id vl1.Identity) (uint64, vl1.Identity) {
				return q, vl1.Identity{Address: id.Address, Key: other.Key}
			},
		} {
			s := g.stock(paris).block(true)
			for _, r := range g.roots {
				r.do(func() { r.lies = lie })
			}
			s.ask(g.id)
			time.Sleep(11 * time.Second)
			s.switchOff()
			for _, a := range []vl1.Address{s.id.Address, other.Address} {
				if m.Upstream.Has(a) {
					g.Errorf("%s: %v is stored", name, a)
				}
			}
		}
		r := g.roots[0]
		r.do(func() {
			r.lies, r.peers[forger.Address] = nil, &foreignPeer{id: forger.Identity}
			key, _ := forger.Agree(&g.identity.Key)
			p := vl1.NewPacket(make([]byte, 0, 100), 1, g.root().Address, forger.Address, vl1.VerbNetworkConfigRequest)
			p = vl1.AppendNetworkConfigRequest(p, &vl1.NetworkConfigRequest{Network: uint64(g.id), Rest: []byte{0, 0}})
			vl1.Armor(p, &key, vl1.SuiteSalsa)
			r.relay(p, forger.Address, g.root().Address)
		})
		time.Sleep(time.Second)
		_, devices := m.Cluster.View().State().Networks.Len()
		if c := m.Upstream.Counters(); m.Upstream.Has(forger.Address) || devices > 0 || c.Unasked < 2 || c.Invalid < 2 {
			g.Errorf("%d devices are in the log; counters %+v", devices, c)
		}
	})
}

// TestUpstreamUnderFlood: made-up senders cause few questions and no log entry, and real devices are served.
func TestUpstreamUnderFlood(t *testing.T) {
	withBothRoots(t, oneMember, func(g *guest) {
		g.arrive(false)
		known, expected := g.stock(paris).block(true).join(g.id), g.stock(paris).block(true)
		g.authorize(expected, g.id, true)
		m, r, began := g.leader(), g.roots[0], time.Now()
		before := m.Cluster.View().State()
		flooded := make(chan struct{})
		g.ending.Go(func() {
			defer close(flooded)
			random := rand.New(rand.NewPCG(g.seed, 0))
			for range 10_000 {
				source := vl1.Address(1 + random.Uint64N(0xfe<<32))
				p := append(vl1.NewPacket(make([]byte, 0, 100), random.Uint64(), g.root().Address, source, vl1.VerbNop), "made up"...)
				vl1.Armor(p, new(vl1.Key), vl1.SuiteSalsa)
				r.do(func() { r.relay(p, source, g.root().Address) })
				time.Sleep(time.Millisecond)
			}
		})
		time.Sleep(time.Second)
		known.enters(g.id, time.Second)
		known.findsService(g.id, time.Second)
		time.Sleep(6 * time.Second)
		if now := m.Cluster.View().State(); now.Networks != before.Networks || now.Peers != before.Peers {
			g.Error("the flood has changed the log")
		}
		expected.enters(g.id, 2*time.Second)
		<-flooded
		asked := slices.DeleteFunc(g.fromMembers(began), func(d received) bool { return d.verb != vl1.VerbWhois })
		slices.SortFunc(asked, func(a, b received) int { return a.when.Compare(b.when) })
		for i := 20; i < len(asked); i++ {
			if took := asked[i].when.Sub(asked[i-20].when); took < time.Second {
				g.Fatalf("21 questions within %v", took)
			}
		}
		if len(asked) < 100 {
			g.Errorf("the flood has caused only %d questions", len(asked))
		}
	})
}

// TestUpstreamPlanetUpdates: only a newer planet with the right signature is taken. It survives a restart, and so does the moon of it.
func TestUpstreamPlanetUpdates(t *testing.T) {
	withBothRoots(t, oneMember, func(g *guest) {
		g.arrive(false)
		stranger, _ := vl1.GenerateSigningKey()
		offer := func(timestamp uint64, key *vl1.SigningKey) uint64 {
			next := *g.foreign
			next.Timestamp, next.Roots = timestamp, next.Roots[:1]
			next.Sign(key)
			g.publish(&next)
			time.Sleep(65 * time.Second)
			return g.status().Planet.Timestamp
		}
		first, _, _ := vl1.DecodeWorld(g.status().Moon)
		if older, forged := offer(999, g.signer), offer(2000, stranger); older != 1000 || forged != 1000 {
			g.Errorf("planets of %d and %d were taken", older, forged)
		}
		offer(2000, g.signer)
		g.hosts[0].kill()
		g.hosts[0].start()
		g.settle()
		if _, err := g.leader().Upstream.SetUpstream(g.ctx, &admin.UpstreamChange{Planet: g.foreign.AppendBinary(nil)}); err != nil {
			g.Fatal(err)
		}
		u := g.status()
		moon, _, _ := vl1.DecodeWorld(u.Moon)
		if err := first.ReplacedBy(moon); u.Planet.Timestamp != 2000 || len(u.Roots) != 1 || err != nil || len(moon.Roots) != 1 {
			g.Errorf("after a restart and the old file: %+v; moon: %v", u, err)
		}
	})
}

// TestUpstreamCollision: a root that knows an address with another key raises an alarm, and hears no more of it. Nothing else changes.
func TestUpstreamCollision(t *testing.T) {
	withBothRoots(t, oneMember, func(g *guest) {
		g.arrive(false)
		s, r := g.stock(newYork).join(g.adopted), g.roots[0]
		r.do(func() { r.collides = g.hosted.Address })
		g.until("status has the alarm", 65*time.Second, func() bool {
			status, _ := g.leader().API().Status(g.ctx)
			return slices.ContainsFunc(status.Notices, func(n string) bool { return strings.Contains(n, g.hosted.Address.String()+" with another key") })
		})
		began := time.Now()
		time.Sleep(3 * time.Minute)
		if sent := r.since(began, func(d *received) bool { return d.source == g.hosted.Address }); len(sent) > 0 {
			g.Errorf("the identity is still announced: %v", sent)
		}
		s.enters(g.adopted, time.Second)
		r.do(func() { r.collides = 0 })
		g.arrive(false)
	})
}

// TestUpstreamSpeakerDies: a new device joins within 30 s, also without a quorum. The role does not go back.
func TestUpstreamSpeakerDies(t *testing.T) {
	long(t)
	withBothRoots(t, threeMembers, func(g *guest) {
		g.arrive(false)
		first, second := g.stock(paris), g.stock(paris)
		g.authorize(first, g.adopted, true)
		g.authorize(second, g.adopted, true)
		relayed := g.stock(paris).block(true).join(g.adopted) // the roots hear the speaker until its end
		dead := g.named(g.status().Speaker)
		dead.kill()
		g.logEvent("with a quorum: in after %v", first.enters(g.adopted, 25*time.Second))
		dead.start()
		g.settle()
		time.Sleep(time.Minute)
		speaker := g.named(g.status().Speaker)
		if speaker == dead {
			g.Error("the old speaker speaks again")
		}
		g.until("the speaker has the relayed device", 3*time.Minute, func() bool {
			d := g.anyMember().Upstream.Device(relayed.id.Address)
			return d != nil && d.Member == speaker.name
		})
		dead.kill()
		time.Sleep(10 * time.Second)
		speaker.kill()
		g.logEvent("without a quorum: in after %v", second.enters(g.adopted, 30*time.Second))
	})
}

// TestUpstreamDeafSpeaker: a speaker that no root answers is replaced.
func TestUpstreamDeafSpeaker(t *testing.T) {
	long(t)
	besideForeignPlanet(t, standAlone, threeMembers, func(g *guest) {
		g.arrive(false)
		deaf := g.named(g.status().Speaker)
		for _, r := range g.roots {
			g.part(deaf.place, r.place, true)
		}
		g.until("another member speaks", 2*time.Minute, func() bool { return g.status().Speaker != deaf.name && g.status().Serves() })
		g.stock(paris).join(g.id)
	})
}

// TestUpstreamMovesDevices: a device gets the nearest member. When that one dies, drains or restarts, it follows with both identities.
func TestUpstreamMovesDevices(t *testing.T) {
	long(t)
	withBothRoots(t, threeMembers, func(g *guest) {
		g.arrive(false)
		s := g.stock(sanFrancisco).join(g.adopted)
		s.findsService(g.adopted, 3*time.Second)
		isAt := func(h *host) func() bool {
			return func() bool { return s.member(g.root().Address) == h && s.member(g.hosted.Address) == h }
		}
		nearest := g.hosts[2]
		g.until("the device is at the nearest member", 10*time.Second, isAt(nearest))

		var took []time.Duration
		for range 10 {
			time.Sleep(40 * time.Second)
			home := s.member(g.root().Address)
			id, began := home.running().Cluster.ID(), time.Now()
			home.kill()
			g.until("the log has the member down", 30*time.Second, func() bool { // an election may come first
				return g.anyMember().Cluster.View().State().StatusOf(id) == fsm.StatusDown
			})
			s.findsService(g.adopted, 3*time.Second)
			took = append(took, time.Since(began))
			s.enters(g.adopted, 2*time.Second)
			home.start()
			g.settle()
		}
		g.logEvent("the service answered after %v", took)
		g.until("the device is back at the nearest member", 3*time.Minute, isAt(nearest))

		time.Sleep(time.Minute)
		began := time.Now()
		if _, err := g.leader().Steering.SetDrain(g.ctx, nearest.name, true, admin.DrainOptions{}); err != nil {
			g.Fatal(err)
		}
		g.until("the device has left", 3*time.Second, func() bool {
			h := s.member(g.root().Address)
			return h != nearest && isAt(h)() && nearest.running().Root.Staying() == 0
		})
		s.findsService(g.adopted, time.Second)
		if n := g.relayedFor(s, began); n > 0 {
			g.Errorf("the drain has sent %d packets through foreign roots", n)
		}
	})
}

// TestUpstreamMeasuresAgain: a device gets the nearest member within minutes, even if that member has missed the first measurements.
func TestUpstreamMeasuresAgain(t *testing.T) {
	long(t)
	besideForeignPlanet(t, standAlone, threeMembers, func(g *guest) {
		g.arrive(false)
		s, nearest := g.stock(sanFrancisco), g.hosts[2]
		g.part(s.place, nearest.place, true)
		s.join(g.adopted).findsService(g.adopted, 3*time.Second)
		time.Sleep(20 * time.Second)
		if s.member(g.root().Address) == nearest {
			g.Fatal("the device is at a member that it does not reach")
		}
		g.part(s.place, nearest.place, false)
		g.until("the device is at the nearest member", 2*time.Minute, func() bool { return s.member(g.root().Address) == nearest })
	})
}

// TestUpstreamMeasuresAgainForANewMember: the same holds if the nearest member comes up long after the device.
func TestUpstreamMeasuresAgainForANewMember(t *testing.T) {
	long(t)
	besideForeignPlanet(t, standAlone, threeMembers, func(g *guest) {
		g.arrive(false)
		s, nearest := g.stock(sanFrancisco), g.hosts[2]
		g.part(s.place, nearest.place, true)
		s.join(g.adopted).findsService(g.adopted, 3*time.Second)
		nearest.kill()
		time.Sleep(5 * time.Minute) // the home makes its first measurements
		nearest.start()
		g.settle()
		time.Sleep(95 * time.Second) // it measures 60 to 90 s after a member has come up
		g.part(s.place, nearest.place, false)
		g.until("the device is at the nearest member", 2*time.Minute, func() bool { return s.member(g.root().Address) == nearest })
	})
}

// TestUpstreamMovesOnAnUnsteadyLine: the line to a device's member always becomes the slowest one. The device leaves the first members
// within minutes, but it does not keep moving at that rate.
func TestUpstreamMovesOnAnUnsteadyLine(t *testing.T) {
	long(t)
	besideForeignPlanet(t, standAlone, threeMembers, func(g *guest) {
		g.arrive(false)
		s := g.stock(sanFrancisco).join(g.adopted)
		s.findsService(g.adopted, 3*time.Second)
		home := g.hosts[2]
		g.until("the device is at the nearest member", 10*time.Second, func() bool { return s.member(g.root().Address) == home })
		movesIn := func(d time.Duration) (moves int) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				if now := s.member(g.root().Address); now != nil && now != home {
					g.setWeather(home.place, s.place, weather{})
					home, moves = now, moves+1
				}
				g.setWeather(home.place, s.place, weather{queue: 400 * time.Millisecond})
			}
			return moves
		}
		if moves := movesIn(12 * time.Minute); moves < 3 {
			g.Errorf("the device has moved %d times in the first 12 minutes, want at least 3", moves)
		}
		if moves := movesIn(8 * time.Minute); moves > 0 {
			g.Errorf("the device has moved %d times in the next 8 minutes, want none", moves)
		}
	})
}

// TestUpstreamFindsSilentDevices: after a restart of the only member, a change reaches a device that has not asked yet.
func TestUpstreamFindsSilentDevices(t *testing.T) {
	withBothRoots(t, oneMember, func(g *guest) {
		g.arrive(false)
		direct, relayed := g.stock(paris).join(g.adopted), g.stock(paris).block(true).join(g.adopted)
		victim := g.stock(paris).join(g.adopted)
		victim.switchOff()
		g.hosts[0].kill()
		g.hosts[0].start()
		g.settle()
		time.Sleep(4 * time.Second)
		began := time.Now()
		g.authorize(victim, g.adopted, false)
		g.until("both have the revocation", 3*time.Second, func() bool {
			return direct.after(&direct.revoked, began) && relayed.after(&relayed.revoked, began)
		})
		time.Sleep(10 * time.Minute)
		if n := g.relayedFor(victim, began); n > len(g.roots) {
			g.Errorf("a device that is off was sent %d more packets", n)
		}
	})
}

// TestUpstreamForwards: a client of the root reaches a device of the foreign planet, if the access rules allow it. Nothing from upstream
// goes back there.
func TestUpstreamForwards(t *testing.T) {
	withBothRoots(t, []int{amsterdam, frankfurt}, func(g *guest) {
		g.arrive(false)
		both := *g.leader().Cluster.View().State().Planet.World
		both.Roots = append(slices.Clone(both.Roots), g.foreign.Roots...) // as the moon does
		far, own := g.stock(paris), g.client("1.14", &both, amsterdam)
		time.Sleep(10 * time.Second)
		own.do(func() {
			if own.c.Upstream(own.env.Now) != g.root().Address {
				g.Fatal("rootd is not the nearest root")
			}
		})
		g.part(own.place, far.place, true)
		g.part(far.place, own.place, true)
		unanswered := func(why string) {
			began := time.Now()
			for range 20 {
				own.do(func() { _ = own.c.SendFrame(&own.env, uint64(g.id), far.id.Address, []byte("ping")) })
				time.Sleep(time.Second / 2)
			}
			if own.after(&own.answered, began) {
				g.Errorf("a ping is answered %s", why)
			}
		}
		unanswered("without forwarding")
		g.arrive(true)
		own.pings(far, 3*time.Second)
		own.join(g.adopted)
		if g.anyMember().Upstream.Has(own.id.Address) {
			g.Error("a client of the root is taken for a device of the foreign planet")
		}

		began, r, nobody := time.Now(), g.roots[0], vl1.Address(0x1234567890)
		for hops := range uint8(2) {
			p := append(vl1.NewPacket(make([]byte, 0, 100), 1, nobody, far.id.Address, vl1.VerbFrame), "for nobody"...)
			p.SetHops(hops)
			for _, h := range g.hosts {
				r.do(func() { r.write(h.endpoints()[0], p) })
			}
		}
		time.Sleep(time.Second)
		if slices.ContainsFunc(g.fromMembers(began), func(d received) bool { return d.dest == nobody }) {
			g.Error("a packet from upstream went back there")
		}
		g.change(&fsm.SetAccess{Rules: []fsm.AccessRule{{Address: far.id.Address, Verdict: fsm.AccessDeny}}})
		time.Sleep(time.Second)
		unanswered("against an access rule")
	})
}

// TestUpstreamDeviceChangesItsPlanet: the root and the upstream hand a device to each other.
func TestUpstreamDeviceChangesItsPlanet(t *testing.T) {
	besideForeignPlanet(t, zerotierOne, []int{amsterdam, frankfurt}, func(g *guest) {
		g.arrive(false)
		s := g.stock(paris).join(g.adopted)
		for _, planet := range []*vl1.World{g.leader().Cluster.View().State().Planet.World, g.foreign} {
			time.Sleep(time.Minute)
			s.switchOff()
			g.stocks--
			s = g.client("1.14", planet, paris)
			time.Sleep(2 * time.Second)
			s.enters(g.adopted, 6*time.Second)
			time.Sleep(5 * time.Second)
			for _, h := range g.hosts {
				if has := h.running().Upstream.Has(s.id.Address); has != (planet == g.foreign) {
					g.Errorf("with planet %x, the upstream of %s has the device: %v", planet.ID, h.name, has)
				}
			}
			began := time.Now()
			g.change(&fsm.Network{Set: network.NetworkName, To: network.Network{ID: g.adopted, Name: began.String()[:19]}})
			g.until("a change reaches it", time.Second, func() bool { return s.configuredAfter(g.adopted, began) })
		}
	})
}

// TestForeignRootInOwnPlanet: one member speaks to it, from its own socket, and a device that reaches only that root can join.
func TestForeignRootInOwnPlanet(t *testing.T) {
	long(t)
	withBothRoots(t, threeMembers, func(g *guest) {
		m, r := g.leader(), g.roots[0]
		time.Sleep(time.Minute) // until the planet has all members
		planet := *m.Cluster.View().State().Planet.World
		planet.Roots, planet.Timestamp = append(slices.Clone(planet.Roots), g.foreign.Roots[0]), planet.Timestamp+1
		planet.Sign(g.hosts[0].running().Dir.SigningKey)
		g.publish(&planet)
		g.change(&fsm.PublishPlanet{World: planet.AppendBinary(nil)})
		time.Sleep(2 * time.Minute)
		began := time.Now()
		time.Sleep(5 * time.Minute)
		sent := r.since(began, func(*received) bool { return true })
		if len(sent) != 2*5 || slices.ContainsFunc(sent, func(d received) bool { return d.from != sent[0].from || g.owner(d.from) == nil }) {
			g.Errorf("in five minutes it got %d packets: %v", len(sent), sent)
		}
		for _, h := range g.hosts {
			if via := h.running().Cluster.Roots.Answering(); !slices.Equal(via, []netip.AddrPort{r.at}) {
				g.Errorf("%s would rescue clients through %v", h.name, via)
			}
		}
		s := g.client("1.14", &planet, frankfurt).block(true)
		time.Sleep(2 * time.Second)
		s.join(g.id).join(g.adopted).findsService(g.id, 3*time.Second)
		s.block(false)
		g.until("it is a client of the root", 5*time.Minute, func() bool {
			return m.Cluster.View().Peer(s.id.Address, new(table.Record)) && !m.Upstream.Has(s.id.Address)
		})
	})
}

// TestUpstreamConfirmsABlock: a client answers only one of two ECHOs that follow each other, and one of them is the receipt.
func TestUpstreamConfirmsABlock(t *testing.T) {
	withBothRoots(t, []int{amsterdam, newYork}, func(g *guest) {
		g.arrive(false)
		g.stock(paris).join(g.id)
		leaver := g.stock(paris).join(g.id)
		time.Sleep(time.Minute)
		g.authorize(leaver, g.id, false)
		if e := g.awaitEnforcement(g.hosts[0]); e.HasGaps() {
			g.Errorf("the block is not confirmed: %+v", e)
		}
	})
}
