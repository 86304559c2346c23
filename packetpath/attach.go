package packetpath

import (
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// ProtocolVersion is the protocol version that this root announces. It must be the same on all members and builds, because clients choose
// their cipher by it. With version 11, all clients use Salsa20/12-Poly1305, and send ECHO as a keep-alive.
const ProtocolVersion = 11

// probeProtocol is the first protocol version whose clients always name their planet in a HELLO. A HELLO of this version or later without a
// planet comes from a probe of another member or a monitor. This root answers it, and does not record its sender.
const probeProtocol = 9

const (
	helloPathEvery = 1_000 // ms between two answers to one endpoint
	observeEvery   = 600_000
)

// hello handles a HELLO in suite 0, the only packet that an unknown peer can send.
func (w *worker) hello(p vl1.Packet, from origin) {
	protocol, id, err := vl1.PeekHello(p)
	if err != nil || id.Address != p.Source() {
		w.inc(Junk)
		return
	}
	if protocol < vl1.MinProtocol {
		w.inc(HelloOld)
		return
	}
	s := w.root.sessions.get(id.Address)
	prepared := s == nil
	if prepared {
		s = w.root.preparedFor(id.Address)
	}
	if s == nil || s.id.Key != id.Key {
		w.offload(p, from)
		return
	}
	w.open(s, prepared, p, from)
}

// open verifies and decrypts a packet with the key of a session. prepared is true if the session comes from [Root.Reconnect].
func (w *worker) open(s *session, prepared bool, p vl1.Packet, from origin) {
	if vl1.Dearmor(p, &s.key) != nil {
		w.inc(BadMAC)
		return
	}
	if prepared {
		if s = w.activate(s, from); s == nil {
			return
		}
	}
	w.authentic(s, p, from)
}

// authenticHello answers a HELLO with a valid MAC, and records what it contains.
func (w *worker) authenticHello(s *session, at *path, p vl1.Packet, from origin) {
	w.inc(HelloReceived)
	var h vl1.Hello
	if err := vl1.DecodeHello(p, &s.key, &h); err != nil || h.Identity != s.id {
		w.inc(BadPacket)
		return
	}
	if at != nil {
		w.noteHello(s, at)
	}
	refusal, refused := w.refusesHello(s, at)
	if refused && (at == nil || w.root.arrivals == nil || w.arrives(s, w.root.view.State(), at) == notSent) {
		w.inc(refusal)
		w.await(s) // another member may have sent the peer here, and this view does not show it yet
		return
	}
	version := packVersion(h.Protocol, h.Major, h.Minor, h.Revision)
	changed := s.version.Swap(version) != version
	state := w.root.view.State()
	if h.HasPlanet && state.Planet != nil && h.PlanetID == state.Planet.World.ID {
		changed = s.planet.Swap(h.PlanetTimestamp) != h.PlanetTimestamp || changed
	}
	if at != nil && h.SentTo.IsValid() {
		at.sentTo.Store(uint32(h.SentTo.Port()))
	}
	probe := !h.HasPlanet && h.Protocol >= probeProtocol
	s.marks.set(markIsProbe, probe)
	s.request.Store(p.ID())

	ok := w.okHello(h.Protocol, h.Clock, from.addr)
	if !probe {
		ok.Clock = w.clockForLatency(h.Clock)
	}
	var report vl1.RootReport
	if probe && at != nil && at.confirmed.Load() {
		report = w.report(state)
		ok.Report = &report
	}
	if at != nil && s.worlds.since(w.now) >= w.root.limits.PlanetInterval.Milliseconds() {
		if at.confirmed.Load() {
			ok.Worlds = w.worldsFor(s, &h, state)
		} else if worlds := w.worldsFor(s, &h, state); worlds != nil {
			s.mu.Lock()
			at.hello = &pendingHello{id: p.ID(), at: w.now, worlds: worlds}
			s.mu.Unlock()
		}
	}
	if w.answer(from, s, vl1.AppendOKHello(w.packet(s.id.Address, vl1.VerbOK), p.ID(), &ok)) {
		w.inc(HelloAnswered)
	}
	if at != nil && !probe {
		w.steerByLatency(s, at, p.ID(), ok)
	}
	if ok.Worlds != nil && w.planetUnconfirmed(s) {
		w.askPlanet(s, at)
	}
	w.steerLater(s, at, changed || s.observed.since(w.now) > observeEvery)
}

// clockForLatency returns the timestamp for the answer to a HELLO. The client subtracts it from its clock, and chooses its root by the
// result for the next quarter of an hour. So the wait for the validation of its identity must not count.
func (w *worker) clockForLatency(sent uint64) uint64 {
	if w.queued {
		sent += uint64(max(0, w.root.clock()-w.arrivedMs-clockRounding))
	}
	if w.around.isWithdrawn {
		sent -= withdrawnDelay
	}
	return sent
}

// toSteer is a peer that sent something in this batch.
type toSteer struct {
	s    *session
	at   *path // nil: another root relayed the packet
	news bool  // the peer reported something that may not be in the log
}

// steerLater queues a peer for [worker.steer], which runs after all packets of the batch are answered.
func (w *worker) steerLater(s *session, at *path, news bool) {
	w.steering = append(w.steering, toSteer{s, at, news})
}

// steer decides which members should serve the peers of the batch.
func (w *worker) steer() {
	for i := range w.steering {
		p := &w.steering[i]
		switch {
		case p.at == nil || p.at.confirmed.Load():
			w.place(p.s, p.at, p.news || p.s.observed.ms() == 0)
		case p.s.observed.ms() == 0:
			w.observe(p.s, p.at) // only the identity, because the path is not confirmed
		}
		w.consider(p.s)
	}
	clear(w.steering)
	w.steering = w.steering[:0]
}

// refusesHello applies the limits per endpoint and per client, and returns the counter of the one that applies. A client sends from
// several sockets at once, and each needs its answer. Each socket sends a copy for every path of the client, and these need none.
func (w *worker) refusesHello(s *session, at *path) (why Counter, refused bool) {
	l := &w.root.limits
	if at != nil {
		last := at.answered.Load()
		if w.now-last < helloPathEvery || !at.answered.CompareAndSwap(last, w.now) {
			return HelloRepeated, true
		}
	}
	allowed := s.hellos.Take(w.now, 1, l.HelloRate, l.HelloBurst) || w.limitedPeer(LimitHellos, s.id.Address)
	return HelloLimited, !allowed
}

func (w *worker) okHello(protocol uint8, clock uint64, seen netip.AddrPort) vl1.OKHello {
	if protocol < 5 {
		seen = netip.AddrPortFrom(seen.Addr(), 0) // the oldest clients would use the port as their own
	}
	v := w.root.version
	return vl1.OKHello{
		Clock: clock, Protocol: ProtocolVersion,
		Major: v.Major, Minor: v.Minor, Revision: v.Revision,
		SeenAt: seen,
	}
}

// report describes this member to a probe.
func (w *worker) report(state *fsm.State) vl1.RootReport {
	r := vl1.RootReport{Clock: uint64(time.Now().UnixMilli())} // w.now does not follow corrections of the clock
	if m, ok := state.Member(w.root.member); ok {
		r.Member = m.Name
	}
	if p := state.Planet; p != nil {
		r.PlanetID, r.PlanetTimestamp = p.World.ID, p.World.Timestamp
	}
	return r
}

// observe reports to the proposer where the peer is. The proposer drops what is in the log already.
func (w *worker) observe(s *session, at *path) {
	if s.isProbe() || s.marks.has(markAssumed) || w.isRoot(s.id) {
		return
	}
	s.observed.set(w.now)
	s.readyStandby.Store(0)
	s.checkRecordSoon(w.now)
	s.considerSoon(w.now) // a new address or planet can change the decision
	protocol, major, minor, revision := unpackVersion(s.version.Load())
	o := fsm.Observation{
		Identity: s.id, Protocol: protocol, Major: major, Minor: minor, Revision: revision,
		Planet: s.planet.Load(), Validated: true,
	}
	if at != nil && at.confirmed.Load() {
		o.Endpoint = at.addr
	}
	w.observations = append(w.observations, o)
}

// isRoot reports whether the planet lists an identity as a root. Other roots send HELLO to compare planets. They are not clients.
func (w *worker) isRoot(id vl1.Identity) bool {
	r := w.planetRoot(id.Address)
	return r != nil && r.Identity == id
}

// isRootAt reports whether the planet lists an identity as a root with an endpoint.
func (w *worker) isRootAt(id vl1.Identity, at netip.AddrPort) bool {
	r := w.planetRoot(id.Address)
	return r != nil && r.Identity == id && slices.Contains(r.Endpoints, at)
}

// planetRoot returns the root with an address, nil if the planet has none.
func (w *worker) planetRoot(a vl1.Address) *vl1.Root {
	if p := w.root.view.State().Planet; p != nil {
		for i := range p.World.Roots {
			if r := &p.World.Roots[i]; r.Identity.Address == a {
				return r
			}
		}
	}
	return nil
}

const (
	claimEvery  = 30_000  // ms between two claims of one peer
	keptEvery   = 10_000  // ms between two checks of which member has a client that keeps a path here
	keptShorter = 45_000  // ms: three ECHOs of a client on a path that it keeps
	keptLonger  = 130_000 // ms: two announcements of multicast groups
	maxDoubts   = 2       // ECHOs that a peer may leave unanswered while another member claims it
	stillHeard  = 30_000  // ms of silence after which a member releases a peer; its own peers send something every 14 to 25 s
)

// settled is the first release whose clients use only one member of a root. Clients of protocol 4 do so too. All others send HELLO to
// random members, so a HELLO does not mean that the client has moved. placing is the first release whose clients keep a path to every
// member.
var (
	settled = packVersion(0, 1, 10, 3)
	placing = packVersion(0, 1, 6, 3)
)

// place decides to which member a peer should be attached in the log. The peer sent a packet on a confirmed path, or through another root
// (at is nil). If due is set, the log needs an update even if the peer has not moved.
func (w *worker) place(s *session, at *path, due bool) {
	if w.link == nil || at == nil {
		if due {
			w.observe(s, at)
		}
		return
	}
	state := w.root.view.State()
	var words table.Words
	if !w.root.view.PeerHot(s.id.Address, &words) {
		w.observe(s, at)
		return
	}
	member, attached := state.AttachedIn(&words, !at.addr.Addr().Is4())
	switch {
	case !attached:
		if last, _ := words.Attached(!at.addr.Addr().Is4()); last != 0 && s.settled() {
			s.claimed.set(w.now)
		}
		w.take(s, at)
	case member == w.root.member:
		if due {
			w.observe(s, at)
		}
	default:
		switch w.arrives(s, state, at) {
		case arrived:
			w.observe(s, at)
		case notSent:
			if s.settled() {
				w.takeFrom(member, s, at)
				return
			}
			w.claim(s, at, member)
			w.await(s) // another member may have sent it here, and this view does not show it yet
		}
	}
}

// placeAll reports a peer to the log with its live path of each family.
func (w *worker) placeAll(s *session) {
	for _, at := range [2]*path{live(&s.v4, w.now), live(&s.v6, w.now)} {
		if at != nil {
			w.place(s, at, true)
		}
	}
}

// settled reports whether the client uses only one member of a root.
func (s *session) settled() bool {
	v := s.version.Load()
	return v&0xffffffff >= settled || v != 0 && byte(v>>32) <= introduces
}

// claim asks the member that has a peer to release it. It says whether the client keeps this path, whichever packet has caused the claim:
// the random HELLOs of an old client may use up all claims.
func (w *worker) claim(s *session, at *path, member table.MemberID) {
	if s.claimed.since(w.now) <= claimEvery {
		return
	}
	s.claimed.set(w.now)
	kind := kindClaim
	if at.kept.since(w.now) <= keptShorter {
		kind = kindKept
	}
	w.notifyAbout(member, kind, s.familyOf(at))
}

// keeps handles a packet that shows which path a client prefers. Old clients send HELLO to all members at random, but ECHO only on
// paths that they keep, and other requests and relayed packets on the best of these. So the log can follow a client that moved by itself.
func (w *worker) keeps(s *session, at *path) {
	// The ECHO of [worker.cannotReceive] often comes right after that of the claiming member, and an old client answers only one a second.
	if at.doubts.Load() > 0 && s.protocol() < echoUngated {
		w.repeatChallenge(s, at)
	}
	if s.main[family(at.addr.Addr())].Load() != at {
		w.followSocket(s, at)
	}
	since := at.kept.since(w.now)
	at.kept.set(w.now)
	if w.link == nil || since < keptEvery {
		return
	}
	state := w.root.view.State()
	var words table.Words
	if !w.root.view.PeerHot(s.id.Address, &words) {
		return
	}
	if member, ok := state.AttachedIn(&words, !at.addr.Addr().Is4()); ok && member != w.root.member && w.arrives(s, state, at) == notSent {
		if s.settled() {
			w.takeFrom(member, s, at)
		} else {
			w.claim(s, at, member)
		}
	}
}

// followSocket makes the path of a request the main one. A HELLO confirms the paths of all sockets of a client, but the client uses one,
// and a redirect on another may have too low a priority to replace it.
//
// A client that has restarted may send its first request from a new port before it has answered there. Relays go there once it has.
func (w *worker) followSocket(s *session, at *path) {
	present := s.bestFor(at.addr.Addr()).Load()
	if present == nil || present.addr.Addr() != at.addr.Addr() || present.tcp || at.tcp || !s.settled() {
		return // a roam or a connection decides between such paths
	}
	s.mu.Lock()
	moved := s.setMain(at)
	s.mu.Unlock()
	if moved {
		w.revoke(s.id.Address)
	}
}

// setMain makes a path the main one of its family. If it is confirmed, relays of that family move to it, and the result says whether they
// did. It is called with mu held.
func (s *session) setMain(at *path) (moved bool) {
	s.main[family(at.addr.Addr())].Store(at)
	present := s.bestFor(at.addr.Addr()).Load()
	if present == at || !at.confirmed.Load() {
		return false
	}
	s.bestFor(at.addr.Addr()).Store(at)
	s.best.CompareAndSwap(present, at)
	return true
}

// showsKeptPath reports whether the client sends packets with this verb only on paths that it keeps. Clients that measure all members keep a path
// to each, and send ECHO on all of them.
func (s *session) showsKeptPath(v vl1.Verb) bool {
	switch v {
	case vl1.VerbEcho:
		return !s.placesItself() && !s.settled()
	case vl1.VerbWhois, vl1.VerbMulticastLike, vl1.VerbMulticastGather, vl1.VerbNetworkConfigRequest:
		return true
	}
	return false
}

// placesItself reports whether the client is of a release from 1.6.3 on that knows all members and finds the nearest one.
func (s *session) placesItself() bool {
	v := s.version.Load() & 0xffffffff
	return v >= placing && v < settled
}

// keptFor returns how long, in ms, a path counts as kept after the last packet that showed it.
func (s *session) keptFor() int64 {
	if s.placesItself() {
		return keptLonger
	}
	return keptShorter
}

// keptAt returns when the peer last showed that it keeps a path of a family.
func (s *session) keptAt(v6 bool) (last int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.paths {
		if p.addr.Addr().Is4() != v6 {
			last = max(last, p.kept.ms())
		}
	}
	return last
}

// pathOf returns the session and the path that a message of another member is about. The path is nil if the peer was silent on it.
func (w *worker) pathOf(f peerFamily) (*session, *path) {
	s := w.root.sessions.get(f.peer)
	if s == nil {
		return nil, nil
	}
	// Relays may use the path of another socket of the client, which can be silent for pathStale and a keep-alive.
	at := s.freshest(f.v6, w.now)
	if at == nil || w.now-at.heard.Load() > stillHeard {
		return s, nil
	}
	return s, at
}

// claimedByMember handles a claim. It releases the peer if this member no longer hears it, or sent it to the claiming member. kept means
// that the client keeps a path to the claiming member. In that case it is enough that the client keeps no path here. A peer that was sent
// to a third member is not released.
func (w *worker) claimedByMember(from table.MemberID, f peerFamily, kept bool) {
	s, at := w.pathOf(f)
	if at != nil && !w.sentTo(from, f) && !(kept && w.now-s.keptAt(f.v6) > s.keptFor()) && !w.cannotReceive(s, at) {
		return
	}
	if s != nil {
		if to := s.leaving[index(f.v6)].to.Load(); to != 0 && to != uint32(from) {
			return
		}
	}
	w.notifyAbout(from, kindRelease, f)
}

// cannotReceive reports whether a peer sends to this member but does not receive from it. A client may do that for minutes while another member
// serves it. The sign is that the other member claims the peer repeatedly, and the peer answers no ECHO from here.
func (w *worker) cannotReceive(s *session, at *path) bool {
	if at.doubts.Load() >= maxDoubts {
		return true
	}
	if w.now-at.proved.Load() > stillHeard {
		at.doubts.Add(1)
		w.repeatChallenge(s, at)
	}
	return false
}

func (w *worker) releasedByMember(f peerFamily) {
	s, at := w.pathOf(f)
	if s != nil {
		s.leaving[index(f.v6)].until.Store(0) // no other member has it
	}
	if at != nil {
		w.take(s, at)
	}
}

// A member takes a peer only after the peer answered an ECHO that was sent within the last two seconds. A packet from the peer does not
// prove that the peer receives anything, and a path that was confirmed minutes ago may be dead. So an arriving peer gets ECHOs until it
// answers one ([worker.prove]). The first leaves with the answer to its packet; the handoff manager sends the others.
const (
	provedFor   = 2_000 // ms after an ECHO in which its answer counts as proof
	proveFor    = 3_000 // ms for which an arriving peer gets ECHOs
	proveEvery  = 1_000 // ms between two of these ECHOs
	proveFaster = 400   // the same for clients that answer only one ECHO a second, from all members together

	// echoUngated is the first protocol version whose clients answer every ECHO.
	echoUngated = 12
)

// take attaches a peer to this member as soon as it has proved that it receives.
func (w *worker) take(s *session, at *path) {
	if w.prove(s, at) {
		w.observe(s, at)
	}
}

// takeFrom takes a client that has come here by itself. It has paths to both members, and may turn to the other one at any moment.
func (w *worker) takeFrom(member table.MemberID, s *session, at *path) {
	if s.claimed.since(w.now) > stampPrecision {
		w.notifyAbout(member, kindPartnersWanted, s.familyOf(at))
	}
	s.reach.NoteFormer(member)
	s.claimed.set(w.now)
	w.take(s, at)
}

// prove reports whether the peer has just proved that it receives on a path. If not, prove sends an ECHO, and the answer makes this member
// take the peer.
func (w *worker) prove(s *session, at *path) bool {
	awaited := &s.awaited[family(at.addr.Addr())]
	if at.confirmed.Load() && w.now-at.proved.Load() <= provedFor {
		awaited.Store(0)
		return true
	}
	if awaited.Load() < w.now {
		awaited.Store(w.now + proveFor)
		w.await(s)
	}
	w.repeatChallenge(s, at)
	return false
}

// repeatChallenge sends an ECHO, unless the last one was sent a moment ago. The answer to the last one still counts.
func (w *worker) repeatChallenge(s *session, at *path) {
	every := int64(proveEvery)
	if s.protocol() < echoUngated {
		every = proveFaster
	}
	last := at.echoed.Load()
	if w.now-last < every {
		return
	}
	p := w.challengePacket(s)
	if !w.afford(at, p) || !at.echoed.CompareAndSwap(last, w.now) {
		return
	}
	w.inc(Challenges)
	at.earlier.Store(last)
	at.earlierID.Store(at.echoID.Load())
	at.echoID.Store(w.seal(at.origin, s, p))
}

// proved handles the answer of a peer that this member waits for.
func (w *worker) proved(s *session, at *path) {
	if w.now > s.awaited[family(at.addr.Addr())].Load() || w.now-at.proved.Load() > provedFor {
		return
	}
	if w.arrives(s, w.root.view.State(), at) != awaited {
		w.take(s, at)
	}
}

// arrival is whether a peer is on its way to this member.
type arrival uint8

const (
	notSent arrival = iota
	awaited         // the log has a handoff to this member, but the peer has not proved that it receives
	arrived
)

// arrives returns the state of a handoff of this peer to this member, in the family of a path. When the peer has arrived, it notifies the
// member that sent the peer.
func (w *worker) arrives(s *session, state *fsm.State, at *path) arrival {
	var rec table.Record
	v6 := !at.addr.Addr().Is4()
	if !state.PeerKeyless(s.id.Address, &rec) {
		return notSent
	}
	h := &rec.Handoff
	if h.Target != w.root.member || h.V6 != v6 {
		return notSent
	}
	logged := endpointOf(&rec, v6)
	w.findMain(s, logged)
	if logged.Addr() == at.addr.Addr() {
		at.grantChallenge()
	}
	if !w.prove(s, at) {
		return awaited
	}
	w.notifyAbout(h.From, kindArrived, s.familyOf(at))
	if other, ok := state.Attached(&rec, !v6); ok && other != w.root.member && other != h.From {
		w.notifyAbout(other, kindFollow, s.familyOf(at))
	}
	return arrived
}

// await makes the handoff manager poll a peer for a while. The peer may be arriving, and this view may not show that yet.
func (w *worker) await(s *session) {
	if w.root.arrivals == nil {
		return
	}
	s.spoke.Store(w.now)
	if s.marks.setNew(markWaits) {
		w.waiting = append(w.waiting, s)
	}
}

// firstEcho is the first protocol version whose clients answer ECHO. Its first release, 1.1.0, sends the answer unencrypted.
const firstEcho = 5

var badEcho = packVersion(firstEcho, 1, 1, 0)

// answersEcho reports whether the client answers ECHO, or is of an unknown version.
func (s *session) answersEcho() bool {
	v := s.version.Load()
	return v == 0 || byte(v>>32) >= firstEcho && v != badEcho
}

// challengePacket starts the packet whose answer proves that the peer receives. That is an ECHO, or for the oldest clients a WHOIS for this root.
// The answer contains the packet ID, which no third party has seen.
func (w *worker) challengePacket(s *session) vl1.Packet {
	if s.answersEcho() {
		return w.packet(s.id.Address, vl1.VerbEcho)
	}
	return vl1.AppendWhois(w.packet(s.id.Address, vl1.VerbWhois), w.root.self.Address)
}
