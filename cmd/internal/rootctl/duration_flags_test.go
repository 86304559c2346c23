package rootctl

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestEveryDurationFlagTakesDays(t *testing.T) {
	found := 0
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() != "duration" {
				return
			}
			found++
			for text, same := range map[string]string{"7d": "168h", "2w": "336h", "1d12h": "36h", "7 days": "168h"} {
				err := f.Value.Set(text)
				got := f.Value.String()
				if sameErr := f.Value.Set(same); err != nil || sameErr != nil || got != f.Value.String() {
					t.Errorf("%s --%s: %s is %s, %v; %s is %s, %v", c.CommandPath(), f.Name, text, got, err, same, f.Value, sameErr)
				}
			}
			_, isShort := f.Value.(*shortSecondsFlag)
			if err := f.Value.Set("1M"); (err == nil) != isShort {
				t.Errorf("%s --%s 1M: %v", c.CommandPath(), f.Name, err)
			}
		})
		for _, child := range c.Commands() {
			walk(child)
		}
	}
	walk(newRoot(&env{getenv: func(string) string { return "" }, now: time.Now}))
	if found < 20 {
		t.Errorf("only %d flags take a duration", found)
	}
}

func TestAccessEndsAtADate(t *testing.T) {
	now := time.Date(2027, 3, 30, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"8h": "8h 0m", "never": "0", "2027-03-30": "12h 0m", "2027-03-31 18:00": "1d 6h", "2027-03-30T12:00:00Z": "1h 0m",
		"2027-03-29": "not within the next ten years", "2099-01-01": "not within the next ten years",
	} {
		f := accessEndFlag{env: &env{now: func() time.Time { return now }}}
		if err := f.Set(text); (err == nil && f.String() != want) || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("--for %s: %s, %v; want %s", text, f.String(), err, want)
		}
	}
}

func TestSinceRefusesAmbiguousMonths(t *testing.T) {
	if _, err := secondsSince("6M", time.Now()); err == nil || !strings.Contains(err.Error(), "minutes or months") {
		t.Errorf("--since 6M: %v", err)
	}
}
