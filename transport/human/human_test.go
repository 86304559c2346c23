package human_test

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/human"
)

const day = human.Day

var durations = map[string]time.Duration{
	"0": 0, "500ms": 500 * time.Millisecond, "250us": 250 * time.Microsecond, "-5s": -5 * time.Second, "1.5h": 90 * time.Minute,
	"7d": 7 * day, "2w": 14 * day, "1d12h": 36 * time.Hour, "7 days": 7 * day, " 8 H": 8 * time.Hour, "36500d": 36500 * day,
	"2 Weeks": 14 * day, "1 hour 30 mins": 90 * time.Minute, "an hour and 5 minutes": 65 * time.Minute, "1 day, 2 hours": 26 * time.Hour,
	"1 month": 30 * day, "6mo": 180 * day, "1y": 365 * day, "0.1d": 144 * time.Minute,
	"30M": 30 * time.Minute, "1H5M": 65 * time.Minute, "5M30S": 330 * time.Second, "5 MIN": 5 * time.Minute,
}

func TestParseDuration(t *testing.T) {
	for text, want := range durations {
		if got, err := human.ParseDuration(text); err != nil || got != want {
			t.Errorf("%q: %v, %v; want %v", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "is not a duration", "soon": "is not a duration", "day": "is not a duration", "3 dogs": "is not a duration",
		"1d-1h": "is not a duration", "1d12": "is not a duration", "25": "has no unit: write 25s or 25m", "300y": "too long",
		"1M": "write 1m or 1mo", "6 M": "write 6m or 6mo", "24M": "minutes or months", "1Y6M": "minutes or months", "1M2D": "minutes or months",
	} {
		if got, err := human.ParseDuration(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v; want an error with %q", text, got, err, want)
		}
	}
	if got, err := human.ParseShortDuration("5M"); err != nil || got != 5*time.Minute {
		t.Errorf("a short 5M: %v, %v", got, err)
	}
}

func FuzzParseDuration(f *testing.F) {
	for text := range durations {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := human.ParseDuration(text)
		if want, goErr := time.ParseDuration(text); goErr == nil && (err != nil || d != want) {
			t.Errorf("%q is %v in Go, but here %v, %v", text, want, d, err)
		}
		if _, shortErr := human.ParseShortDuration(text); errors.Is(shortErr, human.ErrAmbiguous) {
			t.Errorf("%q: %v", text, shortErr)
		}
		if again, err := human.ParseDuration(human.Duration(d)); err != nil || again != d {
			t.Errorf("%v is written as %s, which is %v, %v", d, human.Duration(d), again, err)
		}
	})
}

func TestParseEnd(t *testing.T) {
	zone := time.FixedZone("", 3600)
	for text, want := range map[string]string{
		"2027-03-31":                "2027-03-31 23:00:00Z",
		"2027-03-31 18:00":          "2027-03-31 17:00:00Z",
		"2027-03-31T18:00:30":       "2027-03-31 17:00:30Z",
		"2027-03-31 18:00:00Z":      "2027-03-31 18:00:00Z",
		"2027-03-31T18:00:00-05:00": "2027-03-31 23:00:00Z",
		"2027-02-30":                "",
		"03/04/2027":                "",
		"7d":                        "",
	} {
		if end, ok := human.ParseEnd(text, zone); human.Stamp(end) != want || ok != (want != "") {
			t.Errorf("%q: %v, %t; want %q", text, end, ok, want)
		}
	}
}

func TestFormats(t *testing.T) {
	abc := []string{"a", "b", "c"}
	for _, c := range []struct{ got, want string }{
		{human.Duration(0), "0s"},
		{human.Duration(90 * time.Minute), "1h30m"},
		{human.Duration(36 * time.Hour), "36h"},
		{human.Duration(7 * day), "7d"},
		{human.Span(-time.Second), "0s"},
		{human.Span(3599 * time.Second), "59m 59s"},
		{human.Span(25 * time.Hour), "1d 1h"},
		{human.RoughSpan(90 * time.Minute), "90 min"},
		{human.RoughSpan(71 * time.Hour), "2 days"},
		{human.Count(1234567), "1,234,567"},
		{human.Count(-123456), "-123,456"},
		{human.Count(uint64(math.MaxUint64)), "18,446,744,073,709,551,615"},
		{human.Plural(1, "device", "devices"), "1 device"},
		{human.Plural(1200, "device", "devices"), "1,200 devices"},
		{human.Bytes(1023), "1023 B"},
		{human.Bytes(uint64(3 << 29)), "1.5 GiB"},
		{human.List(nil, 2), ""},
		{human.List(abc, 3), "a, b, c"},
		{human.List(abc, 2), "a, b and 1 more"},
		{human.ListOf(abc, 2003), "a, b, c and 2,000 more"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
