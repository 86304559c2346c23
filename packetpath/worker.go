package packetpath

import (
	"crypto/rand"
	"errors"
	"math"
	mathrand "math/rand/v2"
	"net"
	"runtime"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/bundle"
	"github.com/rootd/rootd/packetpath/internal/nat"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	batchSize   = 32     // a larger batch is not faster, and delays the garbage collector
	recvSize    = 10_304 // more than the largest packet, vl1.MaxPacket, and an odd number of cache lines: see worker.read
	outboxSize  = 4 * batchSize
	arenaSize   = 64 << 10
	packetSpace = vl1.MaxPacket + 64 // room for a packet that this member builds

	// yieldEvery is how long, in ms, a reader keeps its processor. The Go runtime takes the processor from a goroutine that has had it for
	// 10 ms, and then checks every 20 µs. A yield costs some 20 µs, because it wakes another thread. So readers yield just before the 10
	// ms are over.
	yieldEvery = 8
)

// worker handles packets. One goroutine owns it and all its fields except root.
type worker struct {
	*counters
	root *Root
	out  []outbox // one for each listen address

	arena []byte // packets built since the last flush
	used  int

	plain        []byte                                   // a decompressed payload
	message      [nat.MessageLen]byte                     // about a peer, to another member
	longMessage  [(2 + maxPartners) * vl1.AddressLen]byte // the same, up to a list of partners
	likeMessage  [bundle.MaxBody]byte                     // subscriptions, to another member
	random       *mathrand.ChaCha8
	link         *bundlingSender // nil: the root has no other members
	observations []fsm.Observation
	ahead        ahead
	steering     []toSteer
	hints        []*session   // peers that another member should serve
	waiting      []*session   // peers that the handoff manager should watch
	rec          table.Record // scratch space for the record of a peer
	rivals       []uint16     // scratch space for the rivals of a peer
	manager      bool         // this worker belongs to the handoff manager, which may send to peers that are away

	now     int64         // ms, at the start of this batch
	around  *surroundings // at the start of this batch
	watches *[]*watch     // at the start of this batch; nil: none
	guard   *fsm.State    // decides who may use the root; nil: no rules apply, or the batch has ended
	// guestRate is how many bytes per second are relayed to a guest, see [fsm.State.Guest]; 0: as many as to others.
	guestRate   float64
	known       *verdicts // nil: the root was always open to everybody
	budget      int       // bytes that may go back to the sender of the current packet while its path is not confirmed
	queued      bool      // this worker may run expensive steps: it does not read from a socket
	arrivedMs   int64     // of the current packet, if it comes from a queue
	hasher      *vl1.Hasher
	version     uint32      // of the express lane, at the start of this batch
	accessState accessState // only in the maintenance loop
}

// outbox holds the datagrams that wait to be sent on one socket.
type outbox struct {
	sender udp.Sender
	batch  []udp.Message
	n      int
}

func (r *Root) newWorker(group int) *worker {
	var seed [32]byte
	_, _ = rand.Read(seed[:]) // never fails: it ends the program instead
	w := &worker{
		counters:     &counters{},
		root:         r,
		around:       r.around.Load(),
		arena:        make([]byte, arenaSize),
		plain:        make([]byte, vl1.MaxPacket),
		random:       mathrand.NewChaCha8(seed),
		observations: make([]fsm.Observation, 0, 4*batchSize),
		steering:     make([]toSteer, 0, 4*batchSize),
		hints:        make([]*session, 0, 4*batchSize),
		waiting:      make([]*session, 0, 4*batchSize),
		rivals:       make([]uint16, 0, vl1.MaxEndpoints),
	}
	for _, l := range r.sockets.listeners {
		w.out = append(w.out, outbox{
			sender: l.conns[group%len(l.conns)].NewSender(outboxSize),
			batch:  make([]udp.Message, outboxSize),
		})
	}
	if r.tcp != nil {
		w.out = append(w.out, outbox{sender: r.tcp.NewSender(outboxSize), batch: make([]udp.Message, outboxSize)})
	}
	if r.link != nil {
		w.link = &bundlingSender{LinkSender: r.link(), view: r.view}
	}
	r.counting.Lock()
	defer r.counting.Unlock()
	r.counters = append(r.counters, w.counters)
	return w
}

// read runs the receive loop until the socket is closed.
func (w *worker) read(conn udp.Conn, port int) error {
	from := origin{port: int32(port), tcp: port == len(w.root.sockets.listeners)}
	// Most packets fill only the start of a buffer. The odd size puts these starts into different sets of the cache.
	batch := make([]udp.Message, batchSize)
	buffers := make([]byte, batchSize*recvSize)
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
		if w.now-yielded >= yieldEvery {
			yielded = w.now
			runtime.Gosched()
		}
		if w.root.fenced.Load() {
			w.add(FencedDropped, n)
			w.end()
			continue
		}
		w.handleBatch(batch[:n], from)
		w.end()
	}
}

// handleBatch handles the datagrams that have arrived on the socket of from.
func (w *worker) handleBatch(batch []udp.Message, from origin) {
	w.prefetch(batch)
	for i := range batch {
		m := &batch[i]
		w.inc(Received)
		w.add(ReceivedBytes, m.N)
		from.addr, from.local = m.Addr, m.Local
		w.datagram(m.Buf[:m.N], from)
	}
}

// begin starts a batch. It reads the clock once.
func (w *worker) begin() {
	w.now = w.root.clock()
	w.around = w.root.around.Load()
	w.watches = w.root.watches.Load()
	if w.root.lane != nil {
		w.version = w.root.lane.Version()
	}
	w.loadAccess()
}

// end sends the answers of the batch, decides where its peers should be, and reports them to the log and the handoff manager.
func (w *worker) end() {
	w.flush()
	if w.guard != nil {
		w.dropRefused()
	}
	if len(w.steering) > 0 {
		w.steer()
		w.flush()
	}
	if w.link != nil {
		w.link.Flush()
	}
	if len(w.observations) > 0 {
		w.add(ObservationsOffered, len(w.observations))
		w.root.sink.Offer(w.observations)
		clear(w.observations)
		w.observations = w.observations[:0]
	}
	if len(w.hints)+len(w.waiting) > 0 {
		w.passToManager()
	}
	w.guard, w.guestRate = nil, 0 // do not keep a large peer table alive until the next batch
	w.publish()
}

// flush sends all outboxes. After it, the buffers of the messages may be reused.
func (w *worker) flush() {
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
		w.add(Sent, sent)
		w.add(SentBytes, bytes*sent/o.n) // a socket does not say which datagrams it rejected, so they count with the mean size
		w.add(SendErrors, o.n-sent)
		clear(o.batch[:o.n]) // release the buffers
		o.n = 0
	}
	w.used = 0
}

// post puts a datagram into the outbox of its socket. b must not change until the next flush.
func (w *worker) post(to origin, b []byte) {
	o := &w.out[to.port]
	if o.n == len(o.batch) {
		// The packet that is being sent is in the arena, so the arena must not be reused yet.
		w.flushKeepingArena()
	}
	o.batch[o.n] = udp.Message{Buf: b, N: len(b), Addr: to.addr, Local: to.local}
	o.n++
}

func (w *worker) flushKeepingArena() {
	used := w.used
	w.flush()
	w.used = used
}

// packet starts a packet from this root. Its header is in the arena, with room for the largest payload. The next call overwrites a packet
// that was not sealed.
func (w *worker) packet(dst vl1.Address, verb vl1.Verb) vl1.Packet {
	return w.packetFrom(w.root.self.Address, dst, verb)
}

// packetFrom is the same for a packet from a hosted identity.
func (w *worker) packetFrom(src, dst vl1.Address, verb vl1.Verb) vl1.Packet {
	if len(w.arena)-w.used < 2*packetSpace { // twice: a large packet is copied into its fragments
		w.flush()
	}
	buf := w.arena[w.used : w.used : w.used+packetSpace]
	return vl1.NewPacket(buf, w.random.Uint64(), dst, src, verb)
}

// seal encrypts p for the peer of the session, sends it, and returns the packet ID as sent.
func (w *worker) seal(to origin, s *session, p vl1.Packet) uint64 {
	if !w.manager && s.away(to.addr.Addr(), w.now) {
		w.inc(HandoffMuted)
		return 0
	}
	if w.around.isWithdrawn && !w.manager && !revivesPath(p) {
		p.SetHops(1)
	}
	return w.sealWith(to, &s.key, w.suiteFor(s), p)
}

func (w *worker) sealWith(to origin, key *vl1.Key, suite vl1.Suite, p vl1.Packet) uint64 {
	size := datagramSize(p, to.addr.Addr().Is6())
	if len(p) <= size {
		vl1.Armor(p, key, suite)
		w.used += len(p)
		w.post(to, p)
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
		w.post(to, c)
	})
	return id
}

// suiteFor returns the cipher suite for a peer: AES only if it is enabled and the HELLO of the peer allows it. s may be nil.
func (w *worker) suiteFor(s *session) vl1.Suite {
	if w.root.aes && s != nil && s.protocol() >= 12 {
		return vl1.SuiteAES
	}
	return vl1.SuiteSalsa
}

// answer seals p as the reply to the current packet. It sends nothing if the path is not confirmed and the reply is larger than the
// request.
func (w *worker) answer(to origin, s *session, p vl1.Packet) bool {
	if len(p) > w.budget {
		w.inc(UnconfirmedWithheld)
		return false
	}
	w.budget -= len(p)
	w.seal(to, s, p)
	return true
}

const (
	maxHops   = 3 // relays of one packet, by all roots together
	unlimited = math.MaxInt
)

// datagram handles one received datagram.
func (w *worker) datagram(b []byte, from origin) {
	if len(b) < vl1.MinDatagram {
		w.inc(Junk)
		return
	}
	if vl1.IsFragment(b) {
		f := vl1.Fragment(b)
		if to := f.Dest(); to != w.root.self.Address && !w.root.hosts(to) {
			w.relay(f, fragmentHops, from)
			return
		}
		w.inc(FragmentsReceived)
		w.assemble(b, from)
		return
	}
	p := vl1.Packet(b)
	if len(p) < vl1.HeaderLen {
		w.inc(Junk)
		return
	}
	if p.Source() == w.root.self.Address {
		if p.Dest() == p.Source() {
			w.noteRoot(rootLooped, p.Payload(), from)
		} else {
			w.inc(Junk)
		}
		return
	}
	if to := p.Dest(); to != w.root.self.Address && !w.root.hosts(to) {
		if from.tcp && p.Hops() == 0 {
			w.helloOverTCP(p.Source(), from)
		}
		w.relayHead(p, from)
		return
	}
	if p.Fragmented() {
		w.inc(FragmentsReceived)
		w.assemble(b, from)
		return
	}
	w.budget = len(p)
	w.local(p, from)
}

// assemble keeps a fragment of a packet to this root until all fragments are here. Such fragments are rare (long lists of subscriptions),
// so all workers share one assembler under a lock.
func (w *worker) assemble(b []byte, from origin) {
	r := w.root
	if !r.mayAssemble(from.addr.Addr(), w.now) {
		w.inc(FragmentsDropped)
		w.limitedAt(LimitFragments, from)
		return
	}
	r.assembling.Lock()
	var whole vl1.Packet
	if vl1.IsFragment(b) {
		whole = r.assembler.Fragment(vl1.Fragment(b), from.addr.Addr(), w.now)
	} else {
		whole = r.assembler.Head(vl1.Packet(b), from.addr.Addr(), w.now)
	}
	whole = append(vl1.Packet(nil), whole...)
	r.assembling.Unlock()
	if len(whole) == 0 {
		return
	}
	w.inc(Assembled)
	w.budget = len(b)
	w.local(whole, from)
}

// local handles a whole packet to this root or a hosted identity.
func (w *worker) local(p vl1.Packet, from origin) {
	if u := w.root.upstream.Load(); u == nil || !(*u).Receive(Wire{w}, p, Origin{from}) {
		w.toRoot(p, from)
	}
}

// toRoot handles such a packet from a peer on the root's own planet.
func (w *worker) toRoot(p vl1.Packet, from origin) {
	if p.Dest() != w.root.self.Address {
		if w.mayAsk(p.Source()) {
			w.toHosted(p, from)
		}
		return
	}
	switch p.Suite() {
	case vl1.SuitePoly1305:
		if p.Extended() {
			w.inc(ExtendedHello)
			w.offload(p, from)
			return
		}
		if p.Verb() != vl1.VerbHello {
			w.inc(SuiteRefused)
			return
		}
		w.hello(p, from)
		return
	case vl1.SuiteSalsa, vl1.SuiteAES:
	default:
		w.inc(SuiteRefused)
		return
	}
	s := w.root.sessions.get(p.Source())
	prepared := s == nil
	if prepared {
		if parked := w.root.parked.get(p.Source()); parked != nil {
			w.parkedPacket(parked, p, from)
			return
		}
		if s = w.root.preparedFor(p.Source()); s == nil {
			w.offload(p, from)
			return
		}
	}
	w.open(s, prepared, p, from)
}

// authentic handles a packet with a valid MAC.
func (w *worker) authentic(s *session, p vl1.Packet, from origin) {
	id := p.ID()
	if p.Compressed() {
		var err error
		if p, err = vl1.Decompress(p, w.plain); err != nil {
			w.inc(BadPacket)
			return
		}
	}
	if s.marks.has(markProbed) && w.probePacket(s, p, from) {
		return
	}
	if sb := s.standby.Load(); sb != nil && w.standbyPacket(s, sb, p, from) {
		return
	}
	var at *path
	if p.Hops() == 0 {
		if at = w.heard(s, from, id); at == nil {
			return
		}
		if s.away(from.addr.Addr(), w.now) && !w.comesBack(s, at, p.Verb()) {
			w.muted(s, at, p)
			return
		}
	} else {
		s.heard.Store(w.now)
	}
	if w.refuses(s.id.Address) {
		w.refusedVerb(s, at, p, from)
		return
	}
	w.verb(s, at, p, from)
	if at == nil {
		return
	}
	if !at.confirmed.Load() {
		w.followNewPath(s, at, p.Verb())
	} else if s.showsKeptPath(p.Verb()) {
		w.keeps(s, at)
	}
}

// followNewPath follows a packet on a path that is not confirmed.
func (w *worker) followNewPath(s *session, at *path, verb vl1.Verb) {
	isRoot := w.isRoot(s.id)
	// Another root may send from more addresses than a session has paths. Then its answer finds its path replaced, and a challenge of
	// that answer would begin an exchange without end.
	if isRoot && verb == vl1.VerbOK {
		return
	}
	if s.showsKeptPath(verb) {
		w.followSocket(s, at)
	}
	w.root.noteChange(s)
	w.challenge(s, at)
	if !isRoot && !s.isProbe() { // these come every few seconds, and would keep the handoff manager awake
		w.await(s) // another member may have sent the peer here: clients before 1.2.6 arrive with an ECHO
	}
}

// heard records a direct packet. It lifts the limit on replies if the path is confirmed.
func (w *worker) heard(s *session, from origin, id uint64) *path {
	route := s.best.Load()
	at, evicted := s.heardFrom(from, id, w.now)
	w.rerouted(s, route)
	if evicted {
		w.inc(PathsEvicted)
	}
	if at == nil {
		w.inc(Replayed)
		return nil
	}
	if at.confirmed.Load() || w.isRootAt(s.id, from.addr) { // two roots would wait for each other's proof
		w.budget = unlimited
	}
	return at
}

// verb handles an authentic packet by its verb. at is its path, nil if another root relayed it.
func (w *worker) verb(s *session, at *path, p vl1.Packet, from origin) {
	if w.takenByWatcher(s.id.Address, p) {
		return
	}
	switch p.Verb() {
	case vl1.VerbHello:
		w.authenticHello(s, at, p, from)
	case vl1.VerbOK:
		w.ok(s, at, p, from)
	case vl1.VerbWhois:
		w.whois(s, at, p, from)
	case vl1.VerbEcho:
		w.echo(s, at, p, from)
	case vl1.VerbMulticastLike:
		w.like(s.id.Address, p)
	case vl1.VerbMulticastGather:
		w.gather(s, p, from)
	case vl1.VerbNetworkConfigRequest:
		w.networkConfig(s, p, from)
	case vl1.VerbUserMessage:
		w.question(s, at, p, from)
	case vl1.VerbNop:
	case vl1.VerbPushDirectPaths:
		w.noteAddresses(s.id.Address, p)
		w.inc(Ignored) // the root uses only paths that the peer has sent on
	case vl1.VerbNetworkCredentials:
		w.presented(s.id.Address, p)
		w.toServices(s, at, p, from)
	case vl1.VerbFrame, vl1.VerbExtFrame, vl1.VerbMulticastFrame, vl1.VerbError:
		w.toServices(s, at, p, from)
	default:
		w.inc(Ignored)
	}
}

// challenge sends the ECHO that confirms a path, at most every two seconds.
func (w *worker) challenge(s *session, at *path) {
	w.saveBudget(at)
	last := at.echoed.Load()
	if w.now-last < challengeEvery {
		return
	}
	p := w.challengePacket(s)
	if !w.afford(at, p) || !at.echoed.CompareAndSwap(last, w.now) {
		return
	}
	w.inc(Challenges)
	at.echoID.Store(w.seal(at.origin, s, p))
}

// ok handles the answer to a packet of this root. It proves that the peer receives on this path.
func (w *worker) ok(s *session, at *path, p vl1.Packet, from origin) {
	inRe, id, body, err := vl1.DecodeOK(p)
	if err != nil {
		w.inc(BadPacket)
		return
	}
	if inRe == vl1.VerbEcho && len(body) > 0 && w.isRoot(s.id) {
		w.noteRoot(rootAnswered, body, from)
		return
	}
	if len(body) == confirmationLen {
		w.noteConfirmation(s.id.Address, p)
	}
	if inRe != vl1.VerbEcho && inRe != vl1.VerbWhois && inRe != vl1.VerbHello || at == nil {
		w.inc(Ignored)
		return
	}
	news := inRe == vl1.VerbHello && w.helloAnswered(s, body)
	route, before := s.best.Load(), s.bestFor(from.addr.Addr()).Load()
	rtt, fresh := s.confirm(from, id, w.now)
	w.rerouted(s, route)
	if rtt != 0 && !from.tcp {
		w.measured(s, at, rtt)
	}
	if fresh {
		if w.isRootAt(s.id, from.addr) { // relays go there, not to sockets that the other root uses for a moment
			s.main[family(from.addr.Addr())].Store(at)
		}
		w.inc(PathsConfirmed)
		w.root.noteChange(s)
		w.noticeRoam(s, at, before)
		w.noticeConnection(s, at, before)
		w.budget = unlimited
		w.steerLater(s, at, true)
		w.lateWorlds(s, at)
		w.await(s)
		return
	}
	if rtt != 0 {
		w.proved(s, at)
	}
	if news && at.confirmed.Load() {
		w.steerLater(s, at, true)
	}
}
