package admin

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const oneDay = 24 * time.Hour

// timeUnits are the units that [ParseSeconds] reads. The longer words also have a plural.
var timeUnits = map[string]time.Duration{
	"ms": time.Millisecond,
	"s":  time.Second, "sec": time.Second, "second": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour,
	"d": oneDay, "day": oneDay,
	"w": 7 * oneDay, "week": 7 * oneDay,
	"month": 30 * oneDay,
	"y":     365 * oneDay, "year": 365 * oneDay,
}

var numberWithUnit = regexp.MustCompile(`^(\d{1,10}(?:\.\d+)?) ?([a-z]+) ?`)

// ParseSeconds reads a length of time, such as 90m, 8h, 30d, "1 day" or "2 hours 30 minutes". An empty text, 0 and "never" are 0.
func ParseSeconds(text string) (uint32, error) {
	const most = 10 * 366 * oneDay
	rest := strings.ToLower(strings.Join(strings.Fields(text), " "))
	if rest == "" || rest == "0" || rest == "never" {
		return 0, nil
	}
	var seconds float64
	for match := numberWithUnit.FindStringSubmatch(rest); match != nil; match = numberWithUnit.FindStringSubmatch(rest) {
		word := match[2]
		if len(word) > 2 {
			word = strings.TrimSuffix(word, "s")
		}
		unit, known := timeUnits[word]
		if !known {
			break
		}
		number, _ := strconv.ParseFloat(match[1], 64) // the pattern allows only numbers
		seconds += number * unit.Seconds()
		rest = rest[len(match[0]):]
	}
	if rest != "" || seconds < 1 || seconds > most.Seconds() {
		return 0, fmt.Errorf("%q is not a duration between a second and ten years: write 30m, 8h or 7d", text)
	}
	return uint32(seconds), nil
}

// SecondsText is the reverse of [ParseSeconds]. It uses the largest unit that divides the time, and returns "" for 0.
func SecondsText(seconds uint32) string {
	if seconds == 0 {
		return ""
	}
	for _, unit := range []string{"d", "h", "m"} {
		if size := uint32(timeUnits[unit] / time.Second); seconds%size == 0 {
			return fmt.Sprint(seconds/size, unit)
		}
	}
	return fmt.Sprint(seconds, "s")
}
