package world

import (
	"cmp"
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// laptop is a device in a virtual network. Like a client, it renews its configuration every minute, and asks every five seconds while it
// gets none.
type laptop struct {
	*device
	in vl2.NetworkID

	// The device's mutex guards the following.
	membership       client.Membership
	kept             []byte // its last certificate, which a manipulated client would keep after a block
	rules            []vl2.Rule
	chunks           []byte // of a configuration that is not complete
	issued, window   int64  // the times in its certificate of membership that other devices compare, ms
	renewed, refused int
	called           time.Time     // when a member last asked for that certificate
	presented        int64         // the value of issued at that time
	last             time.Time     // when the last configuration arrived
	longest          time.Duration // longest time between two configurations
	configured       int64         // time of the configuration, ms
	closedAt         int64         // the same, if it is a closed one; else 0
	backward         int           // configurations that were not later than the one before, or had an older certificate
	lowBandwidth     bool          // it asks only every 64 minutes
	revision         uint64        // of the configuration
	routes           kernelRoutes
	forwards         bool                                                      // the hosts behind it answer pings
	lacksNextHop     bool                                                      // it is a gateway that was set up by hand
	os               string                                                    // as its requests name it; "": they name none
	watch            func(config vl2.Dictionary, from netip.Addr, isPush bool) // is called before a configuration is applied; may be nil
}

// heardError processes an ERROR from the controller.
func (l *laptop) heardError(code vl1.ErrorCode) {
	if code != vl1.ErrorNeedMembership {
		l.refused++
	} else if l.membership.Certificate() != nil {
		l.called, l.presented = time.Now(), l.issued
		l.send(append(l.Packet(vl1.VerbNetworkCredentials), l.membership.Credentials()...))
	}
}

// assemble takes a chunk, and returns the configuration if that is complete. Chunks must come in their order.
func (l *laptop) assemble(chunk []byte) (_ vl2.Dictionary, isComplete bool) {
	size := binary.BigEndian.Uint16(chunk[8:])
	data, trailer := chunk[10:10+size], chunk[10+size:]
	if len(trailer) == 0 {
		return data, true
	}
	total, index := int(binary.BigEndian.Uint32(trailer[9:])), int(binary.BigEndian.Uint32(trailer[13:]))
	if index == 0 {
		l.chunks = nil
	}
	if index != len(l.chunks) {
		return nil, false
	}
	l.chunks = append(l.chunks, data...)
	return l.chunks, len(l.chunks) == total
}

// heard processes a configuration in an answer or a push.
func (l *laptop) heard(config vl2.Dictionary, from netip.Addr, isPush bool) {
	if l.watch != nil {
		l.watch(config, from, isPush)
	}
	l.membership.Configure(slices.Clone(config))
	l.revision = config.Uint("r")
	rules, _ := config.Bytes("R")
	l.rules, _ = vl2.DecodeRules(rules) // without rules, it accepts nobody
	l.routes.configure(config)
	c := l.membership.Certificate()
	if c == nil { // it is shut out
		l.closedAt = int64(config.Uint("ts"))
		return
	}
	l.kept, l.closedAt = c, 0
	c = c[24*(int(c[2])-7):] // with two times, the second one counts
	issued := int64(binary.BigEndian.Uint64(c[11:]))
	if at := int64(config.Uint("ts")); at <= l.configured || issued < l.issued {
		l.backward++
	} else {
		l.configured = at
	}
	l.issued, l.window = issued, int64(binary.BigEndian.Uint64(c[19:]))
	if l.renewed > 0 {
		l.longest = max(l.longest, time.Since(l.last))
	}
	l.last = time.Now()
	l.renewed++
}

func (l *laptop) hearController(p vl1.Packet, from netip.AddrPort) {
	switch p.Verb() {
	case vl1.VerbNetworkConfig:
		if config, isComplete := l.assemble(p.Payload()); isComplete {
			l.heard(config, from.Addr(), true)
			l.sendTo(from, l.Seal(vl1.AppendOKEcho(l.Packet(vl1.VerbOK), p.ID(), confirmationOf(p))))
		}
	case vl1.VerbError:
		if m, err := vl1.DecodeError(p); err == nil {
			l.heardError(m.Code)
		}
	case vl1.VerbFrame:
		l.routes.hearFrame(p.Payload())
		l.forward(p.Payload())
		l.answerARP(p.Payload()[8:])
	case vl1.VerbExtFrame: // network 8 | flags 1 | to 6 | from 6
		if b := p.Payload(); len(b) > 21 && b[8] == 0 {
			l.answerARP(b[21:])
		}
	case vl1.VerbNetworkCredentials:
		l.membership.Revoke(time.Now().UnixMilli(), p.Payload())
	case vl1.VerbOK:
		inRe, _, body, err := vl1.DecodeOK(p)
		if err != nil || inRe != vl1.VerbNetworkConfigRequest {
			return
		}
		if config, isComplete := l.assemble(body); isComplete {
			l.heard(config, from.Addr(), false)
		}
	}
}

// confirmationOf returns the body with which a client confirms a pushed configuration: the IDs of the network and of the update.
func confirmationOf(p vl1.Packet) []byte {
	chunk := p.Payload()
	trailer := chunk[10+binary.BigEndian.Uint16(chunk[8:]):]
	if len(trailer) == 0 { // it is not signed
		return binary.BigEndian.AppendUint64(slices.Clone(chunk[:8]), p.ID())
	}
	return slices.Concat(chunk[:8], trailer[1:9])
}

// renew asks for the configuration.
func (l *laptop) renew() {
	l.mu.Lock()
	defer l.mu.Unlock()
	metadata := vl2.Dictionary(nil).AppendUint("v", 7).AppendUint("revr", 1)
	if l.os != "" {
		metadata = metadata.AppendText("o", l.os)
	}
	rest := append(binary.BigEndian.AppendUint16(nil, uint16(len(metadata))), metadata...)
	rest = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(rest, l.revision), uint64(cmp.Or(l.closedAt, l.configured)))
	l.send(vl1.AppendNetworkConfigRequest(l.Packet(vl1.VerbNetworkConfigRequest), &vl1.NetworkConfigRequest{Network: uint64(l.in), Rest: rest}))
}

// live sends HELLOs and renews the configuration like a client, until ctx ends.
func (l *laptop) live(ctx context.Context) {
	rnd := rand.New(rand.NewPCG(l.w.seed, uint64(l.n)))
	for n := rnd.IntN(12); wait.For(ctx, 5*time.Second); n++ {
		if n%6 == 0 {
			l.ask(askHello, nil)
		}
		l.mu.Lock()
		due := l.renewed == 0 || time.Since(l.last) >= 64*time.Minute || !l.lowBandwidth && time.Since(l.last) >= time.Minute
		l.mu.Unlock()
		if due {
			l.renew()
		}
	}
}

// use makes the device use another member, as clients do when theirs is silent.
func (l *laptop) use(h *host) {
	l.mu.Lock()
	l.at, l.root = h, h.endpoints()[0]
	l.mu.Unlock()
	l.ask(askHello, nil)
}

// lan is a virtual network with its devices.
type lan struct {
	*world
	id      vl2.NetworkID
	laptops []*laptop
	ctx     context.Context
}

func (w *world) lan(ctx context.Context) *lan {
	w.Helper()
	l := &lan{world: w, id: vl2.MakeNetworkID(w.root().Address, 1), ctx: ctx}
	l.change(&fsm.Network{
		Op: network.NetworkCreate, Set: network.NetworkAssign | network.NetworkRoutes | network.NetworkPools,
		To: network.Network{
			ID: l.id, AssignV4: true, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.20.0.0/16")}},
			Pools: []network.Pool{{First: netip.MustParseAddr("10.20.0.1"), Last: netip.MustParseAddr("10.20.255.254")}},
		},
	})
	return l
}

func (l *lan) change(c fsm.Command) {
	l.Helper()
	ctx, cancel := context.WithTimeout(l.ctx, time.Minute)
	defer cancel()
	if _, err := l.leader().Cluster.Log.Change(guard.By(ctx, guard.Command), "change networks", c); err != nil {
		l.Fatal(err)
	}
}

// join makes a device request the network, and authorizes it. It also returns how long the device waited for its configuration.
func (l *lan) join(h *host) (*laptop, time.Duration) {
	l.Helper()
	return l.joinAs(l.device(h, false))
}

// joinAs is join for a device that exists.
func (l *lan) joinAs(device *device) (*laptop, time.Duration) {
	l.Helper()
	return l.joinWithOS(device, "")
}

// startLaptop makes a device request the network from now on.
func (l *lan) startLaptop(device *device, os string) *laptop {
	d := &laptop{device: device, in: l.id, os: os}
	d.mu.Lock()
	d.joined = d
	d.mu.Unlock()
	l.laptops = append(l.laptops, d)
	d.ask(askHello, nil)
	l.ending.Go(func() { d.live(l.ctx) })
	return d
}

// joinWithOS is joinAs for a device that names its system.
func (l *lan) joinWithOS(device *device, os string) (*laptop, time.Duration) {
	l.Helper()
	began, h := time.Now(), device.at
	d := l.startLaptop(device, os)
	l.until("the network knows the device", 2*time.Minute, func() bool {
		_, ok := h.running().Cluster.View().State().Networks.Device(l.id, d.id.Address)
		return ok
	})
	l.change(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: network.Device{Network: l.id, Address: d.id.Address, Authorized: true}}}})
	l.until("the device is in the network", time.Minute, func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.renewed > 0
	})
	return d, time.Since(began)
}

// frames makes each device send frames to all others for a while, and returns how many there were and how many did not arrive.
func (l *lan) frames(d, every time.Duration) (sent, lost int) {
	rnd := rand.New(rand.NewPCG(l.seed, 9))
	l.checker.mu.Lock()
	before := len(l.checker.lost)
	l.checker.mu.Unlock()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(every) {
		for i, from := range l.laptops {
			from.gather()
			from.ask(askPass, l.laptops[(i+1+rnd.IntN(len(l.laptops)-1))%len(l.laptops)].device)
			sent++
		}
	}
	time.Sleep(deviceWait)
	for _, d := range l.laptops {
		d.gather()
	}
	l.checker.mu.Lock()
	defer l.checker.mu.Unlock()
	for _, q := range l.checker.lost[before:] {
		if q.kind == askPass {
			lost++
		}
	}
	return sent, lost
}

// agree checks that each device accepts the certificates of all others.
func (l *lan) agree() {
	l.Helper()
	// Devices renew every minute, and retry after 5 s. A member that has just started may ignore the first two requests, because it first
	// confirms the device's endpoint.
	const most = time.Minute + 4*5*time.Second
	first, last, window := int64(1<<62), int64(0), int64(0)
	for _, d := range l.laptops {
		d.mu.Lock()
		first, last, window = min(first, d.issued), max(last, d.issued), d.window
		if d.backward > 0 || d.longest > most {
			l.Errorf("%s renewed its configuration %d times, %d times backwards, once after %v", d.id.Address, d.renewed, d.backward, d.longest)
		}
		d.mu.Unlock()
	}
	if last-first >= window {
		l.Errorf("certificates are %d ms apart, and agree only within %d ms", last-first, window)
	}
}

// TestNetworkSurvives: the devices of a network keep working when the leader dies, when a second member is down for hours, and when the
// last member restarts.
func TestNetworkSurvives(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inWorld(t, 1, 3, []int{amsterdam, frankfurt, paris}, func(w *world) {
		ctx, cancel := context.WithCancel(w.Context())
		w.closers = append(w.closers, cancel)
		l := w.lan(ctx)
		for i := range 20 {
			l.join(w.hosts[i%3])
		}
		time.Sleep(2 * time.Minute)
		if sent, lost := l.frames(time.Minute, time.Second); lost > 0 {
			t.Errorf("%d of %d frames lost while nothing happens", lost, sent)
		}
		l.agree()

		moves := func(from, to *host) {
			for _, d := range l.laptops {
				if d.at == from {
					d.use(to)
				}
			}
		}
		dead := w.leader().host
		alone, second := w.hosts[(dead.number+1)%3], w.hosts[(dead.number+2)%3]
		dead.kill()
		moves(dead, second)
		_, joined := l.join(alone)
		time.Sleep(5 * time.Second) // until the new leader has logged the new members of all devices
		sent, lost := l.frames(time.Minute, time.Second)
		w.logEvent("the leader died: a new device was in the network after %v; then %d of %d frames lost", joined, lost, sent)
		if lost > 0 || joined > 30*time.Second {
			t.Error("the network did not keep working after the leader died")
		}

		second.kill()
		moves(second, alone)
		time.Sleep(5 * time.Second)
		const hours = 2
		sent, lost = l.frames(hours*time.Hour, 10*time.Second)
		w.logEvent("no quorum for %d hours: %d of %d frames lost", hours, lost, sent)
		if lost > 0 {
			t.Errorf("%d of %d frames lost without a quorum", lost, sent)
		}
		l.agree()

		alone.kill()
		alone.start()
		for _, d := range l.laptops {
			d.ask(askHello, nil)
		}
		time.Sleep(2 * time.Minute)
		if sent, lost = l.frames(time.Minute, time.Second); lost > 0 {
			t.Errorf("%d of %d frames lost after the last member restarted", lost, sent)
		}
		l.agree()

		dead.start()
		second.start()
		w.settle()
		for i, d := range l.laptops {
			d.use(w.hosts[i%3])
		}
		l.join(dead)
		time.Sleep(2 * time.Minute)
		l.agree()
	})
}
