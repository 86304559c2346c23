package predict

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/packetpath/internal/nat"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// A probe is a RENDEZVOUS which says that the root is at another port of this member. The client sends an ECHO there, from the socket at
// which the RENDEZVOUS arrived. Its source port is the one that the NAT takes for a new destination. The ECHO gets no answer, so the
// client learns no path.
//
// Before an attempt, another RENDEZVOUS comes first, and says that the partner is at the same port. The client sends to it what it will
// send in the attempt, which shows from how many sockets. The root cannot check the MAC of these packets, so it only counts them.
const (
	probeWithin  = 2_000   // ms for the ECHOs
	probeLinger  = 5_000   // ms after which an unused socket is closed
	portFreshFor = 120_000 // ms after which a NAT has forgotten a destination that never answered
	maxProbeLen  = 64      // bytes that are kept of an answer; an ECHO has 28

	surveyEvery  = 3_600_000 // ms between two measurements of the kind of a NAT
	surveyRetry  = 600_000   // the same if it is still unknown
	quickRetries = 2         // without that pause, because packets may have been lost
	surveyRate   = 200       // per second, at this member
)

// natProbe is the probes of one device that are on their way.
type natProbe struct {
	to      []uint16    // ports of this member
	from    []uint16    // ports of the NAT; 0: no ECHO so far
	partner vl1.Address // 0: it names none
	sockets []uint16    // ports of the NAT in the packets for the partner
	sentMs  int64
	then    []func()
}

// probeAnswer is a datagram that has arrived at a probed port.
type probeAnswer struct {
	from   netip.AddrPort
	port   uint16
	length int
	packet [maxProbeLen]byte
}

type probeSocket struct {
	conn   udp.Conn
	usedMs int64
}

// portCursor goes round the ports for one device. It enters a half of them only when the NAT has forgotten that half.
type portCursor struct {
	next   int
	half   int
	usedMs [2]int64
}

// take returns the index of the next of count ports, or false if none is fresh.
func (c *portCursor) take(count int, now int64) (int, bool) {
	i := c.next
	half := 2 * i / count
	if half != c.half && now-c.usedMs[half] < portFreshFor {
		return 0, false
	}
	c.next, c.half, c.usedMs[half] = (i+1)%count, half, now
	return i, true
}

func (p *Predictor) count() int { return int(p.Last-p.First) + 1 }

// needsSurvey reports whether it is time to measure the kind of the NAT.
func (d *natDevice) needsSurvey(now int64) bool {
	if d.kind == nat.Unknown {
		return now-d.surveyedMs >= surveyRetry || d.retries > 0 && d.retries <= quickRetries
	}
	return now-d.surveyedMs >= surveyEvery
}

// survey measures the kind of a NAT. It returns the probe that does so, or nil if it cannot probe now.
func (p *Predictor) survey(d *natDevice) *natProbe {
	if i := slices.IndexFunc(d.probes, func(probe *natProbe) bool { return len(probe.to) == nat.Probes }); i >= 0 {
		return d.probes[i]
	}
	if !p.surveys.Take(p.w.Now, 1, surveyRate, surveyRate) {
		p.w.Inc(stats.PredictionsLimited)
		return nil
	}
	probe := p.sendProbes(d, 0, nat.Probes)
	if probe != nil {
		probe.then = append(probe.then, func() { p.classify(d, probe) })
	}
	return probe
}

// read calls then with the state of a NAT: at once, or after a probe. Without a partner, only the anchor is read. It returns false if it
// cannot probe now.
func (p *Predictor) read(d *natDevice, partner vl1.Address, then func(nat.Reading)) bool {
	var probe *natProbe
	switch at := p.pathOf(d); {
	case at == nil:
		return false
	case d.needsSurvey(p.w.Now):
		probe = p.survey(d)
	case d.kind == nat.Counting:
		if i := slices.IndexFunc(d.probes, func(probe *natProbe) bool { return probe.partner == partner }); i >= 0 {
			probe = d.probes[i] // a device that has roamed meets all its partners at once
		} else {
			probe = p.sendProbes(d, partner, 1)
		}
	default:
		then(nat.Reading{Kind: d.kind, Port: at.Addr.Port()})
		return true
	}
	if probe == nil {
		return false
	}
	probe.then = append(probe.then, func() {
		if probe.partner != partner && d.kind != nat.Unknown {
			p.read(d, partner, then) // that was the survey
			return
		}
		then(d.reading(probe, p.w.Now))
	})
	return true
}

func (d *natDevice) reading(probe *natProbe, now int64) nat.Reading {
	i := slices.IndexFunc(probe.from, func(port uint16) bool { return port != 0 })
	if i < 0 || d.kind != nat.Counting {
		return nat.Reading{}
	}
	r := nat.Reading{Kind: d.kind, Step: d.counter.Step, Anchor: probe.from[i], Sockets: max(1, len(probe.sockets))}
	last := nat.Last(r.Anchor, slices.Concat(probe.from[i:], probe.sockets), r.Step)
	r.Port = d.counter.Read(last, now-probe.sentMs, now)
	return r
}

// sendProbes sends a device to n fresh ports. It returns nil if there are none.
func (p *Predictor) sendProbes(d *natDevice, partner vl1.Address, n int) *natProbe {
	w, at := p.w, p.pathOf(d)
	if at == nil {
		return nil
	}
	public, ok := w.OwnEndpoint(at, false)
	if !ok {
		return nil
	}
	ports := p.freshPorts(d, w.Listeners[at.Port].Addr.Addr(), n)
	if ports == nil {
		w.Inc(stats.PredictionsLimited)
		return nil
	}
	probe := &natProbe{to: ports, from: make([]uint16, n), partner: partner, sentMs: w.Now}
	d.probes = append(d.probes, probe)
	for _, port := range ports {
		to := netip.AddrPortFrom(public.Addr(), port)
		if partner != 0 {
			w.Rendezvous(d.s, at, partner, to)
		}
		w.Rendezvous(d.s, at, w.Self.Address, to)
	}
	w.Add(stats.NATProbes, n)
	d.counter.Spend(n)
	p.afterFor(d, probeWithin, func() { d.finish(probe) })
	return probe
}

// freshPorts returns n open ports at a listen address to which the device has not sent lately, or nil.
func (p *Predictor) freshPorts(d *natDevice, ip netip.Addr, n int) (ports []uint16) {
	cursor := d.cursor
	for range p.count() {
		i, ok := cursor.take(p.count(), p.w.Now)
		if !ok {
			break
		}
		port := p.First + uint16(i)
		if !p.open(netip.AddrPortFrom(ip, port)) {
			continue
		}
		if ports = append(ports, port); len(ports) == n {
			d.cursor = cursor
			return ports
		}
	}
	return nil
}

// open makes sure that a socket is open for the next seconds. It returns false if another program has the port.
func (p *Predictor) open(at netip.AddrPort) bool {
	if s := p.sockets[at]; s != nil {
		s.usedMs = p.w.Now
		return true
	}
	conn, err := p.Listen(at, udp.Options{})
	if err != nil {
		p.w.Inc(stats.NATPortsTaken)
		return false
	}
	p.sockets[at] = &probeSocket{conn: conn, usedMs: p.w.Now}
	p.readers.Go(func() { p.receive(conn, at.Port()) })
	p.closeWhenIdle(at)
	return true
}

func (p *Predictor) closeWhenIdle(at netip.AddrPort) {
	s := p.sockets[at]
	if left := s.usedMs + probeLinger - p.w.Now; left > 0 {
		p.after(left, func() { p.closeWhenIdle(at) })
		return
	}
	_ = s.conn.Close() // it has sent nothing
	delete(p.sockets, at)
}

func (p *Predictor) closeSockets() {
	for _, s := range p.sockets {
		_ = s.conn.Close()
	}
	p.readers.Wait()
}

// receive reads from a socket until that is closed. Anybody can send there, so it passes on only what names a peer behind that address.
func (p *Predictor) receive(conn udp.Conn, port uint16) {
	a := probeAnswer{port: port}
	batch := []udp.Message{{Buf: make([]byte, vl1.MTU)}}
	for {
		n, err := conn.Read(batch)
		if err != nil {
			return
		}
		a.from, a.length = batch[0].Addr, copy(a.packet[:], batch[0].Buf[:batch[0].N])
		if n == 0 || a.length < vl1.HeaderLen || !p.w.IsAt(vl1.Packet(a.packet[:]).Source(), a.from.Addr()) {
			continue
		}
		select {
		case p.answers <- a:
		default: // as if it was lost
		}
	}
}

// answered handles a packet that a probe has caused.
func (p *Predictor) answered(a *probeAnswer) {
	packet := vl1.Packet(a.packet[:a.length])
	d := p.device(packet.Source())
	if d == nil || a.from.Addr() != d.ip {
		return
	}
	found := slices.IndexFunc(d.probes, func(probe *natProbe) bool { return slices.Contains(probe.to, a.port) })
	if found < 0 {
		return
	}
	probe, port := d.probes[found], a.from.Port()
	if packet.Dest() != p.w.Self.Address {
		if packet.Dest() == probe.partner && len(probe.sockets) < nat.MaxSockets && !slices.Contains(probe.sockets, port) {
			probe.sockets = append(probe.sockets, port)
		}
		return
	}
	i := slices.Index(probe.to, a.port)
	if probe.from[i] != 0 || vl1.Dearmor(packet, &d.s.Key) != nil || packet.Verb() != vl1.VerbEcho {
		return
	}
	probe.from[i] = port
	p.reached = true
	p.w.Inc(stats.NATProbesAnswered)
	if !slices.Contains(probe.from, 0) {
		d.finish(probe)
	}
}

// finish ends a probe, unless it has ended.
func (d *natDevice) finish(probe *natProbe) {
	i := slices.Index(d.probes, probe)
	if i < 0 {
		return
	}
	d.probes = slices.Delete(d.probes, i, i+1)
	for _, then := range probe.then {
		then()
	}
}

func (p *Predictor) classify(d *natDevice, probe *natProbe) {
	d.kind, d.counter.Step = nat.Classify(probe.from)
	d.surveyedMs = p.w.Now
	if d.kind != nat.Unknown {
		d.retries = 0
	} else if p.reached {
		d.retries++
	}
	p.w.Inc([...]stats.Counter{nat.Unknown: stats.NATsUnknown, nat.Ordinary: stats.NATsOrdinary, nat.Counting: stats.NATsCounting, nat.Random: stats.NATsRandom}[d.kind])
	if d.kind == nat.Ordinary { // most devices; they need no memory for pairs that nobody has asked about
		d.pairs = slices.DeleteFunc(d.pairs, func(pair *natPair) bool { return pair.Outcome == nat.Untried })
	}
}
