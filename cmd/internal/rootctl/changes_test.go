package rootctl

import (
	"testing"
	"time"
)

func TestSince(t *testing.T) {
	const hour, refused = 3600, -1
	now := time.Date(2026, 12, 21, 14, 0, 0, 0, time.UTC)
	for text, want := range map[string]int{
		"":                     0,
		"8h":                   8 * hour,
		"1h30m":                5400,
		"7d":                   7 * 24 * hour,
		" 2 hours ago":         2 * hour,
		"today":                14 * hour,
		"Yesterday":            38 * hour,
		"2026-12-21":           14 * hour,
		"2026-12-21 13:00:00Z": hour, // as the list prints it
		"2026-12-22":           refused,
		"0s":                   refused,
		"7":                    refused,
		"lately":               refused,
	} {
		got, err := secondsSince(text, now)
		if err != nil {
			got = refused
		}
		if got != want {
			t.Errorf("--since %q: %d seconds, %v; want %d", text, got, err, want)
		}
	}
}
