package packetpath

import (
	"net/netip"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// introductionTakes is the time, in ms, in which two peers find a direct path. Their first answers are still relayed, and must not make the
// other member introduce them again. It does so if they relay for longer.
const introductionTakes = 3_000

// introduce sends the sender and the receiver of a relayed packet the endpoint of the other, so that they find a direct path.
func (w *worker) introduce(source vl1.Address, d *session.Session, from session.Origin) {
	s := w.mayIntroduce(source, d.ID.Address, from)
	if s == nil || s == d {
		return
	}
	w.repairs.Meet(s, d.ID.Address)
	d.AddPartner(source)
	met := w.introduceOn(s, d, session.Live(&s.V4, w.Now), session.Live(&d.V4, w.Now))
	met = w.introduceOn(s, d, session.Live(&s.V6, w.Now), session.Live(&d.V6, w.Now)) || met
	if met {
		w.Inc(Introductions)
	}
}

// introductionDue reports whether the introduction of two peers is due.
func (w *worker) introductionDue(source, dest vl1.Address) bool {
	interval := w.Limits.IntroductionInterval.Milliseconds()
	return interval != 0 && w.Pairs.Stale(source, dest, w.Now, interval)
}

// mayIntroduce returns the session of the sender of a relayed packet if it may be introduced now. The packet must come from a confirmed path
// of the sender, because a source address alone proves nothing.
func (w *worker) mayIntroduce(source, dest vl1.Address, from session.Origin) *session.Session {
	interval := w.Limits.IntroductionInterval.Milliseconds()
	s := w.Sessions.Get(source)
	if s == nil {
		return nil
	}
	at := s.BestFor(from.Addr.Addr()).Load()
	if at == nil || at.Addr.Addr() != from.Addr.Addr() {
		return nil
	}
	w.root.predictor.NoticeRelay(w.Worker, s, dest)
	if at.Addr != from.Addr || !w.Pairs.Due(source, dest, w.Now, interval) {
		return nil
	}
	at.Kept.Set(w.Now)
	if !s.Introductions.Take(w.Now, 1, w.Limits.IntroductionRate, w.Limits.IntroductionBurst) {
		w.Inc(IntroductionsLimited)
		w.LimitedPeer(LimitIntroductions, source)
		return nil
	}
	return s
}

// introduceOn introduces s and d in one address family. Each gets the packet on its path of that family, because it will use that socket.
// The order is random, because NATs differ in which order works.
func (w *worker) introduceOn(s, d *session.Session, sp, dp *session.Path) bool {
	if sp == nil || dp == nil || sp.TCP || dp.TCP || sp.Addr == dp.Addr {
		return false
	}
	if w.Random.Uint64()&1 == 0 {
		s, d, sp, dp = d, s, dp, sp
	}
	w.Rendezvous(s, sp, d.ID.Address, dp.Addr)
	w.Rendezvous(d, dp, s.ID.Address, sp.Addr)
	return true
}

// introduceAcross introduces a peer of this member to one of another member. Each member sends the packet to its own peer, because only
// that member gets through the NAT of the peer. The other member answers with the endpoint of its peer.
func (w *worker) introduceAcross(source, dest vl1.Address, at table.MemberID, from session.Origin) {
	s := w.mayIntroduce(source, dest, from)
	if s == nil {
		return
	}
	w.repairs.Meet(s, dest)
	for _, p := range [2]*session.Path{session.Live(&s.V4, w.Now), session.Live(&s.V6, w.Now)} {
		if p != nil && !p.TCP {
			w.Notify(at, core.KindIntroduce, appendIntroduce(w.Message[:0], core.IntroduceBack, dest, source, p.Addr))
		}
	}
	w.Inc(Introductions)
}

func appendIntroduce(b []byte, flags byte, to, about vl1.Address, where netip.AddrPort) []byte {
	return vl1.AppendEndpoint(about.Append(to.Append(append(b, flags))), where)
}

// introducedByMember handles a [core.KindIntroduce].
func (w *worker) introducedByMember(from table.MemberID, b []byte) {
	if len(b) < 1+2*vl1.AddressLen {
		return
	}
	to, about := vl1.AddressFrom(b[1:]), vl1.AddressFrom(b[6:])
	where, _, err := vl1.DecodeEndpoint(b[11:])
	s := w.Sessions.Get(to)
	if err != nil || !where.IsValid() || s == nil {
		return
	}
	if b[0]&core.IntroduceRoamed != 0 {
		w.repairs.Report(recovery.PeerRoamed, to)
	}
	p := session.Live(s.BestFor(where.Addr()), w.Now)
	if p == nil || p.TCP {
		return
	}
	w.Rendezvous(s, p, about, where)
	s.AddPartner(about)
	w.Pairs.PutOff(to, about, w.Now, w.Limits.IntroductionInterval.Milliseconds(), introductionTakes)
	if b[0]&core.IntroduceBack != 0 {
		w.NotifySoon(from, core.KindIntroduce, appendIntroduce(w.Message[:0], 0, about, to, p.Addr))
	}
}

// partnersFromMember handles a [core.KindPartners].
func (w *worker) partnersFromMember(b []byte) {
	if len(b) < 2*vl1.AddressLen || len(b)%vl1.AddressLen != 0 {
		return
	}
	peer, list := vl1.AddressFrom(b), b[vl1.AddressLen:]
	var s *session.Session
	partners := w.standbys.ParkedPartners(peer)
	if partners == nil {
		s = w.standbys.SessionOrParked(peer)
		if s == nil {
			return
		}
		partners = s.PartnersOrNew()
	}
	isHere := s != nil && s.Route(w.Now) != nil
	for ; len(list) > 0; list = list[vl1.AddressLen:] {
		switch partner := vl1.AddressFrom(list); {
		case partner.Reserved(): // feature level 7 adds such an address
		case isHere: // the list of its former member comes after its partners were reset
			w.repairs.Meet(s, partner)
		default:
			partners.Add(partner)
		}
	}
}
