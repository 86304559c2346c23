package admin

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var wholeDays = regexp.MustCompile(`^(\d{1,4})d(.*)$`)

// ParseSeconds reads a length of time, such as 90m, 8h or 30d. An empty text, 0 and "never" are 0.
func ParseSeconds(text string) (uint32, error) {
	const day, most = 24 * time.Hour, 10 * 366
	rest, days := strings.ToLower(strings.Join(strings.Fields(text), "")), 0
	if rest == "" || rest == "0" || rest == "never" {
		return 0, nil
	}
	if m := wholeDays.FindStringSubmatch(rest); m != nil {
		days, _ = strconv.Atoi(m[1]) // digits
		rest = "0s" + m[2]
	}
	d, err := time.ParseDuration(rest)
	if total := d + time.Duration(days)*day; err == nil && d <= most*day && total >= time.Second && total <= most*day {
		return uint32(total.Seconds()), nil
	}
	return 0, fmt.Errorf("%q is not a duration between a second and ten years: write 30m, 8h or 7d", text)
}
