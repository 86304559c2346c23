package session

import (
	"sync/atomic"

	"github.com/rootd/rootd/transport/loss"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	// MaxPartners is the number of partners that a session remembers.
	MaxPartners = 16
	mostEchoes  = 6 // of one test of a path, however many packets the client loses
	// timesTold is how often the standby gets the list after a new partner. It does not confirm the message, and one may get lost.
	timesTold = 2
)

// Partners has the last peers that a peer was introduced to. The root must remember them, because it sees nothing of a partner that sends
// on a dead direct path. The list goes with the peer to its standby and to the target of a handoff. It is not in the log, so it is lost when
// the member stops. Any worker may use it.
type Partners struct {
	slots    [MaxPartners]atomic.Uint64 // 0: free
	added    atomic.Uint32              // number of additions; the next one replaces the oldest
	untold   atomic.Int32               // how often the list must still go to the standby
	roamedMs atomic.Int64

	NAT         atomic.Value             // the state of package predict
	BeforeRelay atomic.Pointer[[]Origin] // its direct paths before it came through the TCP relay of another root, or nil
	// echoLoss has the keepalives of the peer, and the ECHOs of the tests that it has passed. Only the loop of package repair uses it.
	echoLoss loss.History
}

// PartnersOrNew returns the partners of a session. Most peers never have one, so the first call allocates them.
func (s *Session) PartnersOrNew() *Partners {
	if s.Partners.Load() == nil {
		s.Partners.CompareAndSwap(nil, &Partners{})
	}
	return s.Partners.Load()
}

// EachPartner yields the partners, oldest first.
func (s *Session) EachPartner(yield func(vl1.Address) bool) {
	p := s.Partners.Load()
	if p == nil {
		return
	}
	oldest := p.added.Load()
	for i := range uint32(MaxPartners) {
		if a := vl1.Address(p.slots[(oldest+i)%MaxPartners].Load()); a != 0 && !yield(a) {
			return
		}
	}
}

// AddPartner adds a partner to a peer, and reports whether it is new.
func (s *Session) AddPartner(a vl1.Address) (isNew bool) { return s.PartnersOrNew().Add(a) }

// Add adds a partner, and reports whether it is new.
func (p *Partners) Add(a vl1.Address) (isNew bool) {
	for i := range p.slots {
		if p.slots[i].Load() == uint64(a) {
			return false
		}
	}
	p.slots[(p.added.Add(1)-1)%MaxPartners].Store(uint64(a))
	p.untold.Store(timesTold)
	return true
}

// TakePartnerNews reports whether the list must go to the standby, and counts it as sent. Only one goroutine may call it.
func (s *Session) TakePartnerNews() bool {
	p := s.Partners.Load()
	if p == nil || p.untold.Load() == 0 {
		return false
	}
	p.untold.Add(-1)
	return true
}

// PartnersSoFar returns the number of partners, with those that the list has had to drop.
func (s *Session) PartnersSoFar() int {
	if p := s.Partners.Load(); p != nil {
		return int(p.added.Load())
	}
	return 0
}

// Roamed records that the peer has a new endpoint.
func (p *Partners) Roamed(now int64) { p.roamedMs.Store(now) }

// RoamedWithin reports whether the peer has roamed in the last ms.
func (s *Session) RoamedWithin(ms, now int64) bool {
	p := s.Partners.Load()
	return p != nil && now-p.roamedMs.Load() <= ms
}

// PathsBeforeRelay returns the paths in BeforeRelay. Do not change the slice.
func (s *Session) PathsBeforeRelay() []Origin {
	if p := s.Partners.Load(); p != nil && p.BeforeRelay.Load() != nil {
		return *p.BeforeRelay.Load()
	}
	return nil
}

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
