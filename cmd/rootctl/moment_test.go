package main

import (
	"strings"
	"testing"
	"time"
)

var momentNow = time.Date(2026, 12, 21, 15, 0, 0, 0, time.FixedZone("CET", 3600))

func TestMoment(t *testing.T) {
	for text, want := range map[string]string{
		"14:02":                     "2026-12-21T13:02:00Z",
		" 9:05:30 ":                 "2026-12-21T08:05:30Z",
		"23:00":                     "2026-12-20T22:00:00Z",
		"13:02 utc":                 "2026-12-21T13:02:00Z",
		"2026-12-01  14:02":         "2026-12-01T13:02:00Z",
		"2026-12-01 14:02:30 UTC":   "2026-12-01T14:02:30Z",
		"2026-12-01T14:02:30.125Z":  "2026-12-01T14:02:30.125Z",
		"2026-12-01T14:02:30-05:00": "2026-12-01T19:02:30Z",
		"1h 15m ago":                "2026-12-21T12:45:00Z",
		"2026-12-22 00:00":          "is in the future",
		"-5m ago":                   "is in the future",
		"2026-12-01":                "write 14:02",
		"0026-12-01 14:02":          "write 14:02",
		"yesterday":                 "write 14:02",
	} {
		at, err := parseMoment(text, momentNow)
		if got := at.UTC().Format(time.RFC3339Nano); got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %s, %v; want %s", text, got, err, want)
		}
	}
}

func FuzzMoment(f *testing.F) {
	for _, seed := range []string{"14:02", "2026-12-01T14:02:30.125+01:00", "15m ago"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		at, err := parseMoment(text, momentNow)
		if err != nil {
			return
		}
		if again, err := parseMoment(at.Format(time.RFC3339Nano), momentNow); at.After(momentNow) || err != nil || !again.Equal(at) {
			t.Errorf("%q is %v, and then %v, %v", text, at, again, err)
		}
	})
}
