// Package human reads and writes durations, times, numbers and lists in the forms that operators type and read. All flags, settings, files
// and forms use it, so that a form that works in one place works in all.
//
// The log does not use it: members of all versions must read an entry in the same way.
package human

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Day is 24 hours, also when the clocks change.
const Day = 24 * time.Hour

// units has the units in the singular. Those of more than one letter also have a plural.
var units = map[string]time.Duration{
	"ms": time.Millisecond,
	"s":  time.Second, "sec": time.Second, "second": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour,
	"d": Day, "day": Day,
	"w": 7 * Day, "week": 7 * Day,
	"mo": 30 * Day, "month": 30 * Day,
	"y": 365 * Day, "year": 365 * Day,
}

var (
	// durationPart matches an amount, its unit, and what separates them from the next part.
	durationPart = regexp.MustCompile(`^(?:(\d+(?:\.\d+)?) ?|an? )([a-z]+)(?:,? (?:and )?)?`)
	// likelyMonths matches a capital M with a usual number of months, if no hours or seconds stand beside it. 30M and 1H5M are minutes.
	likelyMonths = regexp.MustCompile(`^(?:\d+ ?[yY] ?)?([1-9]|1[0-2]|18|24|36) ?M(?: ?\d+ ?[wWdD])*$`)
	bareNumber   = regexp.MustCompile(`^\d+$`)
)

// ErrAmbiguous is the error for a duration such as 6M, which other programs read as months.
var ErrAmbiguous = errors.New("can mean minutes or months")

// ParseDuration reads a duration such as 500ms, 90m, 1d12h, 2w, "7 days" or "an hour and 5 minutes". A month has 30 days, and a year 365.
// Each text that [time.ParseDuration] accepts has the same value here, so the result can be negative.
func ParseDuration(text string) (time.Duration, error) {
	if m := likelyMonths.FindStringSubmatch(singleSpaced(text)); m != nil {
		return 0, fmt.Errorf("%q %w: write %sm or %[3]smo", text, ErrAmbiguous, m[1])
	}
	return ParseShortDuration(text)
}

// ParseShortDuration is [ParseDuration] for a value that nobody gives in months. So 5M is five minutes.
func ParseShortDuration(text string) (time.Duration, error) {
	words := strings.ToLower(singleSpaced(text))
	if d, err := time.ParseDuration(words); err == nil {
		return d, nil
	}
	if bareNumber.MatchString(words) {
		return 0, fmt.Errorf("%q has no unit: write %ss or %[2]sm, %[2]sh or %[2]sd", text, words)
	}
	sum, ok := sumParts(words)
	if !ok {
		return 0, fmt.Errorf("%q is not a duration, such as 25s, 10m, 8h or 7d", text)
	}
	if sum >= math.MaxInt64 {
		return 0, fmt.Errorf("%q is too long: the limit is 292 years", text)
	}
	return time.Duration(math.Round(sum)), nil
}

// sumParts returns the nanoseconds of a text in lower case.
func sumParts(text string) (sum float64, ok bool) {
	for rest := text; rest != ""; {
		m := durationPart.FindStringSubmatch(rest)
		if m == nil {
			return 0, false
		}
		word := m[2]
		if len(word) > 2 {
			word = strings.TrimSuffix(word, "s")
		}
		unit, known := units[word]
		if !known {
			return 0, false
		}
		amount := 1.0
		if m[1] != "" {
			amount, _ = strconv.ParseFloat(m[1], 64) // too many digits give infinity
		}
		sum, rest = sum+amount*float64(unit), rest[len(m[0]):]
	}
	return sum, text != ""
}

func singleSpaced(text string) string { return strings.Join(strings.Fields(text), " ") }

// ParseEnd reads the date or time at which something ends: 2027-03-31, "2027-03-31 18:00" or RFC 3339. A date includes its whole day.
func ParseEnd(text string, zone *time.Location) (end time.Time, ok bool) {
	text = strings.ToUpper(singleSpaced(text))
	if day, err := time.ParseInLocation(time.DateOnly, text, zone); err == nil {
		return day.AddDate(0, 0, 1), true
	}
	text = strings.Replace(text, " ", "T", 1)
	for _, layout := range []string{"2006-01-02T15:04", "2006-01-02T15:04:05", "2006-01-02T15:04Z07:00", time.RFC3339} {
		if end, err := time.ParseInLocation(layout, text, zone); err == nil {
			return end, true
		}
	}
	return time.Time{}, false
}

// Duration formats a duration exactly, so that [ParseDuration] returns the same value: 500ms, 1h30m, 36h, 7d.
func Duration(d time.Duration) string {
	if d > 0 && d%Day == 0 {
		return fmt.Sprintf("%dd", d/Day)
	}
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}
