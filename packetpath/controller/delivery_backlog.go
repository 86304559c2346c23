package controller

import (
	"time"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// backlog is what [deliveries] still has to do for a network. It leaves out the pushes that only change a gateway.
type backlog struct {
	sentAt     map[vl1.Address]time.Time // the first push that the device has not confirmed; zero: none was sent yet
	isWalking  bool
	isDeleting bool
	rounds     map[vl1.Address]bool // that will follow; the key may be [allDevices]
}

func (q *deliveries) backlogOf(id vl2.NetworkID) backlog {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := backlog{sentAt: map[vl1.Address]time.Time{}, rounds: map[vl1.Address]bool{}}
	for k, d := range q.pending {
		if k.network == id && !d.reasons.onlyRoutes() {
			b.sentAt[k.device] = d.firstSent
		}
	}
	for k := range q.walks {
		if k.network == id && !schedules[k.reason].onlyRoutes {
			b.isWalking, b.isDeleting = true, b.isDeleting || k.reason == reasonDeletion
		}
	}
	for _, t := range q.timers {
		if t.delivery == nil && t.round.network == id && !schedules[t.reason].onlyRoutes {
			b.rounds[t.round.device] = true
		}
	}
	return b
}

func (b *backlog) progressOf(device vl1.Address) (_ reached, isPending bool) {
	sent, isPending := b.sentAt[device]
	if !sent.IsZero() && time.Since(sent) > confirmsWithin {
		return unreached, true
	}
	return onItsWay, isPending
}

// awaitsTurn reports whether a device may get another push. Other devices may have its old tags until the last round: see [tagRounds].
func (b *backlog) awaitsTurn(device vl1.Address) bool {
	return b.isWalking || b.rounds[allDevices] || b.rounds[device]
}
