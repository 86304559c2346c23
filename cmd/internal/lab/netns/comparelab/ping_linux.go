package comparelab

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

const (
	smallPing = 56
	largePing = 2000 // a client sends it as a datagram of its largest size, and a second one

	// lateAfter is the time after which a ping counts as lost.
	lateAfter = 3 * time.Second
)

// pings go from one device to another, one at each [tick].
type pings struct {
	world *world
	name  string
	conn  net.PacketConn
	id    int

	from, to vl1.Address

	mu       sync.Mutex
	sent     []time.Time // by sequence number
	answered []time.Time // zero: not yet
}

var lastPingID atomic.Int32

// ping starts pings with so many bytes of data. They go on until the process ends.
func (d *device) ping(to *device, size int) *pings {
	p := &pings{world: d.world, name: d.Name + "-pings-" + to.Name, id: int(lastPingID.Add(1)), from: d.id.Address, to: to.id.Address}
	d.world.must(d.Do(func() (err error) {
		p.conn, err = net.ListenPacket("ip4:icmp", "0.0.0.0")
		return err
	}))
	go p.send(&net.IPAddr{IP: hostIn(0, to.host).AsSlice()}, size)
	go p.receive()
	return p
}

func (p *pings) send(to net.Addr, size int) {
	data := make([]byte, size)
	_, _ = rand.Read(data) // it never fails. Random bytes cannot be compressed
	for sequence := 0; ; sequence++ {
		request, err := (&icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: p.id, Seq: sequence, Data: data}}).Marshal(nil)
		p.world.must(err)
		p.world.must(p.conn.SetWriteDeadline(time.Now().Add(tick))) // a socket whose packets wait for ARP fills up
		p.mu.Lock()
		p.sent, p.answered = append(p.sent, time.Now()), append(p.answered, time.Time{})
		p.mu.Unlock()
		_, _ = p.conn.WriteTo(request, to) // a ping that cannot be sent gets no answer, which is what counts
		if !wait.For(p.world.ctx, tick) {
			return
		}
	}
}

func (p *pings) receive() {
	const headerSize, idAt, sequenceAt = 8, 4, 6
	b := make([]byte, 2*largePing)
	for {
		size, _, err := p.conn.ReadFrom(b)
		if err != nil {
			return
		}
		if size >= headerSize && b[0] == byte(ipv4.ICMPTypeEchoReply) && int(binary.BigEndian.Uint16(b[idAt:])) == p.id {
			p.mu.Lock()
			p.answered[binary.BigEndian.Uint16(b[sequenceAt:])] = time.Now()
			p.mu.Unlock()
		}
	}
}

// between describes the pings of a period: how many were sent, how many were answered in time, and when the last of these was sent.
func (p *pings) between(from, until time.Time) (sent, answered int, last time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, at := range p.sent {
		if at.Before(from) || at.After(until) {
			continue
		}
		sent++
		if p.isInTime(i) {
			answered, last = answered+1, at
		}
	}
	return sent, answered, last
}

// secondsToAnswer returns how long after a time a new ping is answered.
func (p *pings) secondsToAnswer(since time.Time) float64 {
	return p.world.secondsUntil(since, patience, func() bool {
		_, answered, _ := p.between(since, time.Now())
		return answered > 0
	})
}

// lost waits for the end of a period, and returns how many of its pings were lost, or [never] if all were. It leaves out those that
// the clients have lost themselves: see [expiredPacket].
func (p *pings) lost(from time.Time, period time.Duration) float64 {
	p.world.sleep(time.Until(from.Add(period + lateAfter)))
	sent, answered, _ := p.between(from, from.Add(period))
	if answered < sent {
		p.writeLog()
	}
	if answered == 0 {
		return never
	}
	return float64(max(0, sent-answered-p.lostByClients(from, from.Add(period+tick))))
}

// writeLog lists the pings that were not answered in time, to compare them with the capture.
func (p *pings) writeLog() {
	log := p.world.log(p.name)
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, at := range p.sent {
		if p.answered[i].IsZero() {
			fmt.Fprintln(log, at.Format(time.StampMilli), "no answer")
		} else if !p.isInTime(i) {
			fmt.Fprintln(log, at.Format(time.StampMilli), "answered after", p.answered[i].Sub(at))
		}
	}
}

// isInTime reports whether a ping was answered in time. The caller holds the lock.
func (p *pings) isInTime(sequence int) bool {
	return !p.answered[sequence].IsZero() && p.answered[sequence].Sub(p.sent[sequence]) < lateAfter
}

// secondsToSilence waits for the end of a period, and returns for how long its pings were answered, or [never] if until its end.
func (p *pings) secondsToSilence(from time.Time, period time.Duration) float64 {
	p.world.sleep(time.Until(from.Add(period + lateAfter)))
	_, answered, last := p.between(from, from.Add(period))
	switch {
	case answered == 0:
		return 0
	case last.Sub(from) > period-lateAfter:
		return never
	}
	return last.Sub(from).Seconds()
}

// connect starts pings, and waits for the first answer.
func (d *device) connect(to *device) *pings {
	p := d.ping(to, smallPing)
	if p.secondsToAnswer(time.Now()) == never {
		d.world.must(fmt.Errorf("set-up: %s does not reach %s", d.Name, to.Name))
	}
	return p
}
