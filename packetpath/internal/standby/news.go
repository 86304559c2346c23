package standby

import (
	"encoding/binary"

	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// After a failover, a standby needs two facts about a peer that the log does not have: its partners, and the time of its regular HELLO.
// It gets both with each request, and again when they change. Such news leave a standby parked.

// ShareNews sends the news about a peer to its standby, if that is ready. The link packs the messages of one tick into few datagrams. The
// time of a HELLO is not repeated: if it gets lost, the standby can still tell the next HELLO by the time before.
func (w *Worker) ShareNews(s *session.Session) {
	ready := s.ReadyStandby.Load()
	if ready == 0 {
		return
	}
	to := placement.MemberOfIncarnation(ready)
	if s.TakePartnerNews() {
		w.SendPartners(to, s)
	}
	if w.Now-s.Recovery.HelloMs() <= core.VisitEvery+timing.Second { // the time is rounded down to a second
		w.SendHelloAge(to, s)
	}
}

// ParkedPartners returns the partners of a peer whose standby is parked. It returns nil if there is no such standby, or it has none.
func (r *Standbys) ParkedPartners(peer vl1.Address) *session.Partners {
	if p := r.parked.Get(peer); p != nil {
		return p.partners
	}
	return nil
}

// TakeHelloAge handles a [core.KindHelloAge].
func (w *Worker) TakeHelloAge(b []byte) {
	if len(b) != vl1.AddressLen+4 {
		return
	}
	peer, helloMs := vl1.AddressFrom(b), w.Now-int64(binary.BigEndian.Uint32(b[vl1.AddressLen:]))
	if p := w.parked.Get(peer); p != nil {
		p.helloSecond.Store(uint32(helloMs / timing.Second))
	}
	if s := w.Sessions.Get(peer); s != nil {
		s.Recovery.SetHelloMs(max(helloMs, s.Recovery.HelloMs()))
	}
}
