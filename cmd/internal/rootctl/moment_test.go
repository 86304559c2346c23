package rootctl

import (
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/backup"
)

var momentNow = time.Date(2026, 12, 21, 15, 0, 0, 0, time.FixedZone("CET", 3600))

func TestMoment(t *testing.T) {
	for text, want := range map[string]string{
		"14:02":                           "2026-12-21T13:02:00Z",
		" 9:05:30 ":                       "2026-12-21T08:05:30Z",
		"23:00":                           "2026-12-20T22:00:00Z",
		"13:02 utc":                       "2026-12-21T13:02:00Z",
		"2026-12-01  14:02":               "2026-12-01T13:02:00Z",
		"2026-12-01 14:02:30 UTC":         "2026-12-01T14:02:30Z",
		"2026-12-01T14:02:30.125Z":        "2026-12-01T14:02:30.125Z",
		"2026-12-01T14:02:30-05:00":       "2026-12-01T19:02:30Z",
		"1h 15m ago":                      "2026-12-21T12:45:00Z",
		"2026-12-22 00:00":                "is in the future",
		"-5m ago":                         "is in the future",
		"2026-12-01":                      "2026-11-30T23:00:00Z",
		"5 minutes ago":                   "2026-12-21T13:55:00Z",
		"1d ago":                          "2026-12-20T14:00:00Z",
		"1d 3h ago":                       "2026-12-20T11:00:00Z",
		"1h30m ago":                       "2026-12-21T12:30:00Z",
		"1.5h ago":                        "2026-12-21T12:30:00Z",
		"an hour and 5 minutes ago":       "2026-12-21T12:55:00Z",
		"2 Weeks ago":                     "2026-12-07T14:00:00Z",
		"now":                             "2026-12-21T14:00:00Z",
		"yesterday 14:02":                 "2026-12-20T13:02:00Z",
		"14:02 +0100":                     "2026-12-21T13:02:00Z",
		"14:02+05:30":                     "2026-12-21T08:32:00Z",
		"14:02 CET":                       "2026-12-21T13:02:00Z",
		"2026-12-01 14:02:30 -0500":       "2026-12-01T19:02:30Z",
		"2026-12-01T14:02:30+01":          "2026-12-01T13:02:30Z",
		"2026-12-01 14:02:30 +0900 JST":   "2026-12-01T05:02:30Z",
		"20261201T140230Z":                "2026-12-01T14:02:30Z",
		"Tue Dec  1 14:02:30 CET 2026":    "2026-12-01T13:02:30Z",
		"Tue, 01 Dec 2026 14:02:30 -0500": "2026-12-01T19:02:30Z",
		"Dec 01 14:02:30":                 "2026-12-01T13:02:30Z",
		"Dec 24 14:02":                    "2025-12-24T13:02:00Z",
		"@1796133750":                     "2026-12-01T14:02:30Z",
		"20261201-140230":                 "2026-12-01T14:02:30Z",
		"Feb 30 14:02":                    "write 14:02",
		"@1796133750000":                  "write 14:02",
		"14:02 PST":                       "write 14:02",
		"14:02 +2500":                     "write 14:02",
		"5 months ago":                    "2026-07-24T14:00:00Z",
		"5 ago":                           "write 14:02",
		"99999999999 weeks ago":           "write 14:02",
		"0026-12-01 14:02":                "write 14:02",
		"yesterday":                       "write 14:02",
	} {
		at, err := parseMoment(text, momentNow)
		if got := at.UTC().Format(time.RFC3339Nano); got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %s, %v; want %s", text, got, err, want)
		}
	}
}

// Each form in which rootd and rootctl print a time means the same moment to --at, in any zone.
func TestPrintedTimesAreMoments(t *testing.T) {
	at := time.Date(2026, 12, 1, 14, 0, 0, 0, time.UTC)
	inTokyo := momentNow.In(time.FixedZone("JST", 9*3600))
	for _, text := range []string{
		stamp(at), exactStamp(at), backup.ExactTime(at.UnixMilli()), at.Format(admission.TimeFormat), at.Format("2006-01-02 15:04Z"),
		at.Format(time.RFC3339Nano), at.In(momentNow.Location()).Format(time.RFC3339), at.String(), ago(inTokyo, at),
	} {
		if got, err := parseMoment(text, inTokyo); err != nil || !got.Equal(at) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

func FuzzMoment(f *testing.F) {
	for _, seed := range []string{"14:02", "2026-12-01T14:02:30.125+01:00", "15m ago", "1 day, 2 hours ago", "yesterday 9:05 +0100"} {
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
