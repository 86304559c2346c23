package packetpath

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/packetpath/internal/nat"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// A probe is a RENDEZVOUS which says that the root is at another port of this member. The client sends an ECHO there, from the socket at
// which the RENDEZVOUS arrived. Its source port is the one that the NAT takes for a new destination. The ECHO gets no answer, so the
// client learns no path.
const (
	probeWithin  = 1_000   // ms for the ECHOs
	probeLinger  = 5_000   // ms after which an unused socket is closed
	portFreshFor = 120_000 // ms after which a NAT has forgotten a destination that never answered
	maxProbeLen  = 64      // bytes; an ECHO has 28

	surveyEvery = 3_600_000 // ms between two measurements of the kind of a NAT
	surveyRetry = 600_000   // the same if it is still unknown
	surveyRate  = 200       // per second, at this member
)

// natProbe is the probes of one device that are on their way.
type natProbe struct {
	to      []uint16 // ports of this member
	from    []uint16 // ports of the NAT; 0: no ECHO so far
	sentMs  int64
	waiting []func(nat.Reading)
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

func (p *predictor) count() int { return int(p.Last-p.First) + 1 }

// needsSurvey reports whether it is time to measure the kind of the NAT.
func (d *natDevice) needsSurvey(now int64) bool {
	if d.kind == nat.Unknown {
		return now-d.surveyedMs >= surveyRetry
	}
	return now-d.surveyedMs >= surveyEvery
}

// read calls then, which may be nil, with the state of a NAT: at once, or after a probe. It returns false if it cannot probe now.
func (p *predictor) read(d *natDevice, then func(nat.Reading)) bool {
	w, at := p.w, p.pathOf(d)
	switch survey := d.needsSurvey(w.now); {
	case at == nil:
		return false
	case d.probe != nil:
	case survey:
		if !p.surveys.Take(w.now, 1, surveyRate, surveyRate) || !p.sendProbes(d, at, nat.Probes) {
			w.inc(PredictionsLimited)
			return false
		}
	case d.kind == nat.Counting:
		if !p.sendProbes(d, at, 1) {
			w.inc(PredictionsLimited)
			return false
		}
	case then != nil:
		then(nat.Reading{Kind: d.kind, Port: at.addr.Port()})
	}
	if d.probe != nil && then != nil {
		d.probe.waiting = append(d.probe.waiting, then)
	}
	return true
}

func (p *predictor) sendProbes(d *natDevice, at *path, n int) bool {
	w := p.w
	public, ok := w.root.ownEndpoint(at, false)
	if !ok {
		return false
	}
	ports := p.freshPorts(d, w.root.sockets.listeners[at.port].addr.Addr(), n)
	if ports == nil {
		return false
	}
	probe := &natProbe{to: ports, from: make([]uint16, n), sentMs: w.now}
	d.probe = probe
	for _, port := range ports {
		w.rendezvous(d.s, at, w.root.self.Address, netip.AddrPortFrom(public.Addr(), port))
	}
	w.add(NATProbes, n)
	d.counter.Spend(n)
	p.afterFor(d, probeWithin, func() {
		if d.probe == probe {
			p.finishProbe(d)
		}
	})
	return true
}

// freshPorts returns n open ports at a listen address to which the device has not sent lately, or nil.
func (p *predictor) freshPorts(d *natDevice, ip netip.Addr, n int) (ports []uint16) {
	cursor := d.cursor
	for range p.count() {
		i, ok := cursor.take(p.count(), p.w.now)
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
func (p *predictor) open(at netip.AddrPort) bool {
	if s := p.sockets[at]; s != nil {
		s.usedMs = p.w.now
		return true
	}
	conn, err := p.Listen(at, udp.Options{})
	if err != nil {
		p.w.inc(NATPortsTaken)
		return false
	}
	p.sockets[at] = &probeSocket{conn: conn, usedMs: p.w.now}
	p.readers.Go(func() { p.receive(conn, at.Port()) })
	p.closeWhenIdle(at)
	return true
}

func (p *predictor) closeWhenIdle(at netip.AddrPort) {
	s := p.sockets[at]
	if left := s.usedMs + probeLinger - p.w.now; left > 0 {
		p.after(left, func() { p.closeWhenIdle(at) })
		return
	}
	_ = s.conn.Close() // it has sent nothing
	delete(p.sockets, at)
}

func (p *predictor) closeSockets() {
	for _, s := range p.sockets {
		_ = s.conn.Close()
	}
	p.readers.Wait()
}

// receive reads from a socket until that is closed. Anybody can send there, so it passes on only what names a peer behind that address.
func (p *predictor) receive(conn udp.Conn, port uint16) {
	a := probeAnswer{port: port}
	batch := []udp.Message{{Buf: a.packet[:]}}
	for {
		n, err := conn.Read(batch)
		if err != nil {
			return
		}
		a.from, a.length = batch[0].Addr, batch[0].N
		if n == 0 || a.length < vl1.HeaderLen || !p.w.root.isAt(vl1.Packet(a.packet[:]).Source(), a.from.Addr()) {
			continue
		}
		select {
		case p.answers <- a:
		default: // as if it was lost
		}
	}
}

// answered handles the ECHO that a probe has caused.
func (p *predictor) answered(a *probeAnswer) {
	packet := vl1.Packet(a.packet[:a.length])
	d := p.device(packet.Source())
	if d == nil || d.probe == nil || a.from.Addr() != d.ip || packet.Dest() != p.w.root.self.Address {
		return
	}
	i := slices.Index(d.probe.to, a.port)
	if i < 0 || d.probe.from[i] != 0 || vl1.Dearmor(packet, &d.s.key) != nil || packet.Verb() != vl1.VerbEcho {
		return
	}
	d.probe.from[i] = a.from.Port()
	p.w.inc(NATProbesAnswered)
	if !slices.Contains(d.probe.from, 0) {
		p.finishProbe(d)
	}
}

func (p *predictor) finishProbe(d *natDevice) {
	probe, now := d.probe, p.w.now
	d.probe = nil
	if len(probe.to) == nat.Probes {
		p.classify(d, probe.from)
	}
	seen := slices.DeleteFunc(probe.from, func(port uint16) bool { return port == 0 })
	var r nat.Reading
	if len(seen) > 0 {
		r = nat.Reading{Kind: d.kind, Step: d.counter.Step, Port: seen[len(seen)-1], Anchor: seen[0]}
	}
	if r.Kind == nat.Counting {
		r.Port = d.counter.Read(r.Port, now-probe.sentMs, now)
	}
	for _, then := range probe.waiting {
		then(r)
	}
}

func (p *predictor) classify(d *natDevice, ports []uint16) {
	d.kind, d.counter.Step = nat.Classify(ports)
	d.surveyedMs = p.w.now
	p.w.inc([...]Counter{nat.Unknown: NATsUnknown, nat.Ordinary: NATsOrdinary, nat.Counting: NATsCounting, nat.Random: NATsRandom}[d.kind])
	if d.kind == nat.Ordinary { // most devices; they need no memory for pairs that nobody has asked about
		d.pairs = slices.DeleteFunc(d.pairs, func(pair *natPair) bool { return pair.Outcome == nat.Untried })
	}
}
