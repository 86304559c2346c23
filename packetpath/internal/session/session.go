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

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/transport/vl1"
)

// Session is the state of one peer at this member. It exists only if the identity is valid, and a packet had a MAC with the agreed key.
// Identities from a root that was taken over are an exception: they are validated later (see markAssumed).
//
// id and key never change. best, v4 and v6 are the paths that relays and introductions use. They are read without a lock, and written under
// mu. Any worker may also switch best between v4 and v6 without it.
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
	clockOffset  atomic.Uint64 // ms, its clock minus that of this member, modulo 2^64; valid with markSlowed (latency.go)

	Request atomic.Uint64 // packet ID of its last request; 0: used for a planet, see updatePlanet
	Nudged  stamp         // last time that it was made to send a request
	Claimed stamp         // last claim, or the last time that this member took a settled client, which needs none, without a handoff

	Hellos        limiter.Bucket
	Whois         limiter.Bucket
	Echoes        limiter.Bucket
	Gathers       limiter.Bucket
	Introductions limiter.Bucket           // introductions because of packets of this peer
	Awaited       [2]atomic.Int64          // ms, by family: until then this member takes the peer if it proves that it receives
	Told          atomic.Uint32            // low bits of the ms of the last credentials of the root, see Root.GotCredentials
	ReadyStandby  atomic.Uint32            // the member that has confirmed that it is its standby, see incarnationID; 0: none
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

// marks are the flags of a session that few packets read. They share a word, because there may be millions of sessions.
type marks struct{ bits atomic.Uint32 }

type Mark uint32

const (
	MarkAssumed    Mark = 1 << iota // the identity was taken over from another root, and is not validated yet: see Root.Reconnect
	MarkHurried                     // its NAT had closed between two keep-alives, when it was last invited
	MarkSlowed                      // it was told a long round trip, while this member was withdrawn
	MarkCorrected                   // it has been told the true one since
	MarkMeasured4                   // the handoff manager is measuring it in IPv4
	MarkMeasured6                   // the same in IPv6
	MarkProbed                      // this member probes it for another one
	MarkUnrecorded                  // the log did not have it at the last check
	MarkSentTwice                   // the redirect of its last handoff was repeated
	MarkWaits                       // the handoff manager polls it
	MarkIsProbe                     // it is not a client: see probeProtocol
)

func (m *marks) Has(which Mark) bool { return m.bits.Load()&uint32(which) != 0 }

// SetNew sets a mark, and reports whether it was not set before.
func (m *marks) SetNew(which Mark) bool {
	return !m.Has(which) && m.bits.Or(uint32(which))&uint32(which) == 0
}

func (m *marks) Set(which Mark, on bool) {
	switch {
	case m.Has(which) == on:
	case on:
		m.bits.Or(uint32(which))
	default:
		m.bits.And(^uint32(which))
	}
}

// stamp is a time with a precision of a second. A session has many.
type stamp struct{ s atomic.Uint32 } // since 1970

const StampPrecision = 1_000 // ms

func (t *stamp) Set(now int64) { t.s.Store(uint32(now / 1000)) }

func (t *stamp) Ms() int64 { return int64(t.s.Load()) * 1000 }

// Since returns the ms since then.
func (t *stamp) Since(now int64) int64 { return now - t.Ms() }

func (s *Session) Family(v6 bool) *atomic.Pointer[Path] {
	if v6 {
		return &s.V6
	}
	return &s.V4
}

func (s *Session) BestFor(a netip.Addr) *atomic.Pointer[Path] { return s.Family(!a.Is4()) }

// RelaysHere reports whether the keepalives of a client come to this member.
func (s *Session) RelaysHere(now int64) bool { return s.Recovery.RelaysHere(now) }

// RecordCheckEvery is the time, in ms, between two comparisons if nothing was reported.
const RecordCheckEvery = 60_000

// CheckRecordSoon brings the next comparison forward, to a time when the log has what was just reported.
func (s *Session) CheckRecordSoon(now int64) {
	s.Checked.Set(min(s.Checked.Ms(), now+newsInLog-RecordCheckEvery))
}

// KnowsMoreThan reports whether the log lacks the version or the latest planet of a peer. A mere difference does not count, because the
// members of its two address families would overwrite each other's reports.
func (s *Session) KnowsMoreThan(rec *table.Record) bool {
	return s.Planet.Load()&table.MaxPlanet > rec.Planet || (s.Protocol() != 0 && rec.Protocol == 0)
}

func (s *Session) FamilyOf(at *Path) PeerFamily {
	return PeerFamily{s.ID.Address, at.IsIPv6()}
}
