package packetpath_test

import (
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
)

// liveWithPulseEvery handles packets for some minutes, with a keepalive after each period.
func (c *probedClient) liveWithPulseEvery(period time.Duration, minutes int) {
	for range time.Duration(minutes) * time.Minute / period {
		c.sendPulse()
		c.liveFor(period)
	}
}

// liveFor is like live, which may take 2 s more.
func (c *probedClient) liveFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		if b, from := c.datagramBefore(end); b != nil {
			c.handle(b, from)
		}
	}
}

func TestThePauseOfAStandbyFollowsTheClientAndItsNAT(t *testing.T) {
	const ordinary, lowBandwidth = 5 * time.Second, 25 * time.Second
	const usual, long, longest = 20 * time.Second, 46 * time.Second, 97 * time.Second // a visit comes every 5 s, and sends the ECHO early
	for _, c := range []struct {
		name              string
		level             string
		before, keepalive time.Duration
		natStaysOpen      time.Duration
		want              time.Duration
	}{
		{"an ordinary client", "8", ordinary, ordinary, time.Minute, usual},
		{"low-bandwidth mode", "8", ordinary, lowBandwidth, 2 * time.Minute, longest},
		{"a NAT that stays open for much longer", "8", ordinary, lowBandwidth, time.Hour, longest},
		{"a NAT that closes in the longest pause", "8", ordinary, lowBandwidth, time.Minute, long},
		{"that mode has ended", "8", lowBandwidth, ordinary, time.Minute, usual},
		{"a NAT that closes in the long pause", "8", ordinary, lowBandwidth, 30 * time.Second, usual},
		{"the standby may be of level 7", "7", ordinary, lowBandwidth, time.Minute, usual},
	} {
		t.Run(c.name, func(t *testing.T) {
			withStandbys(t, 100, func(l *lab) {
				l.Apply(&fsm.Set{Key: "feature_level", Value: c.level})
				behindNAT := l.clientAt(0, 1, "192.0.2.7:40000")
				l.behindNATFor(behindNAT.addr, c.natStaysOpen)
				device := started(behindNAT)
				device.liveWithPulseEvery(c.before, 5)
				device.liveWithPulseEvery(c.keepalive, 5)

				echoes := func() uint64 { return l.nodes[1].Root.Stats().Counters[packetpath.KeepWarmSent] }
				began, echoesBefore, reopeningsBefore := time.Now(), echoes(), device.rendezvous
				device.liveWithPulseEvery(c.keepalive, 30)
				pause := time.Since(began) / time.Duration(max(1, echoes()-echoesBefore))
				if (pause-c.want).Abs() > c.want/10 || device.rendezvous != reopeningsBefore {
					t.Errorf("an ECHO every %v, want %v; the NAT was opened %d times more", pause, c.want, device.rendezvous-reopeningsBefore)
				}
				if !device.failsOver() {
					t.Error("no redirect")
				}
			})
		})
	}
}
