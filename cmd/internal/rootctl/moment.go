package rootctl

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/human"
)

// parseMoment reads the value of --at. Without a zone, a time is in that of now. Without a date, it is the last such time. A date alone is
// the start of that day.
func parseMoment(text string, now time.Time) (time.Time, error) {
	at, ok := readMoment(strings.ToUpper(strings.Join(strings.Fields(text), " ")), now)
	switch {
	case !ok || at.Year() < 2020 || at.UTC().Year() < 2020:
		return time.Time{}, usageError("--at %q: write 14:02, \"2026-12-21 14:02:30\", 2026-12-21T13:02:30Z or \"15 minutes ago\"", text)
	case at.After(now):
		return time.Time{}, usageError("--at %s is in the future: this machine has %s", stamp(at), stamp(now))
	}
	return at, nil
}

// readMoment reads a text in upper case, with single blanks.
func readMoment(text string, now time.Time) (time.Time, bool) {
	if length, relative := strings.CutSuffix(text, " AGO"); relative {
		d, err := human.ParseShortDuration(length)
		return now.Add(-d), err == nil
	}
	if text == "NOW" {
		return now, true
	}
	if seconds, unix := strings.CutPrefix(text, "@"); unix {
		n, err := strconv.ParseUint(seconds, 10, 32)
		return time.Unix(int64(n), 0), err == nil
	}
	for _, layout := range []string{"20060102T150405Z", "20060102-150405"} { // in the names of files, in UTC
		if at, err := time.Parse(layout, text); err == nil {
			return at, true
		}
	}
	text, zone, ok := cutZone(withNumericDate(text, now), now)
	if !ok {
		return time.Time{}, false
	}
	for word, days := range map[string]int{"TODAY ": 0, "YESTERDAY ": -1} {
		if clock, found := strings.CutPrefix(text, word); found {
			text = now.In(zone).AddDate(0, 0, days).Format(time.DateOnly) + " " + clock
		}
	}
	return readWallTime(strings.Replace(text, "T", " ", 1), zone, now)
}

// namedMonth matches the times of date, journalctl and mail: [MON] DEC 21 14:02:30 [CET 2026], or [MON,] 21 DEC 2026 14:02:30 [+0100].
var namedMonth = regexp.MustCompile(`^(?:[A-Z]{3},? )?([A-Z]{3} \d\d?|\d\d? [A-Z]{3})(?:,? (\d{4}))? (\d\d?:.*?)(?: (\d{4}))?$`)

// withNumericDate rewrites a time that has the name of a month. Without a year, it is the last such day.
func withNumericDate(text string, now time.Time) string {
	m := namedMonth.FindStringSubmatch(text)
	if m == nil {
		return text
	}
	for _, layout := range []string{"Jan 2", "2 Jan"} {
		day, err := time.Parse(layout, m[1])
		if err != nil {
			continue
		}
		year, monthAndDay := now.Year(), day.Format("01-02")
		if monthAndDay > now.Format("01-02") {
			year--
		}
		return cmp.Or(m[2], m[4], strconv.Itoa(year)) + "-" + monthAndDay + " " + m[3]
	}
	return text
}

func readWallTime(text string, zone *time.Location, now time.Time) (time.Time, bool) {
	for _, layout := range []string{time.DateOnly, "2006-01-02 15:04", time.DateTime} {
		if at, err := time.ParseInLocation(layout, text, zone); err == nil {
			return at, true
		}
	}
	for _, layout := range []string{"15:04", time.TimeOnly} {
		if clock, err := time.Parse(layout, text); err == nil {
			year, month, day := now.In(zone).Date()
			at := time.Date(year, month, day, clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), zone)
			if at.After(now) {
				at = at.AddDate(0, 0, -1)
			}
			return at, true
		}
	}
	return time.Time{}, false
}

// zoneAfterClock matches an offset, which the name of a zone may follow, or a name alone.
var zoneAfterClock = regexp.MustCompile(`^(.*:\d\d(?:[.,]\d+)?) ?(?:(?:UTC|GMT)?([+-])(\d\d?)(?::?([0-5]\d))?(?: [A-Z]{1,5})?|([A-Z]{1,5}))$`)

// cutZone removes the zone from the end of a time. Of the names of zones it knows UTC and the machine's own, because others are ambiguous.
func cutZone(text string, now time.Time) (rest string, zone *time.Location, ok bool) {
	m := zoneAfterClock.FindStringSubmatch(text)
	if m == nil {
		return text, now.Location(), true
	}
	rest, sign, name := m[1], m[2], m[5]
	switch name {
	case "":
		hours, _ := strconv.Atoi(m[3])   // they are digits
		minutes, _ := strconv.Atoi(m[4]) // 0 without any
		offset := hours*3600 + minutes*60
		if sign == "-" {
			offset = -offset
		}
		return rest, time.FixedZone("", offset), hours < 24
	case "Z", "UTC", "GMT":
		return rest, time.UTC, true
	}
	for months := range 12 { // in summer it has another name
		if own, offset := now.AddDate(0, -months, 0).Zone(); strings.EqualFold(own, name) {
			return rest, time.FixedZone(own, offset), true
		}
	}
	return "", nil, false
}
