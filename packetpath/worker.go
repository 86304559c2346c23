package packetpath

import (
	"errors"
	"net"
	"runtime"

	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/handoff"
	"github.com/rootd/rootd/packetpath/internal/multicast"
	"github.com/rootd/rootd/packetpath/internal/otherroots"
	"github.com/rootd/rootd/packetpath/internal/repair"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/standby"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	recvSize = 10_304 // more than the largest packet, vl1.MaxPacket, and an odd number of cache lines: see worker.read
	// yieldEvery is how long, in ms, a reader keeps its processor. The Go runtime takes the processor from a goroutine that has had it for
	// 10 ms, and then checks every 20 µs. A yield costs some 20 µs, because it wakes another thread. So readers yield just before the 10
	// ms are over.
	yieldEvery = 8
)

// worker handles packets. One goroutine owns it and all its fields except root.
type worker struct {
	*core.Worker
	root     *Root
	handoffs *handoff.Worker
	standbys *standby.Worker
	repairs  *repair.Worker
	roots    otherroots.Worker
	groups   multicast.Worker

	plain       []byte // a decompressed payload
	gathered    [multicast.MaxGathered]vl1.Address
	callBody    callBuffer
	ahead       ahead
	watches     *[]*watch // at the start of this batch; nil: none
	queued      bool      // this worker may run expensive steps: it does not read from a socket
	arrivedMs   int64     // of the current packet, if it comes from a queue
	hasher      *vl1.Hasher
	version     uint32      // of the express lane, at the start of this batch
	accessState accessState // only in the maintenance loop
}

func (r *Root) newWorker(group int) *worker {
	base := r.shared.NewWorker(group)
	standbys := r.standbys.NewWorker(base)
	handoffs := r.handoffs.NewWorker(standbys)
	return &worker{
		Worker: base, root: r, standbys: standbys, handoffs: handoffs, repairs: r.repairs.NewWorker(handoffs, standbys),
		roots:  otherroots.Worker{Worker: base, Roots: r.roots},
		groups: multicast.Worker{Worker: base, Groups: r.groups},
		plain:  make([]byte, vl1.MaxPacket),
	}
}

// read runs the receive loop until the socket is closed.
func (w *worker) read(conn udp.Conn, port int) error {
	from := session.Origin{Port: int32(port), TCP: port == len(w.Listeners)}
	// Most packets fill only the start of a buffer. The odd size puts these starts into different sets of the cache.
	batch := make([]udp.Message, core.BatchSize)
	buffers := make([]byte, core.BatchSize*recvSize)
	for i := range batch {
		batch[i].Buf = buffers[i*recvSize : (i+1)*recvSize : (i+1)*recvSize]
	}
	for yielded := int64(0); ; {
		n, err := conn.Read(batch)
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		w.begin()
		if w.Now-yielded >= yieldEvery {
			yielded = w.Now
			runtime.Gosched()
		}
		if w.Fenced.Load() {
			w.Add(FencedDropped, n)
			w.end()
			continue
		}
		w.handleBatch(batch[:n], from)
		w.end()
	}
}

// handleBatch handles the datagrams that have arrived on the socket of from.
func (w *worker) handleBatch(batch []udp.Message, from session.Origin) {
	w.prefetch(batch)
	for i := range batch {
		m := &batch[i]
		w.Inc(Received)
		w.Add(ReceivedBytes, m.N)
		from.Addr, from.Local = m.Addr, m.Local
		w.datagram(m.Buf[:m.N], from)
	}
}

// begin starts a batch.
func (w *worker) begin() {
	w.watches = w.root.watches.Load()
	if w.Lane != nil {
		w.version = w.Lane.Version()
	}
	w.Begin()
}

// end sends the answers of the batch, decides where its peers should be, and reports them to the log and the handoff manager.
func (w *worker) end() { w.handoffs.End() }

// datagram handles one received datagram.
func (w *worker) datagram(b []byte, from session.Origin) {
	if len(b) < vl1.MinDatagram {
		w.Inc(Junk)
		return
	}
	if vl1.IsFragment(b) {
		f := vl1.Fragment(b)
		if to := f.Dest(); to != w.Self.Address && !w.root.hosts(to) {
			w.relay(f, fragmentHops, from)
			return
		}
		w.Inc(FragmentsReceived)
		w.assemble(b, from)
		return
	}
	p := vl1.Packet(b)
	if len(p) < vl1.HeaderLen {
		w.Inc(Junk)
		return
	}
	if p.Source() == w.Self.Address {
		if p.Dest() == p.Source() {
			w.roots.Note(otherroots.RootLooped, p.Payload(), from)
		} else {
			w.Inc(Junk)
		}
		return
	}
	if to := p.Dest(); to != w.Self.Address && !w.root.hosts(to) {
		if from.TCP && p.Hops() == 0 {
			w.helloOverTCP(p.Source(), from)
		}
		w.relayHead(p, from)
		return
	}
	if p.Fragmented() {
		w.Inc(FragmentsReceived)
		w.assemble(b, from)
		return
	}
	w.Budget = len(p)
	w.local(p, from)
}

// assemble keeps a fragment of a packet to this root until all fragments are here. Such fragments are rare (long lists of subscriptions),
// so all workers share one assembler under a lock.
func (w *worker) assemble(b []byte, from session.Origin) {
	r := w.root
	if !r.mayAssemble(from.Addr.Addr(), w.Now) {
		w.Inc(FragmentsDropped)
		w.LimitedAt(LimitFragments, from)
		return
	}
	r.assembling.Lock()
	var whole vl1.Packet
	if vl1.IsFragment(b) {
		whole = r.assembler.Fragment(vl1.Fragment(b), from.Addr.Addr(), w.Now)
	} else {
		whole = r.assembler.Head(vl1.Packet(b), from.Addr.Addr(), w.Now)
	}
	whole = append(vl1.Packet(nil), whole...)
	r.assembling.Unlock()
	if len(whole) == 0 {
		return
	}
	w.Inc(Assembled)
	w.Budget = len(b)
	w.local(whole, from)
}

// local handles a whole packet to this root or a hosted identity.
func (w *worker) local(p vl1.Packet, from session.Origin) {
	if u := w.root.upstream.Load(); u == nil || !(*u).Receive(Wire{w}, p, Origin{from}) {
		w.toRoot(p, from)
	}
}

// toRoot handles such a packet from a peer on the root's own planet.
func (w *worker) toRoot(p vl1.Packet, from session.Origin) {
	if p.Dest() != w.Self.Address {
		if w.mayAsk(p.Source()) {
			w.toHosted(p, from)
		}
		return
	}
	switch p.Suite() {
	case vl1.SuitePoly1305:
		if p.Extended() {
			w.Inc(ExtendedHello)
			w.offload(p, from)
			return
		}
		if p.Verb() != vl1.VerbHello {
			w.Inc(SuiteRefused)
			return
		}
		w.hello(p, from)
		return
	case vl1.SuiteSalsa, vl1.SuiteAES:
	default:
		w.Inc(SuiteRefused)
		return
	}
	s := w.Sessions.Get(p.Source())
	prepared := s == nil
	if prepared {
		if unparked, isParked := w.standbys.ParkedPacket(p, from); isParked {
			if unparked != nil {
				w.authentic(unparked, p, from)
			}
			return
		}
		if s = w.repairs.Prepared.Get(p.Source()); s == nil {
			w.offload(p, from)
			return
		}
	}
	w.open(s, prepared, p, from)
}

// authentic handles a packet with a valid MAC.
func (w *worker) authentic(s *session.Session, p vl1.Packet, from session.Origin) {
	id := p.ID()
	if p.Compressed() {
		var err error
		if p, err = vl1.Decompress(p, w.plain); err != nil {
			w.Inc(BadPacket)
			return
		}
	}
	if p.Verb() == vl1.VerbOK && p.Hops() == 0 { // first, because the packets of a peer that has left are not handled
		noteAnswerToRollCall(s, from)
	}
	if s.Marks.Has(session.MarkProbed) && w.handoffs.ProbePacket(s, p, from) {
		return
	}
	if sb := s.Standby.Load(); sb != nil && w.standbys.HandlePacket(s, sb, p, from) {
		return
	}
	var at *session.Path
	if p.Hops() == 0 {
		if at = w.heard(s, from, id); at == nil {
			return
		}
		if s.Away(from.Addr.Addr(), w.Now) && !w.handoffs.ComesBack(s, at, p.Verb()) {
			if p.Verb() == vl1.VerbMulticastLike {
				w.groups.Like(s.ID.Address, p)
			}
			w.handoffs.Muted(s, at, p)
			return
		}
	} else {
		s.Heard.Store(w.Now)
	}
	if w.Refuses(s.ID.Address) {
		w.refusedVerb(s, at, p, from)
		return
	}
	w.verb(s, at, p, from)
	if at == nil {
		return
	}
	if !at.Confirmed.Load() {
		w.followNewPath(s, at, p.Verb())
	} else if s.ShowsKeptPath(p.Verb()) {
		w.handoffs.Keeps(s, at)
	}
}

// followNewPath follows a packet on a path that is not confirmed.
func (w *worker) followNewPath(s *session.Session, at *session.Path, verb vl1.Verb) {
	isRoot := w.IsRoot(s.ID)
	// Another root may send from more addresses than a session has paths. Then its answer finds its path replaced, and a challenge of
	// that answer would begin an exchange without end.
	if isRoot && verb == vl1.VerbOK {
		return
	}
	if s.ShowsKeptPath(verb) {
		w.handoffs.FollowSocket(s, at)
	}
	w.NoteChange(s)
	w.Challenge(s, at)
	if !isRoot && !s.IsProbe() { // these come every few seconds, and would keep the handoff manager awake
		w.handoffs.Await(s) // another member may have sent the peer here: clients before 1.2.6 arrive with an ECHO
	}
}

// heard records a direct packet. It lifts the limit on replies if the path is confirmed.
func (w *worker) heard(s *session.Session, from session.Origin, id uint64) *session.Path {
	route := s.Best.Load()
	wasSilent := route != nil && route.Unanswered()
	at, evicted := s.HeardFrom(from, id, w.Now)
	w.Rerouted(s, route)
	if wasSilent {
		w.repairs.Remind(s)
	}
	if evicted {
		w.Inc(PathsEvicted)
	}
	if at == nil {
		w.Inc(Replayed)
		return nil
	}
	if at.Confirmed.Load() || w.IsRootAt(s.ID, from.Addr) { // two roots would wait for each other's proof
		w.Budget = core.Unlimited
	}
	return at
}

// verb handles an authentic packet by its verb. at is its path, nil if another root relayed it.
func (w *worker) verb(s *session.Session, at *session.Path, p vl1.Packet, from session.Origin) {
	if w.takenByWatcher(s.ID.Address, p) {
		return
	}
	switch p.Verb() {
	case vl1.VerbHello:
		w.authenticHello(s, at, p, from)
	case vl1.VerbOK:
		w.ok(s, at, p, from)
	case vl1.VerbWhois, vl1.VerbMulticastGather:
		w.lookup(s, at, p, from)
	case vl1.VerbEcho:
		w.echo(s, at, p, from)
	case vl1.VerbMulticastLike:
		w.groups.Like(s.ID.Address, p)
	case vl1.VerbNetworkConfigRequest:
		w.networkConfig(s, p, from)
	case vl1.VerbUserMessage:
		w.question(s, at, p, from)
	case vl1.VerbNop:
	case vl1.VerbPushDirectPaths:
		w.noteAddresses(s.ID.Address, p)
		w.Inc(Ignored) // the root uses only paths that the peer has sent on
	case vl1.VerbNetworkCredentials:
		w.presented(s.ID.Address, p)
		w.toServices(s, at, p, from)
	case vl1.VerbFrame, vl1.VerbExtFrame, vl1.VerbMulticastFrame, vl1.VerbError:
		w.toServices(s, at, p, from)
	default:
		w.Inc(Ignored)
	}
}

// ok handles the answer to a packet of this root. It proves that the peer receives on this path.
func (w *worker) ok(s *session.Session, at *session.Path, p vl1.Packet, from session.Origin) {
	inRe, id, body, err := vl1.DecodeOK(p)
	if err != nil {
		w.Inc(BadPacket)
		return
	}
	if inRe == vl1.VerbEcho && len(body) > 0 && w.IsRoot(s.ID) {
		w.roots.Note(otherroots.RootAnswered, body, from)
		return
	}
	if len(body) == confirmationLen {
		w.noteConfirmation(s.ID.Address, p)
	}
	if inRe != vl1.VerbEcho && inRe != vl1.VerbWhois && inRe != vl1.VerbHello || at == nil {
		w.Inc(Ignored)
		return
	}
	news := inRe == vl1.VerbHello && w.helloAnswered(s, body)
	route, before := s.Best.Load(), s.BestFor(from.Addr.Addr()).Load()
	rtt, fresh := s.Confirm(from, id, w.Now)
	w.Rerouted(s, route)
	if rtt != 0 && !from.TCP {
		w.handoffs.Measured(s, at, rtt)
	}
	if fresh {
		if w.IsRootAt(s.ID, from.Addr) { // relays go there, not to sockets that the other root uses for a moment
			s.Main[session.Family(from.Addr.Addr())].Store(at)
		}
		w.Inc(PathsConfirmed)
		w.NoteChange(s)
		w.noteRelayOfOtherRoot(s, at, before)
		w.repairs.NoteNewPath(s, at, before)
		w.repairs.NoteAnswer(s)
		w.Budget = core.Unlimited
		w.handoffs.SteerLater(s, at, true)
		w.lateWorlds(s, at)
		w.handoffs.Await(s)
		return
	}
	if rtt != 0 {
		w.handoffs.Proved(s, at)
		w.repairs.NoteAnswer(s)
	}
	if news && at.Confirmed.Load() {
		w.handoffs.SteerLater(s, at, true)
	}
}
