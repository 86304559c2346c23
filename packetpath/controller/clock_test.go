package controller

import (
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/network"
)

func TestWhichStepNeedsNewCertificates(t *testing.T) {
	for _, c := range []struct {
		name         string
		step, window time.Duration
		want         bool
	}{
		{"a member was down for two minutes", 2 * time.Minute, network.DefaultWindow, false},
		{"the same, with a short window", 2 * time.Minute, 5 * time.Minute, true},
		{"the cluster was off for an hour", time.Hour, network.DefaultWindow, true},
		{"the time was set back", -time.Hour, network.DefaultWindow, false},
	} {
		if got := needsNewCertificates(c.step.Milliseconds(), c.window); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
