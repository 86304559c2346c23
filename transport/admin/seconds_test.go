package admin_test

import (
	"maps"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func FuzzSeconds(f *testing.F) {
	known := map[string]uint32{"90m": 5400, " 8 H": 28800, "30d": 2592000, "1d12h": 129600, "never": 0, "8": 0, "-1h": 0, "1d-1h": 0, "9999d": 0, "5ms": 0}
	maps.Copy(known, map[string]uint32{
		"1 day": 86400, "2 Weeks": 1209600, "1 hour 30 min": 5400, "1.5h": 5400, "10 mins": 600, "1 year": 31536000, "day": 0, "3 dogs": 0,
		"10M": 600,
	})
	for text := range known {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, err := admin.ParseSeconds(text)
		if want, ok := known[text]; ok && (n != want || (err == nil) != (want > 0 || text == "never")) {
			t.Errorf("%q: %d, %v", text, n, err)
		}
		if again, err := admin.ParseSeconds(admin.SecondsText(n)); n > 0 && again != n {
			t.Errorf("%q is %d s, which is %d: %v", text, n, again, err)
		}
	})
}
