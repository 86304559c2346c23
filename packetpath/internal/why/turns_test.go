package why

import (
	"testing"
	"time"
)

func TestTurns(t *testing.T) {
	const ms = time.Millisecond
	sends := Report{Seen: SendsToPeer}
	for name, c := range map[string]struct {
		seen      Observation // from 300 ms after the beginning of the turn
		lasts     time.Duration
		wantDelay time.Duration
		wantDead  bool
	}{
		"frames arrive":       {seen: Observation{Sender: sends, Receiver: Report{Seen: HearsPeer}}, lasts: 300 * ms, wantDelay: 300 * ms},
		"a member relays":     {seen: Observation{Sender: sends, Receiver: Report{Relayed: 1}}, lasts: 300 * ms, wantDelay: 300 * ms},
		"frames vanish":       {seen: Observation{Sender: sends}, lasts: leastTurn, wantDead: true},
		"no frame leaves":     {lasts: leastTurn},
		"a far receiver":      {seen: Observation{Sender: sends, Receiver: Report{RoundTrip: 200 * ms}}, lasts: 1200 * ms, wantDead: true},
		"a very far receiver": {seen: Observation{Sender: sends, Receiver: Report{RoundTrip: 900 * ms}}, lasts: longestTurn, wantDead: true},
	} {
		const began = 5 * time.Second
		var turns Turns
		waited, seen := time.Duration(0), new(Observation)
		for !turns.ReceiverMayBegin(seen, began+waited) {
			waited += 100 * ms
			if waited >= 300*ms {
				seen = &c.seen
			}
		}
		restored := &Observation{Sender: sends, Receiver: Report{Seen: HearsPeer}}
		turns.ReceiverMayBegin(restored, began+time.Minute)
		if waited != c.lasts || turns.Delay != c.wantDelay || turns.FoundDeadPath != c.wantDead {
			t.Errorf("%s: the turn lasts %v, and ends with %+v", name, waited, turns)
		}
	}
}
