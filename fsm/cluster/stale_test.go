package cluster

import (
	"testing"
	"time"
)

func TestAgeOfTheView(t *testing.T) {
	now := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	const year, running = 365 * 24 * time.Hour, time.Minute
	for _, c := range []struct {
		name                      string
		confirmed, stored, logged time.Time
		want                      time.Duration
		known                     bool
	}{
		{"confirmed since the start", ago(time.Second), ago(time.Hour), ago(year), time.Second, true},
		{"restart, the leader's clock is behind", time.Time{}, ago(time.Hour), ago(year), time.Hour, true},
		{"restart, the leader's clock is ahead", time.Time{}, ago(time.Hour), ago(-year), time.Hour, true},
		{"restart without the file", time.Time{}, time.Time{}, ago(time.Hour), time.Hour, true},
		{"the clock was ahead before the restart", time.Time{}, ago(-year), ago(time.Hour), time.Hour, true},
		{"the clock was set back", time.Time{}, ago(-year), ago(-year), running, false},
		{"empty log", time.Time{}, time.Time{}, time.Time{}, running, false},
	} {
		a := viewAge{opened: ago(running), stored: c.stored, logged: c.logged}
		if age, known := a.at(now, c.confirmed); age != c.want || known != c.known {
			t.Errorf("%s: at() = %s, %v; want %s, %v", c.name, age, known, c.want, c.known)
		}
	}
}
