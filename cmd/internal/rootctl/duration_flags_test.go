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
	var stderr strings.Builder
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
			checkCapitalM(t, c, f, &stderr)
		})
		for _, child := range c.Commands() {
			walk(child)
		}
	}
	walk(newRoot(&env{getenv: func(string) string { return "" }, now: time.Now, stderr: &stderr}))
	if found < 20 {
		t.Errorf("only %d flags take a duration", found)
	}
}

// checkCapitalM checks that a flag takes 10M for minutes if a release did, and warns unless nobody can mean months. Others refuse it.
func checkCapitalM(t *testing.T, c *cobra.Command, f *pflag.Flag, stderr *strings.Builder) {
	t.Helper()
	_, isShort := f.Value.(*shortSecondsFlag)
	_, refuses := f.Value.(*durationFlag)
	stderr.Reset()
	err := f.Value.Set("10M")
	got := f.Value.String()
	if (err != nil) != refuses || (err == nil && (f.Value.Set("10m") != nil || got != f.Value.String())) {
		t.Errorf("%s --%s 10M: %s, %v", c.CommandPath(), f.Name, got, err)
	}
	if warns := strings.Contains(stderr.String(), "warning: --"+f.Name+" is read as minutes"); warns != (!isShort && !refuses) {
		t.Errorf("%s --%s 10M prints %q", c.CommandPath(), f.Name, stderr)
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

func TestSinceTakesCapitalMForMinutes(t *testing.T) {
	var stderr strings.Builder
	e := &env{stderr: &stderr}
	got, err := secondsSince(e.inMinutes("since", "5M"), time.Now())
	if got != 300 || err != nil || !strings.Contains(stderr.String(), "write 5m or 5mo") {
		t.Errorf("--since 5M: %d s, %v, with %q", got, err, &stderr)
	}
}
