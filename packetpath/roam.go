package packetpath

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/vl1"
)

// A peer roams when its router gets a new address, or when it joins another LAN. Neither the peer nor its partners notice that. They use
// their dead direct paths for four minutes. The root does notice, because a client sends it something every five seconds.
//
//	peer                           member                          partner
//	  ├── any packet, new address ──►│
//	  │◄───────────────────── ECHO ──┤ not larger than that packet
//	  ├── OK ───────────────────────►│ confirmed: relays go there
//	  │◄──────────────────── reset ──┼── reset ─────────────────────►│ both relay through the root (reset.go)
//	  │◄─────────────── RENDEZVOUS ──┼── RENDEZVOUS ────────────────►│ both find a direct path (partners.go)
//
// The member also has the standby open the new NAT, and removes the old paths unless they still answer.
//
// A new port of the same address is usually another socket of the client. It counts as roaming only if the old path has stopped answering, as
// after a restart of the router.
//
// Workers only report a new path. The maintenance loop does the rest.
const (
	roamQueue    = 4096    // events of each kind that wait for the maintenance loop
	maxRoams     = 16_384  // peers that roam at a time
	roundEvery   = 1_100   // ms between two rounds of a roam; old clients answer one ECHO a second
	probeFaster  = 300     // the same while a new port waits for the old path, if the client answers every ECHO
	probeRounds  = 2       // rounds in which the old path gets an ECHO
	maxRounds    = 15      // enough for the failover of a partner's member
	sameMoment   = 100     // ms within which the packets arrive that a client sends from all its sockets
	directExpiry = 243_000 // ms of silence after which clients stop using a direct path
)

// roam is the change of one peer to a new endpoint.
type roam struct {
	s          *session
	at         *path // the new path
	before     *path // the path that relays used; nil: the peer was not at this member
	mainBefore *path
	certain    bool // the address is new, or the old path did not answer

	beganMs, dueMs int64
	round          int
	announcedIn    int // round in which the peer and its partners were notified; -1: not yet
}

// roamBook holds the roams in progress. The maintenance loop owns it.
type roamBook struct {
	roams  map[roamKey]*roam
	resets *resetter
}

// roamKey allows two roams of a peer at a time, because a router may change the ports again just after it got its address.
type roamKey struct {
	peerFamily
	newIP bool
}

// noticeRoam checks a path that was just confirmed. before is the path of the same family that relays used until now, or nil.
func (w *worker) noticeRoam(s *session, at, before *path) {
	if at.tcp || s.isProbe() || w.isRoot(s.id) {
		return
	}
	r := roam{s: s, at: at, before: before, mainBefore: s.main[family(at.addr.Addr())].Load()}
	switch {
	case before == nil:
		if r.certain = w.loggedAtOtherIP(s, at); !r.certain {
			return
		}
	case before.tcp || before.addr == at.addr || w.now-before.heard.Load() > directExpiry:
		return
	case !s.hasOtherPathFromIP(at):
		r.certain = true
		w.switchTo(s, at)
	case w.now-before.heard.Load() > stillHeard:
		return // the old path was not in use
	case before.heard.Load() >= at.proved.Load()-sameMoment && !s.roamedWithin(stillHeard, w.now):
		return // the client uses both
	}
	select {
	case w.root.roams <- r:
	default:
		w.skipRoam(&r)
	}
}

// skipRoam deals with a roam for which there is no room. The resets end the outage, and relayed packets cause the introductions.
func (w *worker) skipRoam(r *roam) {
	w.inc(RoamsDropped)
	if r.certain {
		w.root.reportSign(reset.Roamed, r.s, r.at)
		w.reportToPartners(reset.PeerRoamed, r.s)
	}
}

// loggedAtOtherIP reports whether the log has the peer at another IP address, so recently that its partners may still send there.
func (w *worker) loggedAtOtherIP(s *session, at *path) bool {
	var words table.Words
	if !w.root.view.PeerHot(s.id.Address, &words) {
		return false
	}
	logged := words.Endpoint(!at.addr.Addr().Is4())
	state := w.root.view.State()
	ageMs := (int64(state.Seconds()) - int64(words.LastSeen())) * 1000
	return logged.IsValid() && logged.Addr() != at.addr.Addr() && ageMs < state.Settings.KeepAlive.Milliseconds()+directExpiry
}

// hasOtherPathFromIP reports whether another confirmed path has the IP address of at.
func (s *session) hasOtherPathFromIP(at *path) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.paths, func(p *path) bool { return p != at && p.addr.Addr() == at.addr.Addr() && p.confirmed.Load() })
}

// switchTo makes relays, introductions and redirects use a path.
func (w *worker) switchTo(s *session, at *path) {
	s.mu.Lock()
	route := s.best.Swap(at)
	s.bestFor(at.addr.Addr()).Store(at)
	s.main[family(at.addr.Addr())].Store(at)
	s.mu.Unlock()
	w.rerouted(s, route)
}

// beginRoam runs the first round of a roam.
func (w *worker) beginRoam(b *roamBook, r roam) {
	key := roamKey{r.s.familyOf(r.at), r.certain}
	running := b.roams[key]
	if running != nil && !running.certain {
		return // another socket of the peer
	}
	if running == nil && len(b.roams) >= maxRoams {
		w.skipRoam(&r)
		return
	}
	r.beganMs, r.announcedIn = w.now, -1
	b.roams[key] = &r
	w.roamRound(b, &r)
}

// advanceRoams runs the steps of roams that are due.
func (w *worker) advanceRoams(b *roamBook) {
	for key, r := range b.roams {
		if w.now >= r.dueMs && w.roamRound(b, r) {
			delete(b.roams, key)
		}
	}
}

// roamRound runs one round, and reports whether the roam is over.
func (w *worker) roamRound(b *roamBook, r *roam) (over bool) {
	s, round := r.s, r.round
	r.round, r.dueMs = round+1, w.now+roundEvery
	if w.root.fenced.Load() || s.leaves(r.at, w.now) {
		return true
	}
	if r.before != nil {
		w.checkOldPath(r, round)
	}
	if !r.certain {
		if s.protocol() >= echoUngated {
			r.dueMs = w.now + max(probeFaster, 2*int64(r.at.rtt.Load()))
		}
		return r.before == nil
	}
	at := s.bestFor(r.at.addr.Addr()).Load() // a later roam may have replaced r.at
	if at == nil {
		return true
	}
	if r.announcedIn < 0 {
		r.announcedIn = round
		w.inc(Roams)
		w.root.reportSign(reset.Roamed, s, at)
		b.resets.drain() // before the introductions, or it would suspend the new direct paths
		w.root.reportToUsers(s, true, w.now)
		s.partnersOrNew().roamed(w.now)
	}
	since := round - r.announcedIn
	if since == 0 || since == probeRounds { // again when the log has the new position, which may choose another standby
		w.notifyStandby(s, at, kindStandbyAgain)
	}
	pending := w.reintroducePending(s, at)
	return since >= probeRounds && !pending || since >= maxRounds
}

// checkOldPath finds out whether the old path still works, and sets r.before to nil when that is known.
func (w *worker) checkOldPath(r *roam, round int) {
	s, old := r.s, r.before
	switch {
	case old.heard.Load() > r.beganMs: // the peer has both, and prefers the path that it preferred before
		s.main[family(old.addr.Addr())].CompareAndSwap(r.at, r.mainBefore)
		r.before = nil
	case round < probeRounds:
		w.echoAsRelayed(s, old)
	default:
		route := s.best.Load()
		w.add(PathsEvicted, s.dropSilent(old.addr.Addr(), r.beganMs, r.at))
		w.rerouted(s, route)
		if at := s.freshest(!old.addr.Addr().Is4(), w.now); at != nil && !r.certain {
			w.switchTo(s, at)
			w.place(s, at, true)
		}
		r.before, r.certain = nil, true
	}
}

// dropSilent removes the paths from an IP address that were silent since a time, except one, and returns their number. If the peer returns
// to that address, it roams again.
func (s *session) dropSilent(ip netip.Addr, sinceMs int64, except *path) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	had := len(s.paths)
	s.paths = slices.DeleteFunc(s.paths, func(p *path) bool { return p != except && p.addr.Addr() == ip && p.heard.Load() < sinceMs })
	if main := &s.main[family(ip)]; !slices.Contains(s.paths, main.Load()) {
		main.Store(nil)
	}
	if !slices.Contains(s.paths, s.bestFor(ip).Load()) {
		s.choose()
	}
	return had - len(s.paths)
}

const (
	senderIdle     = 2_000 // ms without a relay after which an endpoint counts as new
	askSenderEvery = 200   // ms between two requests to endpoints of one peer
)

// checkSender finds a peer that roams by its relayed packets, which may come seconds before its next packet to the root. They prove
// nothing, because the root cannot check their MAC. So the endpoint only gets a request that is not larger, and the answer adds the path.
// The request is a WHOIS: after an ECHO, the client would drop the ECHO that confirms the path.
func (w *worker) checkSender(p vl1.Packet, from origin) {
	r := w.root
	relayed := r.sources.bucket(from.addr)
	if w.now-relayed.fullAt.Load()/1e6 < senderIdle || from.tcp {
		return
	}
	relayed.touch(w.now)
	s := r.sessions.get(p.Source())
	if s == nil {
		return
	}
	at := s.bestFor(from.addr.Addr()).Load()
	if at == nil || at.addr == from.addr || !r.pairs.Due(s.id.Address, s.id.Address, w.now, askSenderEvery) {
		return
	}
	if known := s.find(from); known != nil && known.confirmed.Load() {
		return
	}
	w.budget = len(p)
	if w.answer(from, s, vl1.AppendWhois(w.packet(s.id.Address, vl1.VerbWhois), r.self.Address)) {
		w.inc(Challenges)
	}
}
