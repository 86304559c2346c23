package packetpath

import (
	"net/netip"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// meet adds the receiver of a relayed packet to the partners of the sender. If the sender has just roamed and the partner was not in the
// list, meet introduces them with a reset, and returns true.
func (w *worker) meet(s *session.Session, partner vl1.Address, from session.Origin) (introduced bool) {
	if !s.AddPartner(partner) || !s.RoamedWithin(session.FindPartnersFor, w.Now) || from.TCP {
		return false
	}
	return w.reintroduce(s, from.Addr, partner)
}

// reintroducePending introduces a peer that has roamed to its pending partners, and reports whether there were any.
func (w *worker) reintroducePending(s *session.Session, at *session.Path) (found bool) {
	l, p := &w.Limits, s.PartnersOrNew()
	for i := range p.Slots {
		slot := p.Slots[i].Load()
		if slot&session.PendingPartner == 0 {
			continue
		}
		found = true
		if !s.Introductions.Take(w.Now, 1, l.IntroductionRate, l.IntroductionBurst) {
			w.Inc(IntroductionsLimited)
			w.LimitedPeer(LimitIntroductions, s.ID.Address)
			break
		}
		w.reintroduce(s, at.Addr, vl1.Address(slot&^session.PendingPartner))
	}
	return found
}

// reintroduce passes the new endpoint of a peer to the member that serves a partner, and reports whether there is one.
func (w *worker) reintroduce(s *session.Session, where netip.AddrPort, partner vl1.Address) bool {
	if w.Refuses(s.ID.Address) || w.Refuses(partner) {
		return false
	}
	w.root.predictor.NoticePair(w.Worker, s, partner)
	var words table.Words
	if w.NewLink != nil && w.View.PeerHot(partner, &words) {
		if member, ok := w.View.State().AttachedIn(&words, !where.Addr().Is4()); ok && member != w.Member {
			w.notifyIntroduce(member, core.IntroduceBack|core.IntroduceRoamed, partner, s.ID.Address, where)
			w.Inc(Introductions)
			return true
		}
	}
	d := w.Sessions.Get(partner)
	if d == nil || session.Live(d.BestFor(where.Addr()), w.Now) == nil {
		return false
	}
	w.Inc(Introductions)
	w.queueRoamedPartner(roamedPartner{of: d, partner: s.ID.Address, where: where, member: w.Member})
	return true
}

// reportToPartners reports a sign to all that may have a direct path to a client. Another root has partners, too, but its many HELLOs do not
// mean that it restarts.
func (w *worker) reportToPartners(why reset.Reason, s *session.Session) {
	if !w.IsClient(s) {
		return
	}
	w.root.reportToUsers(s, why == reset.PeerSilent, w.Now) // a client that restarts keeps its first port
	if p := s.Partners.Load(); p != nil {
		for partner := range p.All {
			w.ReportToMember(why, partner)
		}
	}
}

// allowIntroductions makes the introductions of a peer to its partners due. Its reset may have left a working direct path unused: clients
// limit the ECHOs that they answer, and test such a path again only after 14 s. Partners that are not relayed cause no introduction.
func (w *worker) allowIntroductions(s *session.Session) {
	p := s.Partners.Load()
	if p == nil {
		return
	}
	for partner := range p.All {
		w.Pairs.Forget(s.ID.Address, partner)
	}
	w.Revoke(s.ID.Address) // the express lane introduces nobody
}

// roamedPartner is the new endpoint of a partner of a peer that this member serves.
type roamedPartner struct {
	of      *session.Session
	partner vl1.Address
	where   netip.AddrPort
	member  table.MemberID // that serves the partner
}

func (w *worker) queueRoamedPartner(e roamedPartner) {
	select {
	case w.root.roamedPartners <- e:
	default:
		w.Inc(RoamsDropped)
		w.ReportSign(reset.PeerRoamed, e.of, nil)
	}
}

// partnerRoamed resets a peer, and introduces it to its partner. The reset comes first, or it would suspend the new direct path.
func (w *worker) partnerRoamed(resets *resetter, e roamedPartner) {
	s := e.of
	at := session.Live(s.BestFor(e.where.Addr()), w.Now)
	if at == nil || at.TCP || w.Fenced.Load() || s.Leaves(at, w.Now) {
		return // the partner's member tries again
	}
	s.AddPartner(e.partner)
	w.ReportSign(reset.PeerRoamed, s, at)
	resets.drain()
	w.Rendezvous(s, at, e.partner, e.where)
	if e.member != w.Member {
		w.notifyIntroduce(e.member, 0, e.partner, s.ID.Address, at.Addr)
		return
	}
	if d := w.Sessions.Get(e.partner); d != nil {
		d.PartnersOrNew().Introduced(s.ID.Address)
		if there := session.Live(d.BestFor(e.where.Addr()), w.Now); there != nil {
			w.Rendezvous(d, there, s.ID.Address, at.Addr)
		}
	}
}

// partnersFromMember handles that message.
func (w *worker) partnersFromMember(b []byte) {
	if len(b) < 2*vl1.AddressLen || len(b)%vl1.AddressLen != 0 {
		return
	}
	s := w.standbys.SessionOrParked(vl1.AddressFrom(b))
	if s == nil {
		return
	}
	for b = b[vl1.AddressLen:]; len(b) > 0; b = b[vl1.AddressLen:] {
		if partner := vl1.AddressFrom(b); partner == session.LostPartners {
			s.Marks.Set(session.MarkLostPartners, true)
		} else {
			s.AddPartner(partner)
		}
	}
}
