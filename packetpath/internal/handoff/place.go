package handoff

import (
	"cmp"
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/timing"
)

// toSteer is a peer that sent something in this batch.
type toSteer struct {
	s    *session.Session
	at   *session.Path // nil: another root relayed the packet
	news bool          // the peer reported something that may not be in the log
}

// SteerLater queues a peer for [Worker.steer], which runs after all packets of the batch are answered.
func (w *Worker) SteerLater(s *session.Session, at *session.Path, news bool) {
	w.steering = append(w.steering, toSteer{s, at, news})
}

// steer decides which members should serve the peers of the batch.
func (w *Worker) steer() {
	for i := range w.steering {
		p := &w.steering[i]
		switch {
		case p.at == nil || p.at.Confirmed.Load():
			w.Place(p.s, p.at, p.news || p.s.Observed.Ms() == 0)
		case p.s.Observed.Ms() == 0:
			w.Observe(p.s, p.at) // only the identity, because the path is not confirmed
		}
		w.Consider(p.s)
	}
	clear(w.steering)
	w.steering = w.steering[:0]
}

const (
	claimEvery = 30_000 // ms between two claims of one peer
	keptEvery  = 10_000 // ms between two checks of which member has a client that keeps a path here
	maxDoubts  = 2      // ECHOs that a peer may leave unanswered while another member claims it
)

// Place decides to which member a peer should be attached in the log. The peer sent a packet on a confirmed path, or through another root
// (at is nil). If due is set, the log needs an update even if the peer has not moved.
//
// A member takes a peer only after the peer answered an ECHO that was sent within the last two seconds. A packet from the peer does not
// prove that the peer receives anything, and a path that was confirmed minutes ago may be dead. So an arriving peer gets ECHOs until it
// answers one. The first leaves with the answer to its packet; the [Manager] sends the others.
func (w *Worker) Place(s *session.Session, at *session.Path, due bool) {
	if w.Link == nil || at == nil {
		if due {
			w.Observe(s, at)
		}
		return
	}
	state := w.View.State()
	var words table.Words
	if !w.View.PeerHot(s.ID.Address, &words) {
		w.Observe(s, at)
		return
	}
	member, attached := state.AttachedIn(&words, at.IsIPv6())
	switch {
	case !attached:
		switch last, _ := words.Attached(at.IsIPv6()); {
		case last == w.Member:
			w.recallMain(s, at, words.Endpoint(at.IsIPv6()))
		case last != 0 && s.Settled():
			s.Recovery.NoteFormer(last)
		}
		w.take(s, at)
	case member == w.Member:
		if due {
			w.Observe(s, at)
		}
	default:
		switch w.Arrives(s, state, at) {
		case arrived:
			w.Observe(s, at)
		case NotSent:
			if s.Settled() {
				w.takeFrom(member, s, at)
				return
			}
			w.claim(s, at, member)
			w.Await(s) // another member may have sent it here, and this view does not show it yet
		}
	}
}

// recallMain finds the main path of a client that an earlier process of this member has served. A client that relays through another root
// sends no request that would show it. Its next HELLO would then make the path of any socket the one for keep-alives and handoffs.
func (w *Worker) recallMain(s *session.Session, at *session.Path, logged netip.AddrPort) {
	if s.Main[session.Family(at.Addr.Addr())].Load() == nil && s.SetMain(cmp.Or(s.LatestFrom(logged), at)) {
		w.Revoke(s.ID.Address)
	}
}

// PlaceAll reports a peer to the log with its live path of each family.
func (w *Worker) PlaceAll(s *session.Session) {
	for _, at := range [2]*session.Path{session.Live(&s.V4, w.Now), session.Live(&s.V6, w.Now)} {
		if at != nil {
			w.Place(s, at, true)
		}
	}
}

// claim asks the member that has a peer to release it. It says whether the client keeps this path, whichever packet has caused the claim:
// the random HELLOs of an old client may use up all claims.
func (w *Worker) claim(s *session.Session, at *session.Path, member table.MemberID) {
	if s.Claimed.Since(w.Now) <= claimEvery {
		return
	}
	s.Claimed.Set(w.Now)
	kind := core.KindClaim
	if at.Kept.Since(w.Now) <= session.KeptShorter {
		kind = core.KindKept
	}
	w.NotifyAbout(member, kind, s.FamilyOf(at))
}

// Keeps handles a packet that shows which path a client prefers. Old clients send HELLO to all members at random, but ECHO only on
// paths that they keep, and other requests and relayed packets on the best of these. So the log can follow a client that moved by itself.
func (w *Worker) Keeps(s *session.Session, at *session.Path) {
	// The ECHO of [Worker.cannotReceive] often comes right after that of the claiming member, and an old client answers only one a second.
	if at.Doubts.Load() > 0 && s.Protocol() < session.EchoUngated {
		w.RepeatChallenge(s, at)
	}
	if s.Main[session.Family(at.Addr.Addr())].Load() != at {
		w.FollowSocket(s, at)
	}
	since := at.Kept.Since(w.Now)
	at.Kept.Set(w.Now)
	if w.Link == nil || since < keptEvery {
		return
	}
	state := w.View.State()
	var words table.Words
	if !w.View.PeerHot(s.ID.Address, &words) {
		return
	}
	if member, ok := state.AttachedIn(&words, at.IsIPv6()); ok && member != w.Member && w.Arrives(s, state, at) == NotSent {
		if s.Settled() {
			w.takeFrom(member, s, at)
		} else {
			w.claim(s, at, member)
		}
	}
}

// FollowSocket makes the path of a request the main one. A HELLO confirms the paths of all sockets of a client, but the client uses one,
// and a redirect on another may have too low a priority to replace it.
//
// A client that has restarted may send its first request from a new port before it has answered there. Relays go there once it has.
func (w *Worker) FollowSocket(s *session.Session, at *session.Path) {
	present := s.BestFor(at.Addr.Addr()).Load()
	if present == nil || present.Addr.Addr() != at.Addr.Addr() || present.TCP || at.TCP || !s.Settled() {
		return // a roam or a connection decides between such paths
	}
	if s.SetMain(at) {
		w.Revoke(s.ID.Address)
	}
}

// pathOf returns the session and the path that a message of another member is about. The path is nil if the peer was silent on it.
func (w *Worker) pathOf(f session.PeerFamily) (*session.Session, *session.Path) {
	s := w.Sessions.Get(f.Peer)
	if s == nil {
		return nil, nil
	}
	// Relays may use the path of another socket of the client, which can be silent for [session.PathStale] and a keep-alive.
	at := s.Freshest(f.V6, w.Now)
	if at == nil || w.Now-at.Heard.Load() > session.StillHeard {
		return s, nil
	}
	return s, at
}

// ClaimedByMember handles a claim. It releases the peer if this member no longer hears it, or sent it to the claiming member. kept means
// that the client keeps a path to the claiming member. In that case it is enough that the client keeps no path here. A peer that was sent
// to a third member is not released.
func (w *Worker) ClaimedByMember(from table.MemberID, f session.PeerFamily, kept bool) {
	s, at := w.pathOf(f)
	if at != nil && !w.SentTo(from, f) && !(kept && w.Now-s.KeptAt(f.V6) > s.KeptFor()) && !w.cannotReceive(s, at) {
		return
	}
	if s != nil {
		if to := s.Leaving[session.Index(f.V6)].To.Load(); to != 0 && to != uint32(from) {
			return
		}
	}
	w.NotifyAbout(from, core.KindRelease, f)
}

// cannotReceive reports whether a peer sends to this member but does not receive from it. A client may do that for minutes while another member
// serves it. The sign is that the other member claims the peer repeatedly, and the peer answers no ECHO from here.
func (w *Worker) cannotReceive(s *session.Session, at *session.Path) bool {
	if at.Doubts.Load() >= maxDoubts {
		return true
	}
	if w.Now-at.Proved.Load() > session.StillHeard {
		at.Doubts.Add(1)
		w.RepeatChallenge(s, at)
	}
	return false
}

// ReleasedByMember handles the answer to a claim: this member may take the peer.
func (w *Worker) ReleasedByMember(f session.PeerFamily) {
	s, at := w.pathOf(f)
	if s != nil {
		s.Leaving[session.Index(f.V6)].Until.Store(0) // no other member has it
	}
	if at != nil {
		w.take(s, at)
	}
}

// take attaches a peer to this member as soon as it has proved that it receives.
func (w *Worker) take(s *session.Session, at *session.Path) {
	if w.prove(s, at) {
		w.Observe(s, at)
	}
}

// takeFrom takes a client that has come here by itself. It has paths to both members, and may turn to the other one at any moment.
// The former member learns whether the client may have restarted, and decides that.
func (w *Worker) takeFrom(member table.MemberID, s *session.Session, at *session.Path) {
	kind := core.KindPartnersWanted
	if w.cameWithHello(s, at) {
		s.Recovery.RenewHello(at.Answered.Load()) // or its next regular one would pass for a restart
	} else if w.View.State().Feature() >= core.LatestKindsLevel {
		kind = core.KindTurned
	}
	if s.Claimed.Since(w.Now) > session.StampPrecision {
		w.NotifyAbout(member, kind, s.FamilyOf(at))
	}
	s.Recovery.NoteFormer(member)
	s.Claimed.Set(w.Now)
	w.take(s, at)
}

// cameWithHello reports whether a client has come here as it does after a start.
//
// A client with paths to two members sends its regular HELLO to both. The other member takes it for that, and its next keepalive brings it
// back. This member has then judged the HELLO already, and the other one must not count it as a second one.
func (w *Worker) cameWithHello(s *session.Session, at *session.Path) bool {
	helloMs := at.Answered.Load()
	isJudged := w.Now-helloMs > timing.CallTakes && s.Recovery.HasHelloAt(helloMs)
	return w.Now-helloMs < timing.KeepaliveOverdue && !isJudged
}

// prove reports whether the peer has just proved that it receives on a path. If not, prove sends an ECHO, and the answer makes this member
// take the peer.
func (w *Worker) prove(s *session.Session, at *session.Path) bool {
	awaited := &s.Awaited[session.Family(at.Addr.Addr())]
	if at.Confirmed.Load() && w.Now-at.Proved.Load() <= session.ProvedFor {
		awaited.Store(0)
		return true
	}
	if awaited.Load() < w.Now {
		awaited.Store(w.Now + session.ProveFor)
		w.Await(s)
	}
	w.RepeatChallenge(s, at)
	return false
}

// Proved handles the answer of a peer that this member waits for.
func (w *Worker) Proved(s *session.Session, at *session.Path) {
	if w.Now > s.Awaited[session.Family(at.Addr.Addr())].Load() || w.Now-at.Proved.Load() > session.ProvedFor {
		return
	}
	if w.Arrives(s, w.View.State(), at) != awaited {
		w.take(s, at)
	}
}

// arrival is whether a peer is on its way to this member.
type arrival uint8

const (
	NotSent arrival = iota // the log has no handoff to this member
	awaited                // the log has a handoff to this member, but the peer has not proved that it receives
	arrived
)

// Arrives returns the state of a handoff of this peer to this member, in the family of a path. When the peer has arrived, it notifies the
// member that sent the peer.
func (w *Worker) Arrives(s *session.Session, state *fsm.State, at *session.Path) arrival {
	var rec table.Record
	v6 := at.IsIPv6()
	if !state.PeerKeyless(s.ID.Address, &rec) {
		return NotSent
	}
	h := &rec.Handoff
	if h.Target != w.Member || h.V6 != v6 {
		return NotSent
	}
	logged := placement.EndpointOf(&rec, v6)
	w.FindMain(s, logged)
	if logged.Addr() == at.Addr.Addr() {
		at.GrantChallenge()
	}
	if !w.prove(s, at) {
		return awaited
	}
	w.NotifyAbout(h.From, core.KindArrived, s.FamilyOf(at))
	if other, ok := state.Attached(&rec, !v6); ok && other != w.Member && other != h.From {
		w.NotifyAbout(other, core.KindFollow, s.FamilyOf(at))
	}
	return arrived
}

// Await makes the handoff manager poll a peer for a while. The peer may be arriving, and this view may not show that yet.
func (w *Worker) Await(s *session.Session) {
	if w.arrivals == nil {
		return
	}
	s.Spoke.Store(w.Now)
	if s.Marks.SetNew(session.MarkWaits) {
		w.waiting = append(w.waiting, s)
	}
}
