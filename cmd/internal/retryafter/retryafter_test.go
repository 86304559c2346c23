package retryafter

import (
	"net/http"
	"testing"
	"time"
)

func FuzzPause(f *testing.F) {
	const limit = 6 * time.Hour
	now := time.Date(2026, 3, 2, 9, 0, 0, 0, time.UTC)
	known := map[string]time.Duration{
		"": 0, "120": 2 * time.Minute, "0.5": time.Second / 2, "-1": 0, "soon": 0, "NaN": 0, "4000000000": limit, "1e30": limit,
		"Mon, 02 Mar 2026 09:05:00 GMT": 5 * time.Minute, "Mon, 02 Mar 2026 08:00:00 GMT": 0, "Tue, 03 Mar 2026 09:00:00 GMT": limit,
	}
	for value := range known {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		got := Pause(http.Header{"Retry-After": {value}}, now, limit)
		if want, ok := known[value]; ok && got != want || got < 0 || got > limit {
			t.Errorf("%q: %v", value, got)
		}
		withDate := http.Header{"Retry-After": {value}, "Date": {now.Format(http.TimeFormat)}}
		if other := Pause(withDate, now.AddDate(1, 0, 0), limit); other != got {
			t.Errorf("%q: %v, but %v with a wrong clock", value, got, other)
		}
	})
}
