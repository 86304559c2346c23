package loss

import (
	"math/rand/v2"
	"strings"
	"testing"
)

// historyOf reads probes, the oldest first: + was answered, and - was not.
func historyOf(probes string) (h History) {
	for _, result := range probes {
		h = h.Add(result == '+')
	}
	return h
}

func TestNeeded(t *testing.T) {
	const least, most = 4, 24
	for _, c := range []struct {
		name, probes   string
		missed, needed int
	}{
		{"no probes", "", 0, least},
		{"a failure of a good path", "++++----", 4, least},
		{"a recent loss", "+-+--", 2, 6},
		{"an old loss", "-" + strings.Repeat("+", 40) + "-", 1, least},
		{"a tenth is lost", strings.Repeat("-+++++++++", 6), 0, 6},
		{"half is lost", strings.Repeat("-+", 20) + "---", 3, 17},
		{"nearly all are lost", strings.Repeat("-------+", 8), 0, most},
		{"the loss is forgotten", "-+-+-+" + strings.Repeat("+", 64), 0, least},
		{"a long failure", "-+-+" + strings.Repeat("-", 100), 64, least},
	} {
		h := historyOf(c.probes)
		if missed, needed := h.Missed(), h.Needed(least, most); missed != c.missed || needed != c.needed {
			t.Errorf("%s: %d missed and %d needed, want %d and %d", c.name, missed, needed, c.missed, c.needed)
		}
	}
}

// With 30 % loss in each direction, half of all probes get no answer. Four in a row are then missed once in 30 probes.
func TestSteadyLossIsRarelyAFailure(t *testing.T) {
	const probes = 100_000
	random, h, alarms := rand.New(rand.NewPCG(1, 1)), historyOf("-+-+-+-+"), 0
	for range probes {
		h = h.Add(random.Float64() < 0.7*0.7)
		if h.Failed(4, 24) {
			alarms++
		}
	}
	if alarms > probes/5000 {
		t.Errorf("%d false alarms in %d probes", alarms, probes)
	}
}
