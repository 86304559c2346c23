package world

import (
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/daemon"
	"github.com/rootd/rootd/cmd/internal/lab/cities"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/admin"
)

var (
	globeDevices = flag.Int("globe.devices", 250, "devices in TestNearestMember and TestDevicesComeBack")
	globeCalm    = flag.Duration("globe.calm", 5*time.Minute, "calm time at the end of TestNearestMember")
)

const (
	wellServed = 100 * time.Millisecond // round trip to the nearer of a device's two members
)

// placement counts where the devices are, by their own tables of paths.
type placement struct {
	devices     int
	near        int // near enough to their best member, in both clusters
	served      int // well served
	canBeServed int // well served at their best member
	firstTooFar string
}

func (g *globe) placement() (p placement) {
	for i, device := range g.clients {
		var excess time.Duration
		nearer, nearest := time.Hour, time.Hour
		for _, w := range g.clusters() {
			best, has := g.roundTrip(device, g.bestFor(device, w)), time.Hour
			if h, _ := device.uses(w); h != nil && h.running() != nil {
				has = g.roundTrip(device, h)
			}
			excess, nearer, nearest = max(excess, has-best), min(nearer, has), min(nearest, best)
		}
		p.devices++
		if excess <= nearEnough {
			p.near++
		} else if p.firstTooFar == "" {
			p.firstTooFar = fmt.Sprintf("device %d in %s, by %v", i, g.cities[device.place.city].Name, excess)
		}
		if nearer < wellServed {
			p.served++
		}
		if nearest < wellServed {
			p.canBeServed++
		}
	}
	return p
}

func (p placement) percent(n int) float64 { return 100 * float64(n) / float64(p.devices) }

func (p placement) String() string {
	return fmt.Sprintf("%5.1f %% within %v of the best member in both clusters, %5.1f %% under %v (possible: %.1f %%)",
		p.percent(p.near), nearEnough, p.percent(p.served), wellServed, p.percent(p.canBeServed))
}

// bestFor returns the running member of a cluster that is nearest to a device.
func (g *globe) bestFor(device *simClient, w *world) *host {
	running := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h.running() == nil })
	return slices.MinFunc(running, func(a, b *host) int { return int(g.roundTrip(device, a) - g.roundTrip(device, b)) })
}

// follow logs the placement at some seconds after a moment. At the last one, all devices must be near their best members.
func (g *globe) follow(event string, since time.Time, seconds ...int) (all []placement) {
	g.Helper()
	for _, s := range seconds {
		time.Sleep(time.Until(since.Add(time.Duration(s) * time.Second)))
		all = append(all, g.placement())
		g.logEvent("%3d s after %s: %v", s, event, all[len(all)-1])
	}
	if p := all[len(all)-1]; p.near < p.devices {
		g.Fatalf("after %s, %d devices are too far from their best member, such as %s", event, p.devices-p.near, p.firstTooFar)
	}
	return all
}

// effort is what steering has done in both clusters.
type effort struct{ moves, failedMoves, measurements, failedMeasurements, probes, answered, ownEchoes uint64 }

func (g *globe) effort() effort {
	sum := func(c packetpath.Counter) uint64 { return g.counted(c) + g.bob.counted(c) }
	return effort{
		moves: sum(packetpath.HandoffsSent), failedMoves: sum(packetpath.HandoffsRolledBack),
		measurements: sum(packetpath.Measurements), failedMeasurements: sum(packetpath.MeasurementsFailed),
		probes: sum(packetpath.ProbesAsked), answered: sum(packetpath.ProbesDone), ownEchoes: sum(packetpath.RTTEchoes),
	}
}

// perDevice describes the effort for one device in one cluster. A probe has four packets, and an ECHO of the device's own member two.
func (e effort) perDevice(devices int) string {
	each := func(n uint64) float64 { return float64(n) / float64(2*devices) }
	return fmt.Sprintf("for each device and cluster: %.2f moves, %.2f measurements, %.1f probe packets; in all: %d of %d probes answered, "+
		"%d measurements and %d moves failed", each(e.moves), each(e.measurements), each(4*e.probes+2*e.ownEchoes),
		e.answered, e.probes, e.failedMeasurements, e.failedMoves)
}

// withDatabase gives the members the positions of all members and devices. If wrong is set, it puts the member in São Paulo and every
// third device on the opposite side of the earth.
func withDatabase(t *testing.T, devices int, wrong bool) func(*earth) {
	position := func(c cities.City, opposite bool) string {
		if opposite {
			c.Lat, c.Lon = -c.Lat, c.Lon+180
			if c.Lon > 180 {
				c.Lon -= 360
			}
		}
		return fmt.Sprintf("%.2f,%.2f", c.Lat, c.Lon)
	}
	return func(e *earth) {
		var database []geo.Override
		for n := range devices {
			row, err := geo.ParseOverride(fmt.Sprintf("%v %s,20", deviceAddress(n), position(e.cities[e.deviceCity(n)], wrong && n%3 == 0)))
			if err != nil {
				t.Fatal(err)
			}
			database = append(database, row)
		}
		e.configure = func(h *host, cfg *daemon.Config) {
			cfg.Geo.Overrides, cfg.Position = database, position(e.cities[h.city], wrong && h.city == saoPaulo)
		}
	}
}

// All devices start within a second. They reach their nearest members with one move at most, and then nothing happens any more.
func TestNearestMember(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	for name, database := range map[string]func(*earth){
		"no database":    func(*earth) {},
		"exact database": withDatabase(t, *globeDevices, false),
		"wrong database": withDatabase(t, *globeDevices, true),
	} {
		t.Run(name, func(t *testing.T) {
			inGlobeOn(t, database, 1, nil, nil, func(g *globe) {
				g.addDevices(*globeDevices, time.Second)
				g.follow("the start", g.arrival, 2, 5, 10, 15, 20, 30, 60)
				arrival := g.effort()
				g.logEvent("%s", arrival.perDevice(*globeDevices))
				if arrival.moves > uint64(2**globeDevices) || arrival.failedMoves > 0 {
					t.Error("devices have moved more than once, or moves have failed")
				}
				x := g.explain(g.hosts[0], g.clients[0].Address().String())
				if located := x.Position != "" && x.Costs[0].Km >= 0; located != (g.configure != nil) {
					t.Errorf("positions are known: %v", located)
				}
				g.stayCalm(*globeCalm)
			})
		})
	}
}

// stayCalm fails if a device is moved or measured within some time.
func (g *globe) stayCalm(d time.Duration) {
	g.Helper()
	var packets atomic.Int64
	g.setFirewall(func(_, _ netip.AddrPort, betweenMembers bool) bool {
		if !betweenMembers {
			packets.Add(1)
		}
		return false
	})
	before := g.effort()
	g.follow("the calm began", time.Now(), int(d.Seconds()))
	after := g.effort()
	moves, probes := after.moves-before.moves, after.probes-before.probes
	g.logEvent("calm for %v: %d moves, %d probes, %d ECHOs to measure; %.2f packets a second for each device and cluster", d, moves, probes,
		after.ownEchoes-before.ownEchoes, float64(packets.Load())/d.Seconds()/float64(2*len(g.clients)))
	if moves > 0 || probes > 0 {
		g.Error("a stable world has moved or probed devices")
	}
}

func TestDevicesComeBack(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inGlobe(t, 1, func(g *globe) {
		g.addDevices(*globeDevices, time.Second)
		g.follow("the start", time.Now(), 60)
		h := g.hostIn(amsterdam)
		h.kill()
		g.follow("the death of a member", time.Now(), 10, 60)
		g.addDevices(*globeDevices/10, time.Second) // the dead member has never measured these
		g.follow("more devices", time.Now(), 20)
		h.start()
		steps := g.follow("its return", time.Now(), 5, 20, 30, 40, 50, 60)
		if away, midway := steps[0], steps[2]; midway.near <= away.near || midway.near == midway.devices {
			t.Error("the devices have not come back gradually")
		}
	})
}

// inSmallGlobe has three members of Alice on three continents, and one of Bob.
func inSmallGlobe(t *testing.T, f func(*globe)) {
	t.Helper()
	inGlobeOn(t, func(*earth) {}, 1, []int{amsterdam, newYork, singapore}, []int{frankfurt}, f)
}

func TestDevicesFindTheirMembersInSeconds(t *testing.T) {
	inSmallGlobe(t, func(g *globe) {
		g.addDevices(24, time.Second)
		g.follow("the start", g.arrival, 12)
		if e := g.effort(); e.answered < e.probes*9/10 || e.moves > 24 {
			t.Errorf("probes were lost, or devices have moved twice: %+v", e)
		}
		g.stayCalm(30 * time.Second)
	})
}

// The devices share one /24, so the log's rows of their area describe only one of them.
func TestOneAreaInManyCities(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inSmallGlobe(t, func(g *globe) {
		g.addressOf = func(n int) netip.Addr { return netip.AddrFrom4([4]byte{64, 0, 0, byte(n + 1)}) }
		g.addDevices(24, 24*time.Second)
		g.follow("the start", time.Now(), 60)
		g.stayCalm(time.Minute)
	})
}

func TestOldClientsAreMeasured(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	for _, family := range []string{"1.4", "1.6.0", "1.10.6"} {
		t.Run(family, func(t *testing.T) {
			inSmallGlobe(t, func(g *globe) {
				g.family = family
				g.addDevices(24, time.Second)
				g.follow("the start", time.Now(), 10, 30, 60, 120)
			})
		})
	}
}

// Devices cannot reach one member at first. That holds up no other member, and explain names it.
func TestProbesOfOneMemberFail(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inSmallGlobe(t, func(g *globe) {
		devices := g.addDevices(24, time.Second)
		blocked, best := g.hostIn(singapore), g.hostIn(newYork)
		i := slices.IndexFunc(devices, func(d *simClient) bool { return g.bestFor(d, g.world) == best })
		old, addr := devices[i], deviceAddress(1000)
		g.setFirewall(func(from, to netip.AddrPort, _ bool) bool { return from.Addr() == addr && g.owner(to) == blocked })
		device := g.addDevice(addr, old.place.city)
		g.until("the device is at its best member", 30*time.Second, func() bool {
			h, _ := device.uses(g.world)
			return h == best
		})
		time.Sleep(25 * time.Second)
		x := g.explain(g.hostIn(amsterdam), device.Address().String())
		isUnknown := func(c admin.Cost) bool { return c.Member == blocked.name && c.Unknown && c.Cost == 0 }
		waits := x.Reason == "waiting for measurements" && slices.Equal(x.Awaited, []string{blocked.name})
		if !x.Own || !waits || !slices.ContainsFunc(x.Costs, isUnknown) {
			t.Errorf("while a member is blocked, explain says %+v", x)
		}
		g.setFirewall(nil)
		g.until("the measurement is repeated", 2*time.Minute, func() bool {
			return g.explain(best, device.Address().String()).Reason == "best"
		})
		if x := g.explain(best, "203.0.113.7"); x.Best != "" || x.Target != "" || x.Reason != "position unknown" {
			t.Errorf("for an address of which nothing is known, explain says %+v", x)
		}
	})
}

func (g *globe) explain(at *host, who string) admin.Explanation {
	g.Helper()
	x, err := at.running().Steering.Explain(g.Context(), who, "")
	if err != nil {
		g.Fatal(err)
	}
	return x.Families[0]
}
