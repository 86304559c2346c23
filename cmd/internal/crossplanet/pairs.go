package crossplanet

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	// MaxPairs is the number of computers that a member keeps for one phone.
	MaxPairs = 256
	// inUseFor is the time after its last data in which a pair does not give way to a new one.
	inUseFor = 60_000
)

// Root is what a member knows of the networks and of the computers.
type Root interface {
	Now() int64
	Networks() *network.Set
	// Connects reports whether a network lets one of two devices reach the other.
	Connects(a, b vl1.Address) bool
	// Serves reports whether a computer is online, and may use the root.
	Serves(computer vl1.Address) bool
}

// Pairs is what a member keeps for one phone. The caller guards it with a lock.
type Pairs struct {
	table      *Table
	phone      vl1.Address
	all        []*pair
	byComputer map[vl1.Address]*pair
	isDue      bool

	// The rest matters only at the phone's home.
	path         Path
	pathSince    int64
	hasLostPaths bool  // it has restarted or slept, or has a new address
	lastHello    Hello // that it has sent, until the late answer; see [AnswerLate]
	helloAt      int64
	offeredAt    int64 // the last replay of a HELLO whose identity is new to it
	spareAt      int64 // the next turn for a computer that nobody needs
	plan         plan
}

// Path is the direct path of a phone at its home.
type Path struct {
	Endpoint netip.AddrPort
	Term     int64 // changes with each new home
}

// Hello is what an answer to a HELLO must repeat.
type Hello struct{ ID, Clock uint64 }

// Question is a MULTICAST_GATHER of a phone.
type Question struct {
	To    vl1.Address // the identity of the cluster that was asked
	ID    uint64
	Group vl1.Group
}

// pair is a phone and one computer.
type pair struct {
	computer  vl1.Address
	isAllowed bool
	judged    uint64 // the version of the networks for which isAllowed holds

	hello     []byte // of the computer to the phone; nil: none yet
	calledAt  int64  // when the computer was last asked for one
	calls     int    // since it was last needed
	isUntold  bool   // the other members lack hello or wasUsed
	isJoined  bool   // the phone has the identity of the computer
	heardAt   int64  // the last packet of the phone
	echoedAt  int64  // its last ECHO, until the computer answers
	passedAt  int64  // the last packet to the phone
	triedAt   int64  // the last replay, or the call in place of one
	tries     int    // since the phone last answered
	retryAt   int64  // before which it gets no turn
	checkAt   int64  // when a joined pair is tested; 0: no need
	rechecks  int    // tests in a row after which the phone still lacked the path
	question  Question
	askedAt   int64 // by the phone
	soughtAt  int64 // by the computer
	ahead     need
	wasUsed   bool
	usedAt    int64 // the last relayed data
	mayBypass bool  // the two may have found a direct path
	bypassAt  int64 // the last introduction for that
}

// lastNeeded returns when either device last wanted the other.
func (p *pair) lastNeeded() int64 { return max(p.usedAt, p.askedAt, p.soughtAt) }

// isSettled reports whether the phone has a path to the computer, as far as its home can tell.
func (p *pair) isSettled() bool {
	return p.isJoined && p.tries == 0 && (p.checkAt == 0 || p.rechecks > 0)
}

// TakeDue reports whether an event has made [Pairs.Step] due.
func (ps *Pairs) TakeDue() bool {
	isDue := ps.isDue
	ps.isDue = false
	return isDue
}

// Allows reports whether a network connects the phone with a computer. It is false, too, if there is no room for the pair.
func (ps *Pairs) Allows(r Root, computer vl1.Address) bool { return ps.allowed(r, computer) != nil }

// allowed returns the pair with a computer, or nil. A refused pair is kept, too, so that its packets cost no more than a lookup.
func (ps *Pairs) allowed(r Root, computer vl1.Address) *pair {
	p := ps.byComputer[computer]
	if p == nil {
		isAllowed := r.Connects(ps.phone, computer)
		if !isAllowed && !ps.mayKeepRefused(r) {
			return nil
		}
		if !ps.hasRoom() && !ps.makeRoom(r.Now()) {
			return nil
		}
		p = ps.add(computer)
		p.isAllowed, p.judged = isAllowed, r.Networks().Changed()
	}
	if !ps.judge(r, p) {
		return nil
	}
	return p
}

// judge reports whether a pair is allowed now.
func (ps *Pairs) judge(r Root, p *pair) bool {
	version := r.Networks().Changed()
	if p.judged == version {
		return p.isAllowed
	}
	wasAllowed := p.isAllowed
	p.isAllowed, p.judged = r.Connects(ps.phone, p.computer), version
	if p.isAllowed && !wasAllowed && p.isJoined { // its path may have expired meanwhile
		p.checkAt, ps.isDue = r.Now(), true
	}
	return p.isAllowed
}

// mayKeepRefused leaves most of the room to allowed pairs, because anybody can send packets.
func (ps *Pairs) mayKeepRefused(r Root) bool {
	return len(ps.all) < MaxPairs/4 && ps.table.Len() < MaxInTable/4 && r.Networks().Authorizes(ps.phone)
}

func (ps *Pairs) hasRoom() bool { return len(ps.all) < MaxPairs && ps.table.hasRoom() }

func (ps *Pairs) add(computer vl1.Address) *pair {
	if ps.byComputer == nil {
		ps.byComputer = map[vl1.Address]*pair{}
	}
	p := &pair{computer: computer}
	ps.all, ps.byComputer[computer] = append(ps.all, p), p
	ps.table.pairs.Add(1)
	return p
}

// makeRoom removes a refused pair, or else the one that was needed longest ago. It keeps gateways and pairs in use.
func (ps *Pairs) makeRoom(now int64) bool {
	var oldest *pair
	for _, p := range ps.all {
		isKept := p.isAllowed && (p.ahead == gateway || now-p.lastNeeded() < inUseFor)
		if !isKept && (oldest == nil || compareWorth(p, oldest) < 0) {
			oldest = p
		}
	}
	if oldest == nil {
		ps.table.refused.Add(1)
		return false
	}
	ps.all = slices.DeleteFunc(ps.all, func(p *pair) bool { return p == oldest })
	delete(ps.byComputer, oldest.computer)
	ps.table.remove(oldest)
	return true
}

func compareWorth(a, b *pair) int {
	switch {
	case a.isAllowed == b.isAllowed:
		return cmp.Compare(a.lastNeeded(), b.lastNeeded())
	case a.isAllowed:
		return 1
	}
	return -1
}
