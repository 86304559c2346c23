package world

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// heardFor is how long a device must have heard a server before it has to refuse those that are blocked.
const heardFor = 5 * time.Second

// blockTrial blocks devices while clients and servers restart, and checks who accepts whom.
type blockTrial struct {
	*lan
	random *rand.Rand
	stay   []*laptop
	// named were blocked alone, and bulk together.
	named, bulk []*laptop
	blockedAt   map[*laptop]time.Time
	// startedAt is when a device or its server last started. heardAt is the time of its first configuration after that.
	startedAt, heardAt map[*laptop]time.Time
}

// TestBlockedDevicesStayOut: no blocked device is accepted by a device that has heard a server for five seconds. That includes
// manipulated clients.
func TestBlockedDevicesStayOut(t *testing.T) {
	sizes := []int{1, 11, 70, 1000}
	if testing.Short() {
		sizes = []int{70}
	}
	for i, guests := range sizes {
		seed := uint64(1 + i)
		t.Run(fmt.Sprint(guests, " at once"), func(t *testing.T) {
			inLAN(t, 3, func(l *lan) {
				b := &blockTrial{lan: l, random: rand.New(rand.NewPCG(seed, uint64(guests)))}
				b.blockedAt, b.startedAt, b.heardAt = map[*laptop]time.Time{}, map[*laptop]time.Time{}, map[*laptop]time.Time{}
				b.run(guests)
			})
		})
	}
}

// TestPushReplacesTheRequestOfARestartedDevice: a client restarts, and its request is lost. After a push it asks no more, so only its HELLO
// shows that it has forgotten the revocations.
func TestPushReplacesTheRequestOfARestartedDevice(t *testing.T) {
	inLAN(t, 1, func(l *lan) {
		all := l.joinMany(2)
		in, out := all[0], all[1]
		l.changeAt(l.hosts[0], out.authorized(false))
		lastConfigured := func() time.Time {
			in.mu.Lock()
			defer in.mu.Unlock()
			return in.last
		}
		time.Sleep(30 * time.Second) // all copies of the revocation have been sent
		pushed := lastConfigured()
		l.until("the device has renewed its configuration", 2*time.Minute, func() bool { return lastConfigured().After(pushed) })
		time.Sleep(20 * time.Second) // the copy that follows a request has been sent, and the next request is not due

		in.mu.Lock()
		in.membership.Forget()
		in.mu.Unlock()
		in.ask(askHello, nil)
		time.Sleep(time.Second)
		if !in.accepts(out) {
			l.Fatal("the device has the revocation before the push, so the test shows nothing")
		}
		l.change(&fsm.Network{Set: network.NetworkMTU, To: network.Network{ID: l.id, MTU: 1400}})
		l.until("the device refuses the blocked one again", heardFor, func() bool { return !in.accepts(out) })
	})
}

func (b *blockTrial) run(guests int) {
	const stay, named, mostRunning = 6, 3, 100
	all, absent := b.joinMany(stay+named+min(guests, mostRunning)), b.addAbsent(guests-mostRunning)
	b.stay = all[:stay]
	singles, crowd := all[stay:stay+named], all[stay+named:]
	sleeper := crowd[0]
	b.setLossOfAll(0.03)
	steps := []func(){
		func() { b.block(&b.named, singles[:1]) },
		func() {
			sleeper.setOff(true)
			b.block(&b.bulk, crowd, absent...)
		},
		func() { b.block(&b.named, singles[1:2]) },
		func() {
			sleeper.setOff(false)
			b.noteStart(sleeper)
		},
		func() { b.block(&b.named, singles[2:]) },
	}
	for _, step := range steps {
		step()
		b.watchFor(time.Duration(b.random.IntN(8000)) * time.Millisecond)
		b.restartOne()
		b.watchFor(heardFor + time.Duration(b.random.IntN(8000))*time.Millisecond)
	}
	b.setLossOfAll(0)
	b.restartClient(b.stay[0])
	isAccepted := func(d *laptop) bool { return b.stay[0].accepts(d) }
	b.until("a restarted device has every revocation", 15*time.Second+time.Duration(guests)*150*time.Millisecond, func() bool {
		b.watchFor(time.Second)
		return !slices.ContainsFunc(crowd, isAccepted)
	})
	for _, in := range b.stay {
		if dropped := countSourceRules(in); dropped != named+guests {
			b.Errorf("a device drops the frames of %d devices, want %d", dropped, named+guests)
		}
	}
	b.changeAt(b.leader().host, singles[0].authorized(true))
	b.until("all take the frames of a device that is authorized again", heardFor, func() bool {
		return !slices.ContainsFunc(b.stay, func(in *laptop) bool { return !in.takesFrames(singles[0]) })
	})
}

func countSourceRules(l *laptop) (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.rules {
		if l.rules[i].Type == vl2.MatchSource {
			count++
		}
	}
	return count
}

// joinMany adds devices to all members in turn, with one change.
func (l *lan) joinMany(n int) (all []*laptop) {
	l.Helper()
	var admit []network.DeviceChange
	for i := range n {
		d := l.startLaptop(l.device(l.hosts[i%len(l.hosts)], false), "")
		all, admit = append(all, d), append(admit, d.authorized(true))
		time.Sleep(10 * time.Millisecond)
	}
	l.changeAt(l.leader().host, admit...)
	l.until("all devices are in the network", 2*time.Minute, func() bool {
		time.Sleep(time.Second)
		return !slices.ContainsFunc(all, func(d *laptop) bool { return !d.hasCertificate() })
	})
	time.Sleep(2 * time.Second)
	return all
}

// addAbsent adds devices that have asked for the network once, and returns the changes that block them.
func (l *lan) addAbsent(n int) (block []network.DeviceChange) {
	l.Helper()
	var asked network.AskedDevices
	var admit []network.DeviceChange
	for a := vl1.Address(0xfe00000001); len(asked) < n; a++ {
		asked = append(asked, network.Asked{Network: l.id, Device: vl1.Identity{Address: a}})
		change := network.DeviceChange{Set: network.DeviceAuthorized, To: network.Device{Network: l.id, Address: a}}
		block = append(block, change)
		change.To.Authorized = true
		admit = append(admit, change)
	}
	l.changeAt(l.leader().host, admit...)
	for part := range slices.Chunk(asked, network.MaxDeviceChanges) {
		_, err := l.leader().Cluster.Log.Propose(l.ctx, fsm.Asked{AskedDevices: part})
		l.must(err)
	}
	return block
}

// setOff makes a device neither send nor receive.
func (l *laptop) setOff(isOff bool) {
	l.unplugged.Store(isOff)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.system = func(vl1.Packet) bool { return isOff }
}

func (b *blockTrial) block(list *[]*laptop, devices []*laptop, changes ...network.DeviceChange) {
	for _, d := range devices {
		changes = append(changes, d.authorized(false))
	}
	b.changeAt(b.leader().host, changes...)
	for _, d := range devices {
		b.blockedAt[d] = time.Now()
	}
	*list = append(*list, devices...)
}

func (b *blockTrial) restartOne() {
	if b.random.IntN(3) > 0 {
		b.restartClient(b.stay[b.random.IntN(len(b.stay))])
		return
	}
	h := b.hosts[b.random.IntN(len(b.hosts))]
	h.kill()
	h.start()
	for _, d := range b.laptops {
		if d.at == h {
			b.noteStart(d)
		}
	}
}

func (b *blockTrial) restartClient(d *laptop) {
	d.mu.Lock()
	d.membership.Forget()
	d.refused = 0
	d.mu.Unlock()
	b.noteStart(d)
}

// noteStart makes a device ask until it is answered, as a client does after its start.
func (b *blockTrial) noteStart(d *laptop) {
	b.startedAt[d] = time.Now()
	d.mu.Lock()
	d.refused, d.last = 0, time.Time{}
	d.mu.Unlock()
	d.ask(askHello, nil)
	d.renew()
}

// mustKnow reports whether a device has heard a server for long enough.
func (b *blockTrial) mustKnow(d *laptop) bool {
	d.mu.Lock()
	hasHeard, isOff := !d.last.IsZero() || d.refused > 0, d.unplugged.Load()
	d.mu.Unlock()
	if hasHeard && b.heardAt[d].Before(b.startedAt[d]) {
		b.heardAt[d] = time.Now()
	}
	return hasHeard && !isOff && time.Since(b.heardAt[d]) >= heardFor
}

func (b *blockTrial) watchFor(d time.Duration) {
	b.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
		isDue := func(out *laptop) bool { return time.Since(b.blockedAt[out]) >= heardFor }
		for i, in := range b.stay {
			knows := b.mustKnow(in)
			if j := slices.IndexFunc(b.named, func(out *laptop) bool { return knows && isDue(out) && in.accepts(out) }); j >= 0 {
				b.Fatalf("device %d accepts device %d of those that were blocked alone", i, j)
			}
			// A client forgets the revocations of devices that it has not met, so the rules must do by themselves.
			passesRules := func(out *laptop) bool { return knows && isDue(out) && !in.dropsFrames(out) }
			if j := slices.IndexFunc(slices.Concat(b.named, b.bulk), passesRules); j >= 0 {
				b.Fatalf("the rules of device %d let blocked device %d pass", i, j)
			}
			for j, out := range b.bulk {
				if b.mustKnow(out) && knows && isDue(out) && out.hasCertificate() && in.accepts(out) {
					b.Fatalf("device %d accepts device %d of the bulk work, although that runs an unchanged client", i, j)
				}
			}
		}
	}
}
