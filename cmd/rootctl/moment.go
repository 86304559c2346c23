package main

import (
	"strings"
	"time"
)

// parseMoment reads the value of --at. Without a zone, a time is in that of now. Without a date, it is the last such time.
func parseMoment(text string, now time.Time) (time.Time, error) {
	at, ok := readMoment(strings.Join(strings.Fields(text), " "), now)
	switch {
	case !ok || at.Year() < 2020:
		return time.Time{}, usageError("--at %q: write 14:02, \"2026-12-21 14:02:30\", 2026-12-21T13:02:30Z or \"15m ago\"", text)
	case at.After(now):
		return time.Time{}, usageError("--at %s is in the future: this machine has %s", stamp(at), stamp(now))
	}
	return at, nil
}

func readMoment(text string, now time.Time) (time.Time, bool) {
	if length, relative := strings.CutSuffix(text, " ago"); relative {
		d, err := time.ParseDuration(strings.ReplaceAll(length, " ", ""))
		return now.Add(-d), err == nil
	}
	text = strings.Replace(strings.Replace(strings.ToUpper(text), " UTC", "Z", 1), " ", "T", 1)
	for _, clock := range []string{"15:04", "15:04:05", "15:04Z07:00", "15:04:05Z07:00"} {
		if at, err := time.ParseInLocation("2006-01-02T"+clock, text, now.Location()); err == nil {
			return at, true
		}
		if at, err := time.ParseInLocation(clock, text, now.Location()); err == nil {
			zone := now.Location() // for the year 0, Parse takes the zone's oldest rules
			if _, offset := at.Zone(); strings.Contains(clock, "Z") {
				zone = time.FixedZone("", offset)
			}
			year, month, day := now.In(zone).Date()
			at = time.Date(year, month, day, at.Hour(), at.Minute(), at.Second(), at.Nanosecond(), zone)
			if at.After(now) {
				at = at.AddDate(0, 0, -1)
			}
			return at, true
		}
	}
	return time.Time{}, false
}
