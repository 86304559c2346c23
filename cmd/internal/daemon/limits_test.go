package daemon

import (
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/rootd/rootd/packetpath"
)

func TestEachLimitNamesASettingThatExists(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	for limit := packetpath.LimitNewIdentities; limit <= packetpath.LimitSubscriptions; limit++ {
		text := describeLimit(limit)
		if text.what == "" || text.hint == "" {
			t.Errorf("limit %d has no text", limit)
		}
		for _, setting := range regexp.MustCompile(`[a-z]+[._][a-z_]+`).FindAllString(text.hint, -1) {
			if !strings.Contains(string(manual), "| `"+setting+"` |") {
				t.Errorf("%q: there is no setting %s", text.hint, setting)
			}
		}
	}
}

func TestLimitsThatAreReported(t *testing.T) {
	offices := []packetpath.LimitSource{{IP: netip.MustParseAddr("2001:db8::")}, {IP: netip.MustParseAddr("::ffff:198.51.100.7")}}
	device := []packetpath.LimitSource{{Device: 0x8a1b2c3d4e}}
	for _, c := range []struct {
		hit  packetpath.LimitHit
		want string
	}{
		{packetpath.LimitHit{Limit: packetpath.LimitTCPClients, Seconds: 1, Sources: offices}, "too many TCP connections of devices from 198.51.100.7, 2001:db8::"},
		{packetpath.LimitHit{Limit: packetpath.LimitWhois, Seconds: 2, Sources: device}, ""},
		{packetpath.LimitHit{Limit: packetpath.LimitWhois, Seconds: 3, Sources: device}, "too many WHOIS requests from device 8a1b2c3d4e"},
	} {
		got := ""
		for _, hit := range worthReporting([]packetpath.LimitHit{c.hit}) {
			got += limitReason(hit)
		}
		if got != c.want {
			t.Errorf("%+v: %q, want %q", c.hit, got, c.want)
		}
	}
}
