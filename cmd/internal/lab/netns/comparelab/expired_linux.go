package comparelab

import (
	"fmt"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/transport/vl1"
)

// After an introduction, a client sets the TTL of its socket to 2, sends four bytes, and restores the TTL. A frame that another of its
// threads sends meanwhile expires on the way. That happens with any root, and on a busy machine often enough to fail a situation.

// expiredPacket is a packet between two devices that its sender has given too small a TTL.
type expiredPacket struct {
	at       time.Time
	from, to vl1.Address
}

func (w *world) noteExpired(p *internet.Packet) {
	if !p.UDP || len(p.Payload) < vl1.HeaderLen || w.isServer(p.From) {
		return
	}
	packet := vl1.Packet(p.Payload)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.expired = append(w.expired, expiredPacket{time.Now(), packet.Source(), packet.Dest()})
}

// lostByClients returns how many packets between the two devices have expired in a period, and lists them in the log of the pings.
func (p *pings) lostByClients(from, until time.Time) (count int) {
	p.world.mu.Lock()
	defer p.world.mu.Unlock()
	for _, e := range p.world.expired {
		isOurs := (e.from == p.from && e.to == p.to) || (e.from == p.to && e.to == p.from)
		if isOurs && !e.at.Before(from) && !e.at.After(until) {
			fmt.Fprintln(p.world.log(p.name), e.at.Format(time.StampMilli), "sent with too small a TTL by", e.from)
			count++
		}
	}
	return count
}
