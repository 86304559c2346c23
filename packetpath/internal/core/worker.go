package core

import (
	"crypto/rand"
	"math"
	mathrand "math/rand/v2"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/nat"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// Observe reports to the proposer where the peer is. The proposer drops what is in the log already.
func (w *Worker) Observe(s *session.Session, at *session.Path) {
	if s.IsProbe() || s.Marks.Has(session.MarkAssumed) || w.IsRoot(s.ID) {
		return
	}
	s.Observed.Set(w.Now)
	s.ReadyStandby.Store(0)
	s.CheckRecordSoon(w.Now)
	s.ConsiderSoon(w.Now) // a new address or planet can change the decision
	protocol, major, minor, revision := session.UnpackVersion(s.Version.Load())
	o := fsm.Observation{
		Identity: s.ID, Protocol: protocol, Major: major, Minor: minor, Revision: revision,
		Planet: s.Planet.Load(), Validated: true,
	}
	if at != nil && at.Confirmed.Load() {
		o.Endpoint = at.Addr
	}
	w.observations = append(w.observations, o)
}

func (w *Worker) Revoke(dest vl1.Address) {
	if w.Lane != nil {
		w.Lane.Revoke(dest)
	}
}

// Rerouted revokes the lane's entries for a peer whose relay path has changed.
func (w *Worker) Rerouted(s *session.Session, before *session.Path) {
	if w.Lane != nil && s.Best.Load() != before {
		w.Lane.Revoke(s.ID.Address)
	}
}

// FindMain makes the path from an endpoint the main path of its family. The endpoint is the one that another member used last. Most NATs
// show the same endpoint to all members.
func (w *Worker) FindMain(s *session.Session, ep netip.AddrPort) {
	if main := s.LatestFrom(ep); main != nil && s.SetMain(main) {
		w.Revoke(s.ID.Address)
	}
}

// LimitedAt records that a limit has refused a packet from an address. It returns false, which is the limit's verdict.
func (w *Worker) LimitedAt(limit limiter.Limit, from session.Origin) bool {
	w.LimitHits.Note(limit, limiter.LimitSource{IP: from.Addr.Addr()}, w.Now)
	return false
}

// LimitedPeer is like limitedAt, for a limit of one device.
func (w *Worker) LimitedPeer(limit limiter.Limit, device vl1.Address) bool {
	w.LimitHits.Note(limit, limiter.LimitSource{Device: device}, w.Now)
	return false
}

// RemoveSession ends a session that is no standby.
func (w *Worker) RemoveSession(s *session.Session) {
	w.Sessions.Remove(s)
	w.Ended(s)
	w.Revoke(s.ID.Address)
}

// NewSession returns a session with what the log knows about its peer.
func (w *Worker) NewSession(id vl1.Identity, key vl1.Key) *session.Session {
	s := &session.Session{ID: id, Key: key}
	var rec table.Record
	if w.View.State().PeerKeyless(id.Address, &rec) {
		s.TakeVersion(&rec)
	}
	return s
}

// SwitchTo makes relays, introductions and redirects use a path.
func (w *Worker) SwitchTo(s *session.Session, at *session.Path) { w.Rerouted(s, s.Use(at)) }

// revivesPath reports whether a packet must go out as a direct one, even while this member is withdrawn. Without the answer to its HELLO, a
// client that reaches nothing else would lose its last path.
func revivesPath(p vl1.Packet) bool {
	inRe, _, _, err := vl1.DecodeOK(p)
	return err == nil && inRe == vl1.VerbHello
}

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
	// SendsToLeaving is set for the handoff manager, which alone may send to peers that are away.
	SendsToLeaving bool

	Link    *BundlingSender // nil: the root has no other members
	Random  *mathrand.ChaCha8
	Message [nat.MessageLen]byte // space for a message about a peer

	longMessage  [(2 + session.MaxPartners) * vl1.AddressLen]byte // the same, up to a list of partners
	out          []outbox                                         // one for each listen address, and one for TCP
	arena        []byte                                           // packets built since the last flush
	used         int
	observations []fsm.Observation
	known        *Verdicts // nil: the root was always open to everybody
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
		w.Link = &BundlingSender{LinkSender: r.NewLink(), View: r.View}
	}

	r.counting.Lock()
	defer r.counting.Unlock()
	r.allCounters = append(r.allCounters, w.Counters)
	return w
}

func newOutbox(conn udp.Conn) outbox {
	return outbox{sender: conn.NewSender(outboxSize), batch: make([]udp.Message, outboxSize)}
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

// SendPlain sends a packet from [Worker.Packet] without armor.
func (w *Worker) SendPlain(to session.Origin, p vl1.Packet) {
	w.used += len(p)
	w.Post(to, p)
}

// outbox holds the datagrams that wait to be sent on one socket.
type outbox struct {
	sender udp.Sender
	batch  []udp.Message
	n      int
}

// Flush sends all outboxes. After it, the buffers of the messages may be reused.
func (w *Worker) Flush() {
	for i := range w.out {
		o := &w.out[i]
		if o.n == 0 {
			continue
		}
		bytes := 0
		for j := range o.batch[:o.n] {
			bytes += o.batch[j].N
		}
		sent, _ := o.sender.Write(o.batch[:o.n]) // an error means that the socket is closed; the reader gets it too
		w.Add(stats.Sent, sent)
		w.Add(stats.SentBytes, bytes*sent/o.n) // a socket does not say which datagrams it rejected, so they count with the mean size
		w.Add(stats.SendErrors, o.n-sent)
		clear(o.batch[:o.n]) // release the buffers
		o.n = 0
	}
	w.used = 0
}

// Post puts a datagram into the outbox of its socket. b must not change until the next flush.
func (w *Worker) Post(to session.Origin, b []byte) {
	o := &w.out[to.Port]
	if o.n == len(o.batch) {
		// The packet that is being sent is in the arena, so the arena must not be reused yet.
		w.flushKeepingArena()
	}
	o.batch[o.n] = udp.Message{Buf: b, N: len(b), Addr: to.Addr, Local: to.Local}
	o.n++
}

func (w *Worker) flushKeepingArena() {
	used := w.used
	w.Flush()
	w.used = used
}

// Packet starts a packet from this root. Its header is in the arena, with room for the largest payload. The next call overwrites a packet
// that was not sealed.
func (w *Worker) Packet(dst vl1.Address, verb vl1.Verb) vl1.Packet {
	return w.PacketFrom(w.Self.Address, dst, verb)
}

// PacketFrom is the same for a packet from a hosted identity.
func (w *Worker) PacketFrom(src, dst vl1.Address, verb vl1.Verb) vl1.Packet {
	if len(w.arena)-w.used < 2*packetSpace { // twice: a large packet is copied into its fragments
		w.Flush()
	}
	buf := w.arena[w.used : w.used : w.used+packetSpace]
	return vl1.NewPacket(buf, w.Random.Uint64(), dst, src, verb)
}

// Seal encrypts p for the peer of the session, sends it, and returns the packet ID as sent.
func (w *Worker) Seal(to session.Origin, s *session.Session, p vl1.Packet) uint64 {
	if !w.SendsToLeaving && s.Away(to.Addr.Addr(), w.Now) {
		w.Inc(stats.HandoffMuted)
		return 0
	}
	if w.Around.IsWithdrawn && !w.SendsToLeaving && !revivesPath(p) {
		p.SetHops(1)
	}
	return w.SealWith(to, &s.Key, w.SuiteFor(s), p)
}

func (w *Worker) SealWith(to session.Origin, key *vl1.Key, suite vl1.Suite, p vl1.Packet) uint64 {
	size := DatagramSize(p, to.Addr.Addr().Is6())
	if len(p) <= size {
		vl1.Armor(p, key, suite)
		w.used += len(p)
		w.Post(to, p)
		return p.ID()
	}
	p.SetFragmented(true)
	vl1.Armor(p, key, suite)
	w.used += len(p)
	id := p.ID()
	// Packets of this root need fewer than the seven fragments that are allowed.
	_ = vl1.Split(p, size, func(b []byte) {
		c := append(w.arena[w.used:w.used], b...)
		w.used += len(c)
		w.Post(to, c)
	})
	return id
}

// SuiteFor returns the cipher suite for a peer: AES only if it is enabled and the HELLO of the peer allows it. s may be nil.
func (w *Worker) SuiteFor(s *session.Session) vl1.Suite {
	if w.AES && s != nil && s.Protocol() >= 12 {
		return vl1.SuiteAES
	}
	return vl1.SuiteSalsa
}

// Answer seals p as the reply to the current packet. It sends nothing if the path is not confirmed and the reply is larger than the
// request.
func (w *Worker) Answer(to session.Origin, s *session.Session, p vl1.Packet) bool {
	if len(p) > w.Budget {
		w.Inc(stats.UnconfirmedWithheld)
		return false
	}
	w.Budget -= len(p)
	w.Seal(to, s, p)
	return true
}

const (
	MaxHops   = 3 // relays of one packet, by all roots together
	Unlimited = math.MaxInt
)
