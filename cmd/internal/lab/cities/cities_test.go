package cities

import (
	"slices"
	"testing"
	"time"
)

func TestRoundTrip(t *testing.T) {
	table, err := Load()
	if err != nil {
		t.Fatal(err)
	}
	number := func(name string) int { return slices.IndexFunc(table, func(c City) bool { return c.Name == name }) }
	for _, row := range []struct {
		a, b string
		ms   int64
	}{
		{"Tirana", "Tirana", 0},
		{"Tirana", "Amsterdam", 46},
		{"Amsterdam", "Tirana", 46},
		{"Tirana", "Algiers", 76},      // through Paris
		{"Scranton", "Singapore", 236}, // no sample: through Frankfurt
	} {
		if got := table.RoundTrip(number(row.a), number(row.b)).Round(time.Millisecond).Milliseconds(); got != row.ms {
			t.Errorf("%s to %s: %d ms, want %d", row.a, row.b, got, row.ms)
		}
	}
	if alice, bob := table.Of("alice"), table.Of("bob"); len(alice) != 6 || len(bob) != 6 {
		t.Errorf("Alice is in %v and Bob in %v, want six cities each", alice, bob)
	}
}
