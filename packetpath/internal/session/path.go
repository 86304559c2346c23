package session

import (
	"net/netip"
	"sync/atomic"

	"github.com/rootd/rootd/transport/vl1"
)

// Origin is where a datagram came from, and how to answer.
type Origin struct {
	Addr  netip.AddrPort // the sender
	Local netip.Addr     // address of this member that it was sent to; invalid if the socket has only one
	Port  int32          // index of the listen address
	TCP   bool           // through a TCP connection
}

// IsIPv6 reports the address family.
func (o Origin) IsIPv6() bool { return !o.Addr.Addr().Is4() }

// Path is one way to reach a peer. The origin never changes. Any worker may read and write the atomics; each is independent of the others.
type Path struct {
	Origin
	Heard     atomic.Int64  // ms, last authentic direct packet
	Missed    atomic.Int32  // ECHOs unanswered in a row; beside Heard, because relays read both
	Doubts    atomic.Int32  // ECHOs left unanswered while another member claimed the peer
	Proved    atomic.Int64  // ms, when the last answered ECHO was sent
	Answered  atomic.Int64  // ms, last OK(HELLO)
	Echoed    atomic.Int64  // ms, last ECHO
	EchoID    atomic.Uint64 // packet ID of that ECHO as sent; 0: answered
	Earlier   atomic.Int64  // ms, the ECHO before; 0: there was none
	EarlierID atomic.Uint64 // its packet ID; 0: answered (see core.Worker.RepeatChallenge)
	Kept      stamp         // last packet of a kind that clients send only on paths that they keep (see Session.ShowsKeptPath)
	Acked     atomic.Uint32 // low bits of the ms of the last answer to a keepalive, or of a packet that serves as one
	RTT       atomic.Int32  // ms, of the last answered ECHO; 0: unknown
	Credit    atomic.Int32  // bytes that it may get while it is not confirmed (see core.Worker.Afford)
	Confirmed atomic.Bool   // the peer answered an ECHO here
	SentTo    atomic.Uint32 // port of this member in its last HELLO; 0: unknown

	Hello atomic.Pointer[PendingHello] // nil: none
}

// PendingHello is a HELLO on an unconfirmed path, which was answered without the newer worlds that its sender needs. They follow when the
// path is confirmed.
type PendingHello struct {
	ID     uint64 // packet ID
	At     int64  // ms, of this member
	Worlds []byte
}

// Limits of paths.
const (
	MaxPaths  = 12 // per peer: three sockets, two families, two addresses of this member
	MaxMissed = 4  // unanswered ECHOs after which a path gets no more
)

const (
	maxCredit = 4096
	// ChallengeLen is the length of the longest challenge.
	ChallengeLen = vl1.HeaderLen + vl1.AddressLen
)

// Earn adds to the credit of a path.
func (at *Path) Earn(bytes int) {
	if at.Credit.Load() < maxCredit {
		at.Credit.Add(int32(min(bytes, maxCredit)))
	}
}

// GrantChallenge pays for one challenge on the path of a peer that another member hands over. Its address has answered that member. Clients
// before 1.6 answer one ECHO a second, from all members together, and send too little to pay for the repetitions.
func (at *Path) GrantChallenge() {
	if !at.Confirmed.Load() && at.Credit.Load() < ChallengeLen {
		at.Earn(ChallengeLen)
	}
}

// DoubtAfter is the number of unanswered ECHOs that put a path in doubt.
const DoubtAfter = 2

// Unanswered reports whether the path is in doubt.
func (at *Path) Unanswered() bool { return at.Missed.Load() >= DoubtAfter }

// HadSecondEcho reports whether the path has had an ECHO after the one that was to confirm it.
func (at *Path) HadSecondEcho() bool { return at.Earlier.Load() != 0 }

// OwesTwoAnswers reports whether nothing has come on the path since its last two ECHOs.
func (at *Path) OwesTwoAnswers() bool {
	return at.EarlierID.Load() != 0 && at.Heard.Load() < at.Earlier.Load()
}

// Live returns the path, or nil if the peer has been silent on it for too long.
func Live(at *atomic.Pointer[Path], now int64) *Path {
	p := at.Load()
	if p == nil || now-p.Heard.Load() > PathExpiry {
		return nil
	}
	return p
}

func better(a, b *Path) *Path {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	am, bm := a.Missed.Load() >= MaxMissed, b.Missed.Load() >= MaxMissed
	if am != bm {
		if am {
			return b
		}
		return a
	}
	if b.Heard.Load() > a.Heard.Load() {
		return b
	}
	return a
}
