package partner

import (
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

func TestReportIsCleaned(t *testing.T) {
	const escape = "a\x1b[2J"
	member := admin.MemberHealth{Name: escape, Address: escape, Status: escape, Role: escape, Version: escape}
	r := &report{
		Health: admin.ClusterHealth{
			Name: escape, Leader: escape, Planet: escape, Wrong: []string{escape}, Members: []admin.MemberHealth{member},
		},
		Access: escape, UpgradeKeys: []string{escape},
		Addresses: map[string]string{"ams": "192.0.2.1:9995", escape: "192.0.2.2:9995", "fra": "no port"},
	}
	r.clean()
	if text := fmt.Sprint(r); strings.Contains(text, "\x1b") {
		t.Errorf("a control character is left: %q", text)
	}
	if want := map[string]string{"ams": "192.0.2.1:9995"}; !maps.Equal(r.Addresses, want) {
		t.Errorf("the addresses are %v, want %v", r.Addresses, want)
	}
}

// If each report kept other members, each would cause a log entry.
func TestLongReportKeepsTheSameMembers(t *testing.T) {
	cleaned := func() map[string]string {
		r := &report{Addresses: map[string]string{}}
		for i := range 2 * maxMembers {
			r.Addresses[fmt.Sprint("m", i)], r.Addresses[fmt.Sprint("bad", i)] = "192.0.2.1:9995", "no port"
		}
		r.clean()
		return r.Addresses
	}
	if first, second := cleaned(), cleaned(); len(first) != maxMembers || !maps.Equal(first, second) {
		t.Errorf("want the same %d members twice, got %v and %v", maxMembers, first, second)
	}
}

func TestDigestOfAReport(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*report)
		same   bool
	}{
		{"only the time", func(r *report) { r.Health.Heard = time.Now() }, true},
		{"a leader", func(r *report) { r.Health.Leader = "ams" }, false},
		{"a problem", func(r *report) { r.Health.Wrong = []string{"server fra is down"} }, false},
		{"a member", func(r *report) { r.Addresses = map[string]string{"ams": "192.0.2.1:9995"} }, false},
		{"a recovery key", func(r *report) { r.Recipients = []string{"age1"} }, false},
	} {
		var changed report
		c.change(&changed)
		if same := digestOf(changed) == digestOf(report{}); same != c.same {
			t.Errorf("%s: the digest is the same: %t, want %t", c.name, same, c.same)
		}
	}
}

func TestAddressesOfTheOtherFamily(t *testing.T) {
	const theirIPv4, theirIPv6 = "192.0.2.9:9995", "[2001:db8::9]:9995"
	ipv4, ipv6 := netip.MustParseAddrPort("192.0.2.1:9993"), netip.MustParseAddrPort("[2001:db8::1]:9993")
	member := func(endpoints ...netip.AddrPort) fsm.Member { return fsm.Member{Endpoints: endpoints} }
	for _, c := range []struct {
		name                 string
		ours                 []fsm.Member
		address, other, want string
	}{
		{"all have IPv4", []fsm.Member{member(ipv4), member(ipv4, ipv6)}, theirIPv4, theirIPv6, ""},
		{"one has only IPv6", []fsm.Member{member(ipv4), member(ipv6)}, theirIPv4, theirIPv6, theirIPv6},
		{"one has only IPv4", []fsm.Member{member(ipv4)}, theirIPv6, theirIPv4, theirIPv4},
		{"there is no other address", []fsm.Member{member(ipv6)}, theirIPv4, "", ""},
		{"the other address is damaged", []fsm.Member{member(ipv6)}, theirIPv4, "no port", ""},
		{"a host name has both families", []fsm.Member{member(ipv6)}, "ams.example.net:9995", theirIPv6, ""},
	} {
		r := &report{Addresses: map[string]string{"ams": c.address}, Others: map[string]string{c.address: c.other}}
		if got := neededAddresses(&fsm.State{Members: c.ours}, r)[c.address]; got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
