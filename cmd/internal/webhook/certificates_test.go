package webhook

import (
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
)

func TestCertificateIsReportedOnceADay(t *testing.T) {
	start, ending := time.Now(), []string{"the certificate of the pages expires"}
	var last time.Time
	for _, step := range []struct {
		hour     int
		expiring []string
		events   int
	}{{0, nil, 0}, {1, ending, 1}, {2, nil, 0}, {24, ending, 0}, {26, ending, 1}, {60, nil, 0}} {
		now := start.Add(time.Duration(step.hour) * time.Hour)
		got := certificateChanges(&fsm.State{}, now, step.expiring, last)
		if len(got) > 0 {
			last = now
		}
		if len(got) != step.events {
			t.Errorf("hour %d: %d events, want %d", step.hour, len(got), step.events)
		}
	}
}
