// Package core has what all parts of the packet path need: the state that they share, and a worker that sends packets to peers and
// messages to other members.
package core

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/express"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// Shared is the state that all workers of a member share. Only its atomics, and what has its own lock, change after [NewShared].
type Shared struct {
	Options
	Sessions  *session.Table
	Published atomic.Pointer[Surroundings] // workers use their copy, Around
	Fenced    atomic.Bool
	Rules     placement.Cache
	Pairs     *limiter.PairTable // when two peers were last introduced
	LimitHits limiter.LimitHits
	Pacer     pace.Pacer
	Repairer  Repairer // set it before the workers start

	changed atomic.Pointer[changedSessions] // nil: no process is about to take over

	Started   time.Time
	StartedMS int64

	counting    sync.Mutex // guards allCounters: the slice, not its elements
	allCounters []*stats.Counters
}

// Repairer takes devices that need help. Any goroutine may call it.
type Repairer interface {
	// Offer has a device reset on a path that it may not know.
	Offer(why recovery.Reason, s *session.Session, at *session.Path)
	// Report has a device reset by the member that serves it.
	Report(why recovery.Reason, device vl1.Address)
	// PassOn has another member reset a device, if it has a session for it.
	PassOn(to table.MemberID, why recovery.Reason, device vl1.Address)
	// Remind has a device reset, or passed on, if it is owed a reset.
	Remind(s *session.Session)
}

// Options are the parts of [Shared] that its owner provides.
type Options struct {
	Member    table.MemberID
	Self      *vl1.SecretIdentity
	Version   Version
	View      *fsm.View
	Sink      interface{ Offer([]fsm.Observation) }
	Listeners []Listener
	TCP       udp.Conn          // nil: none
	Lane      *express.Table    // nil: none
	NewLink   func() LinkSender // nil: there are no other members
	Limits    limiter.Limits
	KeepWarm  time.Duration
	AES       bool

	IsUpstreamRoot func(vl1.Address) bool // only one member speaks to such a root
	IsMoon         func(vl1.Address) bool // the access rules never refuse the root of a moon
	Ended          func(*session.Session) // is called after a session was removed
}

// pairSlots is the number of pairs of peers with relayed packets at a time: 2 MiB.
const pairSlots = 1 << 18

// NewShared returns the state of a member without sessions.
func NewShared(o Options) *Shared {
	now := time.Now()
	r := &Shared{
		Options: o, Sessions: session.NewTable(o.Limits.MaxSessions), Pairs: limiter.NewPairTable(pairSlots),
		Started: now, StartedMS: now.UnixMilli(),
	}
	r.Published.Store(&Surroundings{})
	return r
}

// Total returns the sum of one counter over all workers.
func (r *Shared) Total(k stats.Counter) (n uint64) {
	r.counting.Lock()
	defer r.counting.Unlock()
	for _, c := range r.allCounters {
		n += c.Load(k)
	}
	return n
}

// Clock returns milliseconds since 1970. It never goes back.
func (r *Shared) Clock() int64 { return r.StartedMS + time.Since(r.Started).Milliseconds() }

// TakesOver reports whether this member resets clients when another root fails.
func (r *Shared) TakesOver() bool { return r.View.State().Settings.RescueRate != 0 }
