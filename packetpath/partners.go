package packetpath

import (
	"net/netip"
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/loss"
	"github.com/rootd/rootd/transport/vl1"
)

// The partners of a peer are the last peers that it was introduced to. When it roams, each of them gets a reset and a new introduction. The
// root must remember them, because it sees nothing of a partner that sends on a dead direct path.
//
// The list goes with the peer to its standby and to the target of a handoff. It is not in the log, so it is lost when the member stops.
// Partners that are not in the list are found when the peer sends them something through the root, or by their network (hubs.go).
const (
	maxPartners = 16
	// findPartnersFor is how long, in ms, a new partner of a peer that roamed counts as a forgotten one. Clients announce their multicast
	// groups to all partners once a minute, and an introduction may be half a minute away.
	findPartnersFor = 100_000

	pendingPartner = 1 << 40 // a flag beside the address: its member has not confirmed the new introduction

	// lostPartners stands for markLostPartners in a message. No device has this address.
	lostPartners vl1.Address = 0xff_0000_0000
)

// partners belongs to the session of a peer that was introduced or has roamed. Any worker may use it.
type partners struct {
	slots    [maxPartners]atomic.Uint64 // address and pendingPartner; 0: free
	added    atomic.Uint32              // number of additions; the next one replaces the oldest
	roamedMs atomic.Int64
	limits   [reset.LimitCount]Bucket  // of the resets of this peer that others cause
	nat      atomic.Pointer[natDevice] // nil: the predictor has not heard of the peer

	beforeRelay atomic.Pointer[[]origin] // its direct paths before it came through the TCP relay of another root, or nil

	// echoLoss has the keepalives of the peer, and the ECHOs of the checks that it has passed. Only the maintenance loop uses it.
	echoLoss loss.History
}

// partnersOrNew returns the partners of a session. Most peers never have one, so the first call allocates them.
func (s *session) partnersOrNew() *partners {
	if s.partners.Load() == nil {
		s.partners.CompareAndSwap(nil, &partners{})
	}
	return s.partners.Load()
}

// all yields the partners, oldest first.
func (p *partners) all(yield func(vl1.Address) bool) {
	oldest := p.added.Load()
	for i := range uint32(maxPartners) {
		if a := vl1.Address(p.slots[(oldest+i)%maxPartners].Load() &^ pendingPartner); a != 0 && !yield(a) {
			return
		}
	}
}

func (p *partners) slotOf(a vl1.Address) *atomic.Uint64 {
	for i := range p.slots {
		if p.slots[i].Load()&^pendingPartner == uint64(a) {
			return &p.slots[i]
		}
	}
	return nil
}

// add adds a partner, and reports whether it is new.
func (p *partners) add(a vl1.Address) bool {
	if p.slotOf(a) != nil {
		return false
	}
	p.slots[(p.added.Add(1)-1)%maxPartners].Store(uint64(a))
	return true
}

// roamed marks all partners as pending.
func (p *partners) roamed(now int64) {
	p.roamedMs.Store(now)
	for i := range p.slots {
		if p.slots[i].Load() != 0 {
			p.slots[i].Or(pendingPartner)
		}
	}
}

// roamedWithin reports whether the peer has roamed in the last ms.
func (s *session) roamedWithin(ms, now int64) bool {
	p := s.partners.Load()
	return p != nil && now-p.roamedMs.Load() <= ms
}

// introduced records that a partner has the current endpoint of the peer.
func (p *partners) introduced(a vl1.Address) {
	if slot := p.slotOf(a); slot != nil {
		slot.And(^uint64(pendingPartner))
	}
}

// addPartner adds a partner to a peer, and reports whether it is new.
func (s *session) addPartner(a vl1.Address) bool {
	isNew := s.partnersOrNew().add(a)
	if isNew {
		s.stood.set(0) // the next message to its standby is due, with the list
	}
	return isNew
}

// meet adds the receiver of a relayed packet to the partners of the sender. If the sender has just roamed and the partner was not in the
// list, meet introduces them with a reset, and returns true.
func (w *worker) meet(s *session, partner vl1.Address, from origin) (introduced bool) {
	if !s.addPartner(partner) || !s.roamedWithin(findPartnersFor, w.now) || from.tcp {
		return false
	}
	return w.reintroduce(s, from.addr, partner)
}

// reintroducePending introduces a peer that has roamed to its pending partners, and reports whether there were any.
func (w *worker) reintroducePending(s *session, at *path) (found bool) {
	l, p := &w.root.limits, s.partnersOrNew()
	for i := range p.slots {
		slot := p.slots[i].Load()
		if slot&pendingPartner == 0 {
			continue
		}
		found = true
		if !s.introductions.Take(w.now, 1, l.IntroductionRate, l.IntroductionBurst) {
			w.inc(IntroductionsLimited)
			w.limitedPeer(LimitIntroductions, s.id.Address)
			break
		}
		w.reintroduce(s, at.addr, vl1.Address(slot&^pendingPartner))
	}
	return found
}

// reintroduce passes the new endpoint of a peer to the member that serves a partner, and reports whether there is one.
func (w *worker) reintroduce(s *session, where netip.AddrPort, partner vl1.Address) bool {
	r := w.root
	if w.refuses(s.id.Address) || w.refuses(partner) {
		return false
	}
	w.noticePair(s, partner)
	var words table.Words
	if r.link != nil && r.view.PeerHot(partner, &words) {
		if member, ok := r.view.State().AttachedIn(&words, !where.Addr().Is4()); ok && member != r.member {
			w.notifyIntroduce(member, introduceBack|introduceRoamed, partner, s.id.Address, where)
			w.inc(Introductions)
			return true
		}
	}
	d := r.sessions.get(partner)
	if d == nil || live(d.bestFor(where.Addr()), w.now) == nil {
		return false
	}
	w.inc(Introductions)
	w.queueRoamedPartner(roamedPartner{of: d, partner: s.id.Address, where: where, member: r.member})
	return true
}

func (s *session) hasPartners() bool {
	if p := s.partners.Load(); p != nil {
		for range p.all {
			return true
		}
	}
	return false
}

// reportToPartners reports a sign to all that may have a direct path to a client. Another root has partners, too, but its many HELLOs do not
// mean that it restarts.
func (w *worker) reportToPartners(why reset.Reason, s *session) {
	if !w.isClient(s) {
		return
	}
	w.root.reportToUsers(s, why == reset.PeerSilent, w.now) // a client that restarts keeps its first port
	if p := s.partners.Load(); p != nil {
		for partner := range p.all {
			w.reportToMember(why, partner)
		}
	}
}

// allowIntroductions makes the introductions of a peer to its partners due. Its reset may have left a working direct path unused: clients
// limit the ECHOs that they answer, and test such a path again only after 14 s. Partners that are not relayed cause no introduction.
func (w *worker) allowIntroductions(s *session) {
	p := s.partners.Load()
	if p == nil {
		return
	}
	for partner := range p.all {
		w.root.pairs.Forget(s.id.Address, partner)
	}
	w.revoke(s.id.Address) // the express lane introduces nobody
}

// roamedPartner is the new endpoint of a partner of a peer that this member serves.
type roamedPartner struct {
	of      *session
	partner vl1.Address
	where   netip.AddrPort
	member  table.MemberID // that serves the partner
}

func (w *worker) queueRoamedPartner(e roamedPartner) {
	select {
	case w.root.roamedPartners <- e:
	default:
		w.inc(RoamsDropped)
		w.root.reportSign(reset.PeerRoamed, e.of, nil)
	}
}

// partnerRoamed resets a peer, and introduces it to its partner. The reset comes first, or it would suspend the new direct path.
func (w *worker) partnerRoamed(resets *resetter, e roamedPartner) {
	s := e.of
	at := live(s.bestFor(e.where.Addr()), w.now)
	if at == nil || at.tcp || w.root.fenced.Load() || s.leaves(at, w.now) {
		return // the partner's member tries again
	}
	s.addPartner(e.partner)
	w.root.reportSign(reset.PeerRoamed, s, at)
	resets.drain()
	w.rendezvous(s, at, e.partner, e.where)
	if e.member != w.root.member {
		w.notifyIntroduce(e.member, 0, e.partner, s.id.Address, at.addr)
		return
	}
	if d := w.root.sessions.get(e.partner); d != nil {
		d.partnersOrNew().introduced(s.id.Address)
		if there := live(d.bestFor(e.where.Addr()), w.now); there != nil {
			w.rendezvous(d, there, s.id.Address, at.addr)
		}
	}
}

// sendPartners sends the partners of a peer, oldest first, to a member that serves it next.
func (w *worker) sendPartners(to table.MemberID, s *session) {
	b := s.id.Address.Append(w.longMessage[:0])
	if s.marks.has(markLostPartners) && w.root.view.State().Feature() >= reasonsLevel {
		b = lostPartners.Append(b)
	}
	if p := s.partners.Load(); p != nil {
		for partner := range p.all {
			b = partner.Append(b)
		}
	}
	if len(b) > vl1.AddressLen {
		w.notify(to, kindPartners, b)
	}
}

// partnersFromMember handles that message.
func (w *worker) partnersFromMember(b []byte) {
	if len(b) < 2*vl1.AddressLen || len(b)%vl1.AddressLen != 0 {
		return
	}
	s := w.root.sessionOrParked(vl1.AddressFrom(b))
	if s == nil {
		return
	}
	for b = b[vl1.AddressLen:]; len(b) > 0; b = b[vl1.AddressLen:] {
		if partner := vl1.AddressFrom(b); partner == lostPartners {
			s.marks.set(markLostPartners, true)
		} else {
			s.addPartner(partner)
		}
	}
}
