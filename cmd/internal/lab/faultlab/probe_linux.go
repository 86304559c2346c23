package main

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

const (
	pingEvery  = 250 * time.Millisecond
	queryEvery = 2 * pingEvery
	// stall is the least delay of the lab's own timer that counts as a stall of the machine.
	stall = 250 * time.Millisecond
)

// probe pings another device, or queries the DNS.
type probe struct {
	judge.Probe
	from, to *device // to is nil for the DNS
	conn     net.PacketConn
	target   net.Addr
	question []byte
	judged   bool // an answer was owed in this step
	barred   bool // an answer was forbidden in this step

	sent       [256]time.Time  // of each ping, by its sequence number
	roundTrips []time.Duration // of the last pings
}

// keptRoundTrips are those of ten seconds.
const keptRoundTrips = int(10 * time.Second / pingEvery)

// echoRequest returns an ICMP packet without data.
func echoRequest(sequence uint8) []byte {
	const kind = 8
	checksum := ^(kind<<8 + uint16(sequence))
	return []byte{kind, 0, byte(checksum >> 8), byte(checksum), 0, 0, 0, sequence}
}

// noteAnswer records an answer. The caller holds lab.mu.
func (p *probe) noteAnswer(b []byte, now time.Time) {
	p.Answer(now)
	if p.to == nil {
		return
	}
	const sequenceAt = 7
	p.roundTrips = append(p.roundTrips, now.Sub(p.sent[b[sequenceAt]]))
	p.roundTrips = p.roundTrips[max(0, len(p.roundTrips)-keptRoundTrips):]
}

// medianRoundTrip returns the median of the last pings of a device, if they are answered.
func (l *lab) medianRoundTrip(d *device) (median time.Duration, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.probes {
		if p.from == d && len(p.roundTrips) > 0 && p.Well(time.Now()) {
			return slices.Sorted(slices.Values(p.roundTrips))[len(p.roundTrips)/2], true
		}
	}
	return 0, false
}

func (p *probe) String() string {
	if p.to == nil {
		return p.from.String()
	}
	return p.from.String() + " to " + p.to.String()
}

func (p *probe) expect(now time.Time, w *judge.World) {
	owed, forbidden := p.expected(w)
	p.Expect(now, owed, forbidden)
	p.judged = p.judged || owed
	p.barred = p.barred || forbidden
}

func (p *probe) expected(w *judge.World) (owed, forbidden bool) {
	if p.to == nil {
		return w.MustResolve(p.from.name), false
	}
	return w.MustReach(p.from.name, p.to.name), w.MustNotReach(p.from.name, p.to.name)
}

func (l *lab) openProbes() error {
	var probes []*probe
	for _, d := range l.devices {
		if to := l.device(d.pings); to != nil {
			p := &probe{from: d, to: to, target: &net.IPAddr{IP: to.ip.AsSlice()}}
			p.Every = pingEvery
			probes = append(probes, p)
		}
		if d.names {
			query, err := new(dns.Msg).SetQuestion(d.address.String()+"."+networkName+".zt.", dns.TypeA).Pack()
			if err != nil {
				return err
			}
			p := &probe{from: d, target: &net.UDPAddr{IP: dnsAddress.AsSlice(), Port: 53}, question: query}
			p.Every = queryEvery
			probes = append(probes, p)
		}
	}
	for _, p := range probes {
		if err := p.from.home.Do(p.open); err != nil {
			return err
		}
		go l.listen(p)
	}
	l.change(func() { l.probes = probes })
	return nil
}

func (p *probe) open() (err error) {
	if p.to == nil {
		p.conn, err = net.ListenPacket("udp4", ":0")
	} else {
		p.conn, err = net.ListenPacket("ip4:icmp", "0.0.0.0")
	}
	return err
}

// listen notes the answers of a probe until the process ends.
func (l *lab) listen(p *probe) {
	buffer := make([]byte, 1500)
	for {
		size, from, err := p.conn.ReadFrom(buffer)
		if err != nil {
			return
		}
		if from.String() == p.target.String() && p.isAnswer(buffer[:size]) {
			l.mu.Lock()
			p.noteAnswer(buffer[:size], time.Now())
			if _, forbidden := p.expected(&l.world); forbidden {
				fmt.Fprintf(l.diary, "%s %v got in\n", time.Now().Format(clockFormat), p)
			}
			l.mu.Unlock()
		}
	}
}

func (p *probe) isAnswer(b []byte) bool {
	if p.to != nil {
		const echoReply, headerSize = 0, 8
		return len(b) >= headerSize && b[0] == echoReply
	}
	var answer dns.Msg
	if answer.Unpack(b) != nil || len(answer.Answer) != 1 {
		return false
	}
	record, ok := answer.Answer[0].(*dns.A)
	return ok && record.A.Equal(p.from.ip.AsSlice())
}

// ask sends the questions of all probes, and measures stalls of the machine.
func (l *lab) ask(ctx context.Context) {
	ticker := time.NewTicker(pingEvery)
	defer ticker.Stop()
	last := time.Now()
	for tick := 0; ctx.Err() == nil; tick++ {
		<-ticker.C
		late := time.Since(last) - pingEvery
		last = time.Now()
		if late > stall {
			l.mu.Lock()
			l.stalled += late
			l.mu.Unlock()
		}
		for _, p := range l.probes {
			if tick%int(p.Every/pingEvery) != 0 || l.isQuiet(p.from) {
				continue
			}
			if p.to != nil {
				p.question = echoRequest(uint8(tick))
				l.mu.Lock()
				p.sent[uint8(tick)] = time.Now()
				l.mu.Unlock()
			}
			// A socket whose packets wait for ARP fills up, and must not hold up the others.
			_ = p.conn.SetWriteDeadline(time.Now().Add(20 * time.Millisecond))
			_, _ = p.conn.WriteTo(p.question, p.target) // a question that cannot be sent gets no answer, which is what counts
		}
	}
}

func (l *lab) isQuiet(d *device) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Now().Before(d.quietUntil)
}

// unwell returns the probes that do not get what they should, and the longest outage among them.
func (l *lab) unwell() (probes []*probe, longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for _, p := range l.probes {
		if !p.Well(now) {
			probes = append(probes, p)
			longest = max(longest, p.Outage(now))
		}
	}
	return probes, longest
}
