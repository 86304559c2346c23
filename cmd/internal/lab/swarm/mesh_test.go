package swarm

import (
	"io"
	"strings"
	"testing"
	"time"
)

func TestLateMeshReportsNoFigure(t *testing.T) {
	t.Parallel()
	flags := "-synthetic -loopback -clients 4 -mesh 1s -ramp 0s -warmup 0s -duration 1ms -planet " + startRoot(t, nil)
	cfg, err := parseFlags(strings.Fields(flags), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	ids, err := cfg.loadOrMake(io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	s, err := newSwarm(cfg, ids)
	if err != nil {
		t.Fatal(err)
	}
	s.shards[0].count.lag.add(MaxLag)
	r, err := s.run(t.Context(), func(time.Duration, *counters) {})
	if r != nil || err == nil || !strings.Contains(err.Error(), "short of CPU") {
		t.Errorf("report %+v, error %v; want only an error about the swarm", r, err)
	}
}
