package faultlab

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

// natPlan is two devices of which one pings the other.
type natPlan struct {
	nats  [2]internet.NAT
	flows float64 // per second, of other machines behind each NAT that counts
	line  float64 // the one-way delay of each device's last mile, in ms
}

const nearLine, farLine = 6, 75

var natPlans = []natPlan{
	{[2]internet.NAT{internet.Ordinary, internet.Ordinary}, 0, nearLine},
	{[2]internet.NAT{internet.Ordinary, internet.Ordinary}, 0, farLine},
	{[2]internet.NAT{internet.Counting, internet.Ordinary}, 0, nearLine},
	{[2]internet.NAT{internet.Counting, internet.Ordinary}, 1, nearLine},
	{[2]internet.NAT{internet.Counting, internet.Ordinary}, 10, nearLine},
	{[2]internet.NAT{internet.Counting, internet.Ordinary}, 100, nearLine},
	{[2]internet.NAT{internet.Counting, internet.Ordinary}, 10, farLine},
	{[2]internet.NAT{internet.Counting, internet.Ordinary}, 100, farLine},
	{[2]internet.NAT{internet.Counting, internet.Counting}, 0, nearLine},
	{[2]internet.NAT{internet.Counting, internet.Counting}, 1, nearLine},
	{[2]internet.NAT{internet.Counting, internet.Counting}, 10, nearLine},
	{[2]internet.NAT{internet.Counting, internet.Counting}, 100, nearLine},
	{[2]internet.NAT{internet.Counting, internet.Counting}, 10, farLine},
	{[2]internet.NAT{internet.Counting, internet.Counting}, 100, farLine},
	{[2]internet.NAT{internet.Strict, internet.Ordinary}, 0, nearLine},
	{[2]internet.NAT{internet.Strict, internet.Counting}, 0, nearLine},
	{[2]internet.NAT{internet.Strict, internet.Strict}, 0, nearLine},
}

var natKinds = map[internet.NAT]string{
	internet.Ordinary: admin.NATOrdinary, internet.Counting: admin.NATCounting, internet.Strict: admin.NATRandom,
}

// natDevices returns the devices of all pairs. The seed decides which one pings, and whether they are near the same member.
func natDevices(seed uint64) (plans []faults.DevicePlan) {
	for i, pair := range natPlans {
		turn := uint64(i) + seed
		var two [2]faults.DevicePlan
		for side := range two {
			place := faults.MemberPlans()[(turn*uint64(side+1))%3].Place
			place.Line = pair.line
			two[side] = faults.DevicePlan{Name: fmt.Sprintf("pair%d%c", i+1, 'a'+side), NAT: pair.nats[side], IPv4: &place}
		}
		two[turn%2].Pings = two[1-turn%2].Name
		plans = append(plans, two[:]...)
	}
	return plans
}

// natTraffic is what the internet has seen of a device in the grid of NATs.
type natTraffic struct {
	firstPing, firstDirect time.Time // of the pings and answers that it has sent
	lastDirect, lastRelay  time.Time
	rendezvous             int // that it has got
}

// rendezvousSize is the size of a RENDEZVOUS with an IPv4 address.
const rendezvousSize = 41

func (l *lab) observeNATs(p *internet.Packet) {
	fromRoot, toRoot := l.member(p.From.Name) != nil, l.member(p.To.Name) != nil
	if d := l.device(p.To.Name); d != nil && fromRoot && len(p.Payload) == rendezvousSize {
		if l.deviceAt(vl1.Packet(p.Payload).Source()) == nil {
			d.nats.rendezvous++
		}
	}
	d := l.device(p.From.Name)
	if d == nil || len(p.Payload) != pingSize || l.deviceAt(vl1.Packet(p.Payload).Dest()) == nil || !l.pinging {
		return
	}
	t, now := &d.nats, time.Now()
	if t.firstPing.IsZero() {
		t.firstPing = now
	}
	if toRoot {
		t.lastRelay = now
		return
	}
	if t.lastDirect = now; t.firstDirect.IsZero() {
		t.firstDirect = now
	}
}

func (l *lab) deviceAt(address vl1.Address) *device {
	for _, d := range l.devices {
		if d.address == address {
			return d
		}
	}
	return nil
}

// tryNATs lets all pairs ping, and notes which of them get a direct path.
func (l *lab) tryNATs(ctx context.Context) error {
	for i, d := range l.devices {
		if flows := natPlans[i/2].flows; flows > 0 && d.NAT == internet.Counting {
			if err := d.startForeignFlows(ctx, flows, rand.New(rand.NewPCG(l.seed, uint64(i)))); err != nil {
				return err
			}
		}
	}
	if err := faults.Retry(ctx, 2*time.Minute, l.allConfigured); err != nil {
		return err
	}
	if err := faults.Sleep(ctx, l.warmUp); err != nil {
		return err
	}
	if err := l.openProbes(); err != nil {
		return err
	}
	l.Change(func() {
		l.pinging = true
		for _, d := range l.devices {
			d.nats = natTraffic{}
		}
	})
	l.Printf("%d pairs ping for %v", len(natPlans), l.nats)
	began := time.Now()
	go l.ask(ctx)
	if err := faults.Sleep(ctx, l.nats); err != nil {
		return err
	}
	l.Change(func() { l.result.Stalled = l.Stalled.Seconds() })
	for i, plan := range natPlans {
		l.result.NATs = append(l.result.NATs, l.judgePair(ctx, plan, l.devices[2*i], l.devices[2*i+1]))
	}
	return l.internet.WriteCapture(filepath.Join(l.dir, "nats.pcap"), began)
}

// allConfigured returns an error while a device lacks its address in the virtual network.
func (l *lab) allConfigured() error {
	for _, d := range l.devices {
		err := d.home.Do(func() error {
			conn, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(d.ip, 0)))
			if err != nil {
				return err
			}
			return conn.Close()
		})
		if err != nil {
			return fmt.Errorf("%v has not joined the network: %w", d, err)
		}
	}
	return nil
}

// startForeignFlows sends to new destinations through the NAT of a device, at random times. They end in the router, behind the NAT.
func (d *device) startForeignFlows(ctx context.Context, perSecond float64, random *rand.Rand) error {
	const drop = `table ip foreign { chain out { type filter hook postrouting priority 200; ip daddr 45.255.0.1 drop; }; }`
	if _, err := d.home.Router.Run(ctx, drop+"\n", "nft", "-f", "-"); err != nil {
		return err
	}
	var conn *net.UDPConn
	err := d.home.Do(func() (err error) {
		conn, err = net.ListenUDP("udp4", nil)
		return err
	})
	if err != nil {
		return err
	}
	go func() {
		defer conn.Close()
		nowhere, next := netip.AddrFrom4([4]byte{45, 255, 0, 1}), time.Now()
		for flow := 0; faults.Sleep(ctx, time.Until(next)) == nil; flow++ {
			_, _ = conn.WriteToUDPAddrPort([]byte{0}, netip.AddrPortFrom(nowhere, uint16(1024+flow%60_000))) // only the NAT's port matters
			next = next.Add(time.Duration(random.ExpFloat64() / perSecond * float64(time.Second)))
		}
	}()
	return nil
}

func (l *lab) judgePair(ctx context.Context, plan natPlan, a, b *device) natPair {
	pair := natPair{
		Devices: a.String() + " and " + b.String(), NATs: [2]string{natKinds[a.NAT], natKinds[b.NAT]},
		Flows: plan.flows, RoundTrip: 4 * plan.line, Predicted: l.otherRoot == "" && !l.noPrediction,
	}
	l.Lock()
	seen, now := [2]natTraffic{a.nats, b.nats}, time.Now()
	pair.Apart = a.Via != b.Via
	l.Unlock()
	const lately = 10 * time.Second
	pair.Direct, pair.Answers = true, true
	began := seen[0].firstPing
	if b.Pings != "" {
		began = seen[1].firstPing
	}
	for _, t := range seen {
		pair.Direct = pair.Direct && t.lastDirect.Sub(t.lastRelay) > time.Second
		pair.Answers = pair.Answers && min(now.Sub(t.lastDirect), now.Sub(t.lastRelay)) < lately
		pair.Seconds = max(pair.Seconds, t.firstDirect.Sub(began).Seconds())
		pair.Rendezvous += t.rendezvous
	}
	if pair.Predicted {
		pair.Shown = [2]shownNAT{l.shownNAT(ctx, a, b), l.shownNAT(ctx, b, a)}
	}
	return pair
}

// shownNAT returns what rootctl device show says about a device and its partner.
func (l *lab) shownNAT(ctx context.Context, d, partner *device) (shown shownNAT) {
	var peer *admin.Peer
	err := faults.Retry(ctx, 10*time.Second, func() (err error) {
		if peer, err = l.members[0].admin.Peer(ctx, d.address); err == nil && peer.State == admin.PeerUnknown {
			return errors.New("its member does not answer")
		}
		return err
	})
	if err != nil || peer.NAT == nil {
		return shown
	}
	shown.Kind = peer.NAT.Kind
	for _, p := range peer.NAT.Predictions {
		if p.Partner == partner.address {
			shown.Outcome, shown.Attempts = p.Outcome, p.Attempts
		}
	}
	return shown
}
