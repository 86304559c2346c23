package faultlab

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

// stall is the least delay of the lab's own timer that counts as a stall of the machine.
const stall = 250 * time.Millisecond

// probe pings another device, or queries the DNS.
type probe struct {
	*faults.Probe
	from     *device
	conn     net.PacketConn
	target   net.Addr
	question []byte

	sent       [256]time.Time  // of each ping, by its sequence number
	roundTrips []time.Duration // of the last pings
}

// keptRoundTrips are those of ten seconds.
const keptRoundTrips = int(10 * time.Second / faults.PingEvery)

// echoRequest returns an ICMP packet without data.
func echoRequest(sequence uint8) []byte {
	const kind = 8
	checksum := ^(kind<<8 + uint16(sequence))
	return []byte{kind, 0, byte(checksum >> 8), byte(checksum), 0, 0, 0, sequence}
}

// noteAnswer records an answer. The caller holds the lock.
func (p *probe) noteAnswer(b []byte, now time.Time) {
	p.Answer(now)
	if p.To == nil {
		return
	}
	const sequenceAt = 7
	p.roundTrips = append(p.roundTrips, now.Sub(p.sent[b[sequenceAt]]))
	p.roundTrips = p.roundTrips[max(0, len(p.roundTrips)-keptRoundTrips):]
}

// medianRoundTrip returns the median of the last pings of a device, if they are answered.
func (l *lab) medianRoundTrip(d *device) (median time.Duration, found bool) {
	l.Lock()
	defer l.Unlock()
	for _, p := range l.probes {
		if p.from == d && len(p.roundTrips) > 0 && p.Well(time.Now()) {
			return slices.Sorted(slices.Values(p.roundTrips))[len(p.roundTrips)/2], true
		}
	}
	return 0, false
}

func (l *lab) openProbes() error {
	var probes []*probe
	for _, shared := range l.AddProbes() {
		p := &probe{Probe: shared, from: l.device(shared.From.Name)}
		if err := l.aim(p); err != nil {
			return err
		}
		if err := p.from.home.Do(p.open); err != nil {
			return err
		}
		go l.listen(p)
		probes = append(probes, p)
	}
	l.Change(func() { l.probes = probes })
	return nil
}

// aim sets the target of a probe, and the question for the DNS.
func (l *lab) aim(p *probe) (err error) {
	if p.To != nil {
		p.target = &net.IPAddr{IP: l.device(p.To.Name).ip.AsSlice()}
		return nil
	}
	p.target = &net.UDPAddr{IP: dnsAddress.AsSlice(), Port: 53}
	p.question, err = new(dns.Msg).SetQuestion(p.from.address.String()+"."+networkName+".zt.", dns.TypeA).Pack()
	return err
}

func (p *probe) open() (err error) {
	if p.To == nil {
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
			l.Lock()
			p.noteAnswer(buffer[:size], time.Now())
			if _, forbidden := p.Expected(&l.World); forbidden {
				fmt.Fprintf(l.diary, "%s %v got in\n", time.Now().Format(faults.ClockFormat), p)
			}
			l.Unlock()
		}
	}
}

func (p *probe) isAnswer(b []byte) bool {
	if p.To != nil {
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
	ticker := time.NewTicker(faults.PingEvery)
	defer ticker.Stop()
	last := time.Now()
	for tick := 0; ctx.Err() == nil; tick++ {
		<-ticker.C
		late := time.Since(last) - faults.PingEvery
		last = time.Now()
		if late > stall {
			l.Lock()
			l.Stalled += late
			l.Unlock()
		}
		for _, p := range l.probes {
			if !l.IsDue(p.Probe, tick) {
				continue
			}
			if p.To != nil {
				p.question = echoRequest(uint8(tick))
				l.Lock()
				p.sent[uint8(tick)] = time.Now()
				l.Unlock()
			}
			// A socket whose packets wait for ARP fills up, and must not hold up the others.
			_ = p.conn.SetWriteDeadline(time.Now().Add(20 * time.Millisecond))
			_, _ = p.conn.WriteTo(p.question, p.target) // a question that cannot be sent gets no answer, which is what counts
		}
	}
}
