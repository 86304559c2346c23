// Package session has what a member knows of each peer: its key, its paths, and its partners. It sends nothing, and has no clock.
// Times are ms since 1970.
//
// Workers find a session without a lock. A packet on a known path writes only atomics. The mutex of a session is for adding, confirming and
// removing paths, and no other package can take it.
package session

import (
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/transport/vl1"
)

// Session is the state of one peer at this member. It exists only if the identity is valid, and a packet had a MAC with the agreed key.
// Identities from a root that was taken over are an exception: they are validated later (see [MarkAssumed]).
//
// ID and Key never change. Best, V4 and V6 are the paths that relays and introductions use. They are read without a lock, and written under
// mu. Any worker may also switch Best between V4 and V6 without it.
type Session struct {
	// These fields are what a relay needs. They fill the first cache line up to the address, and two lines of the first path. A test
	// checks that.
	Best, V4, V6 atomic.Pointer[Path]
	Relay        limiter.Bucket // bytes relayed to the peer
	Heard        atomic.Int64   // ms, last authentic packet, direct or relayed
	Version      atomic.Uint64  // protocol<<32 | major<<24 | minor<<16 | revision
	ID           vl1.Identity
	First        Path // the first element of paths, and the only one of most clients; here a relay finds it without another load

	// Main is the path that the client prefers, by family: the one that it was redirected on, or last sent a request on; nil: unknown.
	// Relays and redirects use it before the paths of other sockets.
	Main [2]atomic.Pointer[Path]
	Key  vl1.Key

	Marks    marks
	Recovery recovery.Record
	Observed stamp // last report to the proposer
	Worlds   stamp // last time that a world was sent

	clockSampled stamp         // last time that clockOffset was stored
	clockOffset  atomic.Uint64 // ms, its clock minus that of this member, modulo 2^64; valid with MarkSlowed

	Request atomic.Uint64 // packet ID of its last request; 0: used for a planet
	Nudged  stamp         // last time that it was made to send a request
	Claimed stamp         // last claim, or the last time that this member took a settled client, which needs none, from another one

	Hellos        limiter.Bucket
	Whois         limiter.Bucket
	Echoes        limiter.Bucket
	Gathers       limiter.Bucket
	Introductions limiter.Bucket           // introductions because of packets of this peer
	Awaited       [2]atomic.Int64          // ms, by family: until then this member takes the peer if it proves that it receives
	Told          atomic.Uint32            // low bits of the ms of the last credentials of the root, see Shown
	ReadyStandby  atomic.Uint32            // the member that has confirmed that it is its standby, see placement.IncarnationID; 0: none
	Spoke         atomic.Int64             // ms, of the last event that started the polling
	Leaving       [2]Leaving               // by family
	Standby       atomic.Pointer[Standby]  // nil: this member is not the standby of the peer
	Partners      atomic.Pointer[Partners] // nil: none so far
	Measuring     atomic.Pointer[any]      // the state of package handoff; nil: no member has measured it here

	// The maintenance loop reads these in every visit.
	Stood      stamp         // last message to its standby
	Invited    stamp         // last time that it was asked to open its NAT again
	Checked    stamp         // last check that the address still belongs to this identity
	Considered stamp         // next decision whether another member should serve it
	Planet     atomic.Uint64 // ms, timestamp of its planet; 0: unknown

	mu     sync.Mutex // guards the following fields
	paths  []*Path
	few    [2]*Path              // memory of paths while there are no more than two
	replay *limiter.ReplayWindow // nil until the first path; apart, because the session fills its size class
}

// Family returns the place of the path that relays use in an address family.
func (s *Session) Family(v6 bool) *atomic.Pointer[Path] {
	if v6 {
		return &s.V6
	}
	return &s.V4
}

// BestFor is [Session.Family] for the family of an address.
func (s *Session) BestFor(a netip.Addr) *atomic.Pointer[Path] { return s.Family(!a.Is4()) }

// RelaysHere reports whether the keepalives of a client come to this member.
func (s *Session) RelaysHere(now int64) bool { return s.Recovery.RelaysHere(now) }
