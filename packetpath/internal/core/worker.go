package core

import (
	"crypto/rand"
	mathrand "math/rand/v2"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/nat"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	BatchSize   = 32 // a larger batch is not faster, and delays the garbage collector
	outboxSize  = 4 * BatchSize
	arenaSize   = 64 << 10
	packetSpace = vl1.MaxPacket + 64 // room for a packet that this member builds
)

// Worker sends packets and messages in batches. One goroutine owns it.
type Worker struct {
	*Shared
	*stats.Counters

	Now    int64         // ms, at the start of this batch
	Around *Surroundings // at the start of this batch
	Guard  *fsm.State    // decides who may use the root; nil: no rules apply, or the batch has ended
	// GuestRate is how many bytes per second are relayed to a guest, see [fsm.State.Guest]; 0: as many as to others.
	GuestRate float64
	Budget    int // bytes that may go back to the sender of the current packet while its path is not confirmed
	// SendsToLeaving is set for the handoff manager, which alone may call [Worker.Seal] for peers that are away.
	SendsToLeaving bool

	Link    LinkSender // nil: the root has no other members
	Random  *mathrand.ChaCha8
	Message [max(nat.MessageLen, introduceLen)]byte // space for a message about a peer

	lingering    lingeringSender                                  // Link, if it is one
	longMessage  [(2 + session.MaxPartners) * vl1.AddressLen]byte // the same, up to a list of partners
	out          []outbox                                         // one for each listen address, and one for TCP
	arena        []byte                                           // packets built since the last flush
	used         int
	observations []fsm.Observation
	known        *verdicts // nil: the root was always open to everybody
}

// NewWorker returns a worker that sends on the sockets of a group.
func (r *Shared) NewWorker(group int) *Worker {
	var seed [32]byte
	_, _ = rand.Read(seed[:]) // never fails: it ends the program instead
	w := &Worker{
		Shared: r, Counters: &stats.Counters{}, Around: r.Published.Load(), Random: mathrand.NewChaCha8(seed),
		arena: make([]byte, arenaSize), observations: make([]fsm.Observation, 0, 4*BatchSize),
	}
	for _, l := range r.Listeners {
		w.out = append(w.out, newOutbox(l.Conns[group%len(l.Conns)]))
	}
	if r.TCP != nil {
		w.out = append(w.out, newOutbox(r.TCP))
	}
	if r.NewLink != nil {
		w.Link = r.NewLink()
		w.lingering, _ = w.Link.(lingeringSender)
	}

	r.counting.Lock()
	defer r.counting.Unlock()
	r.allCounters = append(r.allCounters, w.Counters)
	return w
}

// Begin starts a batch. It reads the clock once.
func (w *Worker) Begin() {
	w.Now = w.Clock()
	w.Around = w.Published.Load()
	w.LoadAccess()
}

// End sends what the batch has caused, and reports its peers to the log.
func (w *Worker) End() {
	w.Flush()
	if w.Link != nil {
		w.Link.Flush()
	}
	if w.Guard != nil {
		w.observations = slices.DeleteFunc(w.observations, func(o fsm.Observation) bool { return w.Refuses(o.Identity.Address) })
	}
	if len(w.observations) > 0 {
		w.Add(stats.ObservationsOffered, len(w.observations))
		w.Sink.Offer(w.observations)
		clear(w.observations)
		w.observations = w.observations[:0]
	}
	w.Guard, w.GuestRate = nil, 0 // do not keep a large peer table alive until the next batch
	w.Publish()
}

// LimitedAt records that a limit has refused a packet from an address. It returns false, which is the limit's verdict.
func (w *Worker) LimitedAt(limit limiter.Limit, from session.Origin) bool {
	w.LimitHits.Note(limit, limiter.LimitSource{IP: from.Addr.Addr()}, w.Now)
	return false
}

// LimitedPeer is like [Worker.LimitedAt], for a limit of one device.
func (w *Worker) LimitedPeer(limit limiter.Limit, device vl1.Address) bool {
	w.LimitHits.Note(limit, limiter.LimitSource{Device: device}, w.Now)
	return false
}
