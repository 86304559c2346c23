package core

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// verdicts caches the access decisions of one worker. With many devices, a lookup in the view takes a microsecond.
type verdicts struct {
	of    fsm.AccessVersion
	round uint64          // only slots with this round are valid; never 0
	slots [1 << 12]uint64 // address (40 bits), round (22), guest (1), refused (1)
}

// The bits of a verdict.
const (
	isRefused   = 1 << 0
	IsGuest     = 1 << 1
	verdictBits = 2
	maxRound    = 1 << (24 - verdictBits)
)

// LoadAccess reads the access rules and the guest limit for this batch.
func (w *Worker) LoadAccess() {
	s := w.View.State()
	w.Guard, w.GuestRate = nil, float64(s.Settings.GuestRelayRate)*1024
	if !s.Restricts() && w.GuestRate == 0 {
		return
	}
	w.Guard = s
	if w.known == nil {
		w.known = &verdicts{}
	}
	if now := s.AccessVersion(); w.known.round == 0 || w.known.of != now {
		if w.known.round++; w.known.round == maxRound {
			*w.known = verdicts{round: 1}
		}
		w.known.of = now
	}
}

// Refuses reports whether a device may not use the root. On an open root this costs one branch.
func (w *Worker) Refuses(a vl1.Address) bool { return w.Guard != nil && w.Verdict(a)&isRefused != 0 }

// Verdict returns the cached verdict on a device. Call it only while w.Guard is set.
func (w *Worker) Verdict(a vl1.Address) uint64 {
	slot, word := &w.known.slots[session.HashAddress(a)>>52], uint64(a)<<24|w.known.round<<verdictBits
	if *slot>>verdictBits != word>>verdictBits {
		what := uint64(0)
		switch {
		case w.Guard.Refuses(a):
			what = isRefused
		case w.Guard.Guest(a):
			what = IsGuest
		}
		if *slot = word; what != 0 && !w.IsMoon(a) {
			*slot |= what
		}
	}
	return *slot
}
