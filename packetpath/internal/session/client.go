package session

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// Versions of the protocol.
const (
	// EchoUngated is the first protocol version whose clients answer every ECHO.
	EchoUngated = 12
	// Introduces is the last protocol version whose clients do not know redirects. They move with a RENDEZVOUS that names the root.
	Introduces = 4
)

// SettledVersion is the first release whose clients use only one member of a root. Clients of protocol 4 do so too. All others send HELLO to
// random members, so a HELLO does not mean that the client has moved. placing is the first release whose clients keep a path to every
// member.
var (
	SettledVersion = PackVersion(0, 1, 10, 3)
	placing        = PackVersion(0, 1, 6, 3)
)

// Settled reports whether the client uses only one member of a root.
func (s *Session) Settled() bool {
	v := s.Version.Load()
	return v&0xffffffff >= SettledVersion || (v != 0 && byte(v>>32) <= Introduces)
}

// ShowsKeptPath reports whether the client sends packets with this verb only on paths that it keeps. Clients that measure all members keep a path
// to each, and send ECHO on all of them.
func (s *Session) ShowsKeptPath(v vl1.Verb) bool {
	switch v {
	case vl1.VerbEcho:
		return !s.placesItself() && !s.Settled()
	case vl1.VerbWhois, vl1.VerbMulticastLike, vl1.VerbMulticastGather, vl1.VerbNetworkConfigRequest:
		return true
	}
	return false
}

// placesItself reports whether the client is of a release from 1.6.3 on that knows all members and finds the nearest one.
func (s *Session) placesItself() bool {
	v := s.Version.Load() & 0xffffffff
	return v >= placing && v < SettledVersion
}

// KeptFor returns how long, in ms, a path counts as kept after the last packet that showed it.
func (s *Session) KeptFor() int64 {
	if s.placesItself() {
		return keptLonger
	}
	return KeptShorter
}

// firstEcho is the first protocol version whose clients answer ECHO. Its first release, 1.1.0, sends the answer unencrypted.
const firstEcho = 5

var badEcho = PackVersion(firstEcho, 1, 1, 0)

// AnswersEcho reports whether the client answers ECHO, or is of an unknown version.
func (s *Session) AnswersEcho() bool {
	v := s.Version.Load()
	return v == 0 || byte(v>>32) >= firstEcho && v != badEcho
}

// ShowEvery is the time, in ms, between two NETWORK_CREDENTIALS. A device accepts one a second from each sender, for all networks together,
// and drops the others.
const ShowEvery = timing.CredentialsGap + 100*timing.Millisecond

// Shown reports whether the peer got credentials of the root a moment ago.
func (s *Session) Shown(now int64) bool { return uint32(now)-s.Told.Load() < ShowEvery }

// IsProbe reports whether the peer only tests the root, and is no client.
func (s *Session) IsProbe() bool { return s.Marks.Has(MarkIsProbe) }

// Protocol returns the protocol version of the client, 0: unknown.
func (s *Session) Protocol() byte { return byte(s.Version.Load() >> 32) }

// PackVersion returns a version in the form of [Session.Version].
func PackVersion(protocol, major, minor byte, revision uint16) uint64 {
	return uint64(protocol)<<32 | uint64(major)<<24 | uint64(minor)<<16 | uint64(revision)
}

// UnpackVersion is the inverse of [PackVersion].
func UnpackVersion(v uint64) (protocol, major, minor byte, revision uint16) {
	return byte(v >> 32), byte(v >> 24), byte(v >> 16), uint16(v)
}

// TakeVersion gives a new session the version that the log has for its peer. The next HELLO, which names it, may be minutes away.
func (s *Session) TakeVersion(rec *table.Record) {
	if rec.Protocol != 0 {
		s.Version.Store(PackVersion(rec.Protocol, rec.Major, rec.Minor, rec.Revision))
	}
}
