package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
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
	s          *session.Session
	at         *session.Path // the new path
	before     *session.Path // the path that relays used; nil: the peer was not at this member
	mainBefore *session.Path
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
	session.PeerFamily
	newIP bool
}

// noticeRoam checks a path that was just confirmed. before is the path of the same family that relays used until now, or nil.
func (w *worker) noticeRoam(s *session.Session, at, before *session.Path) {
	if at.TCP || s.IsProbe() || w.IsRoot(s.ID) {
		return
	}
	r := roam{s: s, at: at, before: before, mainBefore: s.Main[session.Family(at.Addr.Addr())].Load()}
	switch {
	case before == nil:
		if r.certain = w.loggedAtOtherIP(s, at); !r.certain {
			return
		}
	case before.TCP || before.Addr == at.Addr || w.Now-before.Heard.Load() > directExpiry:
		return
	case !s.HasOtherPathFromIP(at):
		r.certain = true
		w.SwitchTo(s, at)
	case w.Now-before.Heard.Load() > session.StillHeard:
		return // the old path was not in use
	case before.Heard.Load() >= at.Proved.Load()-sameMoment && !s.RoamedWithin(session.StillHeard, w.Now):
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
	w.Inc(RoamsDropped)
	if r.certain {
		w.ReportSign(reset.Roamed, r.s, r.at)
		w.reportToPartners(reset.PeerRoamed, r.s)
	}
}

// loggedAtOtherIP reports whether the log has the peer at another IP address, so recently that its partners may still send there.
func (w *worker) loggedAtOtherIP(s *session.Session, at *session.Path) bool {
	var words table.Words
	if !w.View.PeerHot(s.ID.Address, &words) {
		return false
	}
	logged := words.Endpoint(!at.Addr.Addr().Is4())
	state := w.View.State()
	ageMs := (int64(state.Seconds()) - int64(words.LastSeen())) * 1000
	return logged.IsValid() && logged.Addr() != at.Addr.Addr() && ageMs < state.Settings.KeepAlive.Milliseconds()+directExpiry
}

// beginRoam runs the first round of a roam.
func (w *worker) beginRoam(b *roamBook, r roam) {
	key := roamKey{r.s.FamilyOf(r.at), r.certain}
	running := b.roams[key]
	if running != nil && !running.certain {
		return // another socket of the peer
	}
	if running == nil && len(b.roams) >= maxRoams {
		w.skipRoam(&r)
		return
	}
	r.beganMs, r.announcedIn = w.Now, -1
	b.roams[key] = &r
	w.roamRound(b, &r)
}

// advanceRoams runs the steps of roams that are due.
func (w *worker) advanceRoams(b *roamBook) {
	for key, r := range b.roams {
		if w.Now >= r.dueMs && w.roamRound(b, r) {
			delete(b.roams, key)
		}
	}
}

// roamRound runs one round, and reports whether the roam is over.
func (w *worker) roamRound(b *roamBook, r *roam) (over bool) {
	s, round := r.s, r.round
	r.round, r.dueMs = round+1, w.Now+roundEvery
	if w.Fenced.Load() || s.Leaves(r.at, w.Now) {
		return true
	}
	if r.before != nil {
		w.checkOldPath(r, round)
	}
	if !r.certain {
		if s.Protocol() >= session.EchoUngated {
			r.dueMs = w.Now + max(probeFaster, 2*int64(r.at.RTT.Load()))
		}
		return r.before == nil
	}
	at := s.BestFor(r.at.Addr.Addr()).Load() // a later roam may have replaced r.at
	if at == nil {
		return true
	}
	if r.announcedIn < 0 {
		r.announcedIn = round
		w.Inc(Roams)
		w.ReportSign(reset.Roamed, s, at)
		b.resets.drain() // before the introductions, or it would suspend the new direct paths
		w.root.reportToUsers(s, true, w.Now)
		s.PartnersOrNew().Roamed(w.Now)
	}
	since := round - r.announcedIn
	if since == 0 || since == probeRounds { // again when the log has the new position, which may choose another standby
		w.standbys.Tell(s, at, core.KindStandbyAgain)
	}
	pending := w.reintroducePending(s, at)
	return since >= probeRounds && !pending || since >= maxRounds
}

// checkOldPath finds out whether the old path still works, and sets r.before to nil when that is known.
func (w *worker) checkOldPath(r *roam, round int) {
	s, old := r.s, r.before
	switch {
	case old.Heard.Load() > r.beganMs: // the peer has both, and prefers the path that it preferred before
		s.Main[session.Family(old.Addr.Addr())].CompareAndSwap(r.at, r.mainBefore)
		r.before = nil
	case round < probeRounds:
		w.EchoAsRelayed(s, old)
	default:
		route := s.Best.Load()
		w.Add(PathsEvicted, s.DropSilent(old.Addr.Addr(), r.beganMs, r.at))
		w.Rerouted(s, route)
		if at := s.Freshest(!old.Addr.Addr().Is4(), w.Now); at != nil && !r.certain {
			w.SwitchTo(s, at)
			w.handoffs.Place(s, at, true)
		}
		r.before, r.certain = nil, true
	}
}

const (
	senderIdle     = 2_000 // ms without a relay after which an endpoint counts as new
	askSenderEvery = 200   // ms between two requests to endpoints of one peer
)

// checkSender finds a peer that roams by its relayed packets, which may come seconds before its next packet to the root. They prove
// nothing, because the root cannot check their MAC. So the endpoint only gets a request that is not larger, and the answer adds the path.
// The request is a WHOIS: after an ECHO, the client would drop the ECHO that confirms the path.
func (w *worker) checkSender(p vl1.Packet, from session.Origin) {
	r := w.root
	relayed := r.sources.Bucket(from.Addr)
	if relayed.IdleFor(w.Now) < senderIdle || from.TCP {
		return
	}
	relayed.Touch(w.Now)
	s := w.Sessions.Get(p.Source())
	if s == nil {
		return
	}
	at := s.BestFor(from.Addr.Addr()).Load()
	if at == nil || at.Addr == from.Addr || !w.Pairs.Due(s.ID.Address, s.ID.Address, w.Now, askSenderEvery) {
		return
	}
	if known := s.Find(from); known != nil && known.Confirmed.Load() {
		return
	}
	w.Budget = len(p)
	if w.Answer(from, s, vl1.AppendWhois(w.Packet(s.ID.Address, vl1.VerbWhois), w.Self.Address)) {
		w.Inc(Challenges)
	}
}
