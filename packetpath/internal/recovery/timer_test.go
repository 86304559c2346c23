package recovery

import (
	"math/rand/v2"
	"testing"

	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// The model is a map of the times that Add has returned.
func TestTimerAgainstModel(t *testing.T) {
	for seed := range uint64(20) {
		random, model := rand.New(rand.NewPCG(seed, 0)), map[vl1.Address]int64{}
		var timer Timer
		for device, now := vl1.Address(1), int64(start); device < 1000; device, now = device+1, now+random.Int64N(1<<random.IntN(15)) {
			timer.Ring(now, func(alarms []Alarm) {
				for _, a := range alarms {
					if ms, isSet := model[a.Device]; !isSet || ms > now {
						t.Fatalf("seed %d: at %d, an alarm rings that is set (%t) for %d", seed, now, isSet, ms)
					}
					delete(model, a.Device)
				}
			})
			delay := random.Int64N(10 * timing.Second)
			model[device] = timer.Add(Alarm{Device: device}, now+delay)
			if late := model[device] - now - delay; late > TimerTick || (late < 0 && delay <= timing.KeepaliveOverdue) {
				t.Fatalf("seed %d: an alarm in %d ms is %d ms late", seed, delay, late)
			}

			earliest := model[device]
			for _, ms := range model {
				earliest = min(earliest, ms)
			}
			if next, ok := timer.Next(); !ok || next != earliest || next <= now {
				t.Fatalf("seed %d: at %d, the next alarm is at %d (%t), want %d", seed, now, next, ok, earliest)
			}
		}
	}
}
