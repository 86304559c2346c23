package reach

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestClaimsAboutAPolicy(t *testing.T) {
	n := networkWith(t, "accept;")
	n.Tags = nil
	n.Routes = []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.1.0.0/24")}}
	n.GatewayRoutes = []admin.GatewayRoute{
		{Target: netip.MustParsePrefix("192.168.7.0/24"), Through: []string{"0000000004"}},
		{Target: netip.MustParsePrefix("0.0.0.0/0"), Through: []string{"0000000004", "0000000005"}},
	}
	const text = `tag role is staff or guest
range lab is 192.168.7.0/24
everybody reaches dns on dns
everybody reaches their own devices on ssh
laptop reaches lab except 192.168.7.77 on tcp
phone reaches 192.168.7.9 on tcp/400-500
laptop reaches internet through fra on https
laptop reaches pi`
	if err := n.SetPolicy(text); err != nil {
		t.Fatal(err)
	}
	var devices []*admin.Device
	for i, name := range []string{"laptop", "phone", "tablet", "pi", "fra", "retired", "pad"} {
		devices = append(devices, newDevice(byte(i+1), name))
		devices[i].Owner = []string{"ann@x", "ann@x", "bob@x", "", "", "", "bob@x"}[i]
	}
	devices[5].Authorized = false
	for test, want := range map[string]string{
		"everybody reaches dns on udp/53, arp":                            "",
		"everybody reaches dns":                                           "no sentence lets",
		"everybody reaches their own devices on tcp 22":                   "",
		"bob@x does not reach bob@x on tcp":                               "tcp/22 from pad to tablet passes (line 4",
		"bob@x does not reach ann@x":                                      "",
		"phone does not reach lab on tcp/445":                             "tcp/445 from phone to 192.168.7.9 passes (line 6",
		"phone does not reach lab on tcp/1-399, all udp; tablet does not": "",
		"phone does not reach 192.168.7.9 on tcp/1-65535":                 "tcp/400 from phone",
		"laptop reaches lab on ssh":                                       "no sentence lets laptop reach 192.168.7.77 on tcp/22",
		"laptop reaches lab except 192.168.7.77 on ssh":                   "",
		"laptop reaches internet through fra on https":                    "",
		"laptop does not reach internet through pi":                       "",
		"laptop may not reach internet":                                   "passes (line 7",
		"pi does not reach laptop on tcp, icmp":                           "",
		"pi does not reach laptop":                                        "udp/1024 from pi to laptop passes (it can be an answer",
		"guests do not reach everybody":                                   "",
		"guests reach pi on ssh":                                          "a new device of guests",
		"retired does not reach dns":                                      "",
		"retired reaches dns on dns":                                      "retired is not authorized",
		"phnoe does not reach pi":                                         "did you mean phone?",
		"pi does not reach pi":                                            "it would always hold",
		"pi does not reach fd00:7::/64":                                   "no route leads to",
	} {
		n.Tests = []string{test}
		failures := Run(n, slices.Values(devices), 99)
		if got := fmt.Sprint(Join(failures)); (len(failures) == 0) != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %q", test, got, want)
		}
	}
}
