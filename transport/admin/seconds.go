package admin

import (
	"fmt"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/human"
)

const (
	oneDay      = human.Day
	longestTime = 10 * 366 * oneDay
)

// ParseSeconds reads a length of time, such as 90m, 8h, 30d, "1 day" or "2 hours 30 minutes". An empty text, 0 and "never" are 0.
// It reads 6M as minutes. Where a person may mean months, warn or refuse if [human.ParseDuration] finds the text ambiguous.
func ParseSeconds(text string) (uint32, error) { return ParseShortSeconds(text) }

// ParseShortSeconds is [ParseSeconds] for a time that nobody gives in months, such as that of a watch. So 5M needs no warning.
func ParseShortSeconds(text string) (uint32, error) {
	return parseSeconds(text, human.ParseShortDuration)
}

func parseSeconds(text string, parse func(string) (time.Duration, error)) (uint32, error) {
	if word := strings.ToLower(strings.TrimSpace(text)); word == "" || word == "0" || word == "never" {
		return 0, nil
	}
	d, err := parse(text)
	if err != nil {
		return 0, err
	}
	if d < time.Second || d > longestTime {
		return 0, fmt.Errorf("%q is not a duration between a second and ten years: write 30m, 8h or 7d", text)
	}
	return uint32(d / time.Second), nil
}

// ParseAccessEnd returns the seconds until an access ends. It reads what [ParseSeconds] reads, a date such as 2027-03-31, which includes
// that day, and a time such as "2027-03-31 18:00". Without a zone, these are in the zone of now. It refuses 6M and the like.
func ParseAccessEnd(text string, now time.Time) (uint32, error) {
	end, isDate := human.ParseEnd(text, now.Location())
	if !isDate {
		return parseSeconds(text, human.ParseDuration)
	}
	left := end.Sub(now)
	if left < time.Second || left > longestTime {
		return 0, fmt.Errorf("%q is not within the next ten years: it is %s now", text, human.Stamp(now))
	}
	return uint32(left / time.Second), nil
}

// SecondsText is the reverse of [ParseSeconds]. It uses the largest unit that divides the time, and returns "" for 0.
func SecondsText(seconds uint32) string {
	switch {
	case seconds == 0:
		return ""
	case seconds%3600 == 0:
		return human.Duration(time.Duration(seconds) * time.Second)
	case seconds%60 == 0:
		return fmt.Sprint(seconds/60, "m")
	}
	return fmt.Sprint(seconds, "s")
}
