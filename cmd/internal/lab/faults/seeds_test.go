package faults

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const mostSeeds = 64

func TestParseSeeds(t *testing.T) {
	for text, want := range map[string][]uint64{
		"7": {7}, "0": {0}, "1-3": {1, 2, 3}, "5,3": {3, 5}, "1-3,2-4": {1, 2, 3, 4}, "9223372036854775807": {1<<63 - 1},
		"": nil, "a": nil, "3-1": nil, "-1": nil, "1-": nil, "1,": nil, "1-2-3": nil, "1-65": nil, "0-9223372036854775807": nil,
		"18446744073709551615": nil,
	} {
		got, err := ParseSeeds(text, mostSeeds)
		if !slices.Equal(got, want) || (err == nil) != (want != nil) {
			t.Errorf("ParseSeeds(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
}

func FuzzParseSeeds(f *testing.F) {
	for _, text := range []string{"7", "1-10", "3,5-6,3", "1-64", "0-9223372036854775807", "-", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		seeds, err := ParseSeeds(text, mostSeeds)
		if err != nil {
			return
		}
		repeated := len(slices.Compact(slices.Clone(seeds))) < len(seeds)
		if len(seeds) == 0 || len(seeds) > mostSeeds || !slices.IsSorted(seeds) || repeated {
			t.Fatalf("ParseSeeds(%q) = %v", text, seeds)
		}
		list := strings.ReplaceAll(strings.Trim(fmt.Sprint(seeds), "[]"), " ", ",")
		if again, err := ParseSeeds(list, mostSeeds); !slices.Equal(again, seeds) {
			t.Fatalf("ParseSeeds(%q) = %v, %v", list, again, err)
		}
	})
}
