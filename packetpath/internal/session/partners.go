package session

import (
	"sync/atomic"

	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/loss"
	"github.com/rootd/rootd/transport/vl1"
)

// NoteEchoes records that a client has answered the last of n ECHOs. Only a client with partners has direct paths that a reset disturbs.
func (s *Session) NoteEchoes(n int) {
	p := s.Partners.Load()
	for echo := 1; p != nil && echo <= n; echo++ {
		p.echoLoss = p.echoLoss.Add(echo == n)
	}
}

// EchoesNeeded returns how many unanswered ECHOs show that a path of the client is broken.
func (s *Session) EchoesNeeded() int {
	if p := s.Partners.Load(); p != nil {
		return p.echoLoss.Needed(DoubtAfter, mostEchoes)
	}
	return DoubtAfter
}

// The partners of a peer are the last peers that it was introduced to. When it roams, each of them gets a reset and a new introduction. The
// root must remember them, because it sees nothing of a partner that sends on a dead direct path.
//
// The list goes with the peer to its standby and to the target of a handoff. It is not in the log, so it is lost when the member stops.
// Partners that are not in the list are found when the peer sends them something through the root, or by their network (hubs.go).
const (
	MaxPartners = 16
	// FindPartnersFor is how long, in ms, a new partner of a peer that roamed counts as a forgotten one. Clients announce their multicast
	// groups to all partners once a minute, and an introduction may be half a minute away.
	FindPartnersFor = 100_000

	PendingPartner = 1 << 40 // a flag beside the address: its member has not confirmed the new introduction

	// LostPartners stands for markLostPartners in a message. No device has this address.
	LostPartners vl1.Address = 0xff_0000_0000
)

// Partners belongs to the session of a peer that was introduced or has roamed. Any worker may use it.
type Partners struct {
	Slots    [MaxPartners]atomic.Uint64 // address and pendingPartner; 0: free
	Added    atomic.Uint32              // number of additions; the next one replaces the oldest
	roamedMs atomic.Int64
	Limits   [reset.LimitCount]limiter.Bucket // of the resets of this peer that others cause
	NAT      atomic.Value                     // the state of package predict

	BeforeRelay atomic.Pointer[[]Origin] // its direct paths before it came through the TCP relay of another root, or nil

	// echoLoss has the keepalives of the peer, and the ECHOs of the checks that it has passed. Only the maintenance loop uses it.
	echoLoss loss.History
}

// PartnersOrNew returns the partners of a session. Most peers never have one, so the first call allocates them.
func (s *Session) PartnersOrNew() *Partners {
	if s.Partners.Load() == nil {
		s.Partners.CompareAndSwap(nil, &Partners{})
	}
	return s.Partners.Load()
}

// All yields the partners, oldest first.
func (p *Partners) All(yield func(vl1.Address) bool) {
	oldest := p.Added.Load()
	for i := range uint32(MaxPartners) {
		if a := vl1.Address(p.Slots[(oldest+i)%MaxPartners].Load() &^ PendingPartner); a != 0 && !yield(a) {
			return
		}
	}
}

func (p *Partners) slotOf(a vl1.Address) *atomic.Uint64 {
	for i := range p.Slots {
		if p.Slots[i].Load()&^PendingPartner == uint64(a) {
			return &p.Slots[i]
		}
	}
	return nil
}

// Add adds a partner, and reports whether it is new.
func (p *Partners) Add(a vl1.Address) bool {
	if p.slotOf(a) != nil {
		return false
	}
	p.Slots[(p.Added.Add(1)-1)%MaxPartners].Store(uint64(a))
	return true
}

// Roamed marks all partners as pending.
func (p *Partners) Roamed(now int64) {
	p.roamedMs.Store(now)
	for i := range p.Slots {
		if p.Slots[i].Load() != 0 {
			p.Slots[i].Or(PendingPartner)
		}
	}
}

// RoamedWithin reports whether the peer has roamed in the last ms.
func (s *Session) RoamedWithin(ms, now int64) bool {
	p := s.Partners.Load()
	return p != nil && now-p.roamedMs.Load() <= ms
}

// Introduced records that a partner has the current endpoint of the peer.
func (p *Partners) Introduced(a vl1.Address) {
	if slot := p.slotOf(a); slot != nil {
		slot.And(^uint64(PendingPartner))
	}
}

// AddPartner adds a partner to a peer, and reports whether it is new.
func (s *Session) AddPartner(a vl1.Address) bool {
	isNew := s.PartnersOrNew().Add(a)
	if isNew {
		s.Stood.Set(0) // the next message to its standby is due, with the list
	}
	return isNew
}

func (s *Session) HasPartners() bool {
	if p := s.Partners.Load(); p != nil {
		for range p.All {
			return true
		}
	}
	return false
}

// PathsBeforeRelay returns those paths. Do not change the slice.
func (s *Session) PathsBeforeRelay() []Origin {
	if p := s.Partners.Load(); p != nil && p.BeforeRelay.Load() != nil {
		return *p.BeforeRelay.Load()
	}
	return nil
}

const (
	mostEchoes = 6 // of one check, however many packets the client loses
)
