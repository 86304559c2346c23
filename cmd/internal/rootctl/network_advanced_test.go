package rootctl

import (
	"fmt"
	"strings"
	"testing"
)

func TestWindowAndRelayFlags(t *testing.T) {
	for _, c := range []struct {
		o    advancedOptions
		want string
	}{
		{advancedOptions{"1H", []string{"AA00000001, aa00000002", "aa00000001"}}, "1h [aa00000001 aa00000002]"},
		{advancedOptions{"90 min", []string{""}}, "90m []"},
		{advancedOptions{"3600000", nil}, "with its unit"},
		{advancedOptions{"0s", nil}, "from 5m to 2h"},
		{advancedOptions{"1h", []string{"10.0.0.1"}}, "ten hexadecimal digits"},
	} {
		o := networkSetOptions{advanced: c.o}
		change, err := o.change(func(flag string) bool { return flag == "certificate-window" || flag == "relay" })
		got := fmt.Sprint(err)
		if err == nil && len(change.Set) == 2 {
			got = fmt.Sprint(change.CertificateWindow(), " ", change.Relays)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("flags %v: %s, want %s", c.o, got, c.want)
		}
	}
}
