package recovery

import "github.com/rootd/rootd/packetpath/internal/timing"

const (
	// Silence is widespread if at least so many keepalives, and at least one in so many, were missing within two seconds.
	leastMissing = 8
	missingOneIn = 10

	// Patience is the time for which a device gets ECHOs while silence is widespread. It outlasts a gap of two seconds. After
	// a longer one, the checks of the member and its endpoints have come to their own decision.
	Patience = 2*timing.Second + timing.Jitter
)

// Silence notices when the keepalives of many devices are missing at once. The cause is then probably at the member, and may be over in a
// moment. Judged one by one, each of these devices would be reset and moved. The zero value is ready. One goroutine owns it.
type Silence struct {
	second          int64
	current, before keepaliveCounts
	widespreadUntil int64 // ms
}

type keepaliveCounts struct{ due, missing int }

// Note counts a keepalive that was due.
func (s *Silence) Note(hasCome bool, now int64) {
	if second := now / 1000; second != s.second {
		s.before = keepaliveCounts{}
		if second == s.second+1 {
			s.before = s.current
		}
		s.second, s.current = second, keepaliveCounts{}
	}
	s.current.due++
	if hasCome {
		return
	}
	s.current.missing++
	due, missing := s.current.due+s.before.due, s.current.missing+s.before.missing
	if missing >= leastMissing && missing*missingOneIn >= due {
		s.widespreadUntil = now + Patience
	}
}

// IsWidespread reports whether that has happened within [Patience].
func (s *Silence) IsWidespread(now int64) bool { return now < s.widespreadUntil }
