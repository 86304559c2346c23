package swarm

import (
	"fmt"
	"time"
)

// MaxLag is the delay of the swarm from which its figures do not count. A root takes a keepalive that is about a second late for a sign of
// a broken path, and resets the client. The resets are more work for the swarm, which then falls further behind.
const MaxLag = 500 * time.Millisecond

// noteLag records how late a timer or a datagram can have been handled in the round that has just ended. At worst, it was due just after
// the previous round began.
func (s *shard) noteLag(roundBegan time.Time) {
	if !s.lastRound.IsZero() {
		lag := time.Since(s.lastRound)
		s.count.lag.add(lag)
		s.recentLag = max(s.recentLag, lag)
		if s.outage != nil {
			s.outage.lag = max(s.outage.lag, lag)
		}
	}
	s.lastRound = roundBegan
}

// overflowed returns the number of datagrams that the kernel has dropped, because the swarm did not read them in time.
func (s *Swarm) overflowed() (n uint64) {
	for _, sh := range s.shards {
		for _, c := range sh.conns {
			n += c.Stats().Overflowed
		}
	}
	return n
}

// Overload returns a warning if the swarm itself has not kept up, or else "".
func Overload(lag time.Duration, overflowed uint64) string {
	if lag < MaxLag && overflowed == 0 {
		return ""
	}
	return fmt.Sprintf("the simulated clients were short of CPU: they were up to %s late, and their sockets dropped %d datagrams. "+
		"A root resets clients whose keepalives are late, so the figures do not describe the root. Use fewer clients, or more idle cores",
		short(lag), overflowed)
}
