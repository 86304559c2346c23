package agent

import (
	"strings"
	"testing"
	"time"
)

func TestEndOfBackupsIsNamed(t *testing.T) {
	now := time.Now()
	if got := neglected(now.Add(-80*time.Hour).UnixMilli(), now); len(got) != 1 || !strings.Contains(got[0], "3 days old") {
		t.Errorf("after 80 hours: %q", got)
	}
	for _, taken := range []int64{0, now.Add(-time.Hour).UnixMilli(), now.Add(time.Hour).UnixMilli()} {
		if got := neglected(taken, now); got != nil {
			t.Errorf("taken at %d: %q", taken, got)
		}
	}
}
