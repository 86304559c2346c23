package netadmin

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func allowRanges(t *testing.T, c *Service) {
	t.Helper()
	raise := &fsm.Set{Key: "feature_level", Value: strconv.Itoa(network.RangesLevel)}
	if _, err := c.log.Change(t.Context(), "finalize", raise); err != nil {
		t.Fatal(err)
	}
}

func withRanges(t *testing.T) (*Service, vl2.NetworkID) {
	t.Helper()
	c, id := withGateways(t)
	allowRanges(t, c)
	return c, id
}

func TestEditLANOptions(t *testing.T) {
	const lan, both = "192.168.7.0/24 through pi1", "192.168.7.0/24 through pi1 or pi2"
	c, id := withRanges(t)
	for _, e := range []struct{ remove, add, want, says string }{
		{"", lan + " inside laptop and guest", both + " inside laptop and guest", ""},
		{"", lan + " outside laptop lan 192.168.7.0/25", both + " lan 192.168.7.0/25 inside guest outside laptop", ""},
		{lan + " inside guest lan 192.168.7.0/25", "", both + " outside laptop", ""},
		{"", lan + " inside fone", both + " inside fone outside laptop", "names fone, but no device"},
		{"", lan + " lan 192.168.8.0/24", "!", "not a subnet that overlaps this range"},
		{"", "internet through pi1 outside laptop", "!", "has no LAN"},
	} {
		n, err := editRoutes(t, c, id, e.remove, e.add)
		got, said := "!", fmt.Sprint(err)
		if err == nil {
			got, said = strings.Join(n.RouteTexts()[1:], "; "), strings.Join(n.Warnings, "\n")
		}
		if got != e.want || !strings.Contains(said, e.says) || e.says == "" && said != "" {
			t.Errorf("-%s +%s: got %q with %q; want %q with %q", e.remove, e.add, got, said, e.want, e.says)
		}
	}
	file := exported(t, c, id)
	wantParts(t, file, both+" inside fone outside laptop")
	if a := applied(t, c, file, true); len(a.Differences) > 0 {
		t.Errorf("its own export changes a network: %+v", a.Differences)
	}

	c, id = withGateways(t)
	_, err := editRoutes(t, c, id, "", lan+" outside laptop")
	wantParts(t, fmt.Sprint(err), "needs 6, the cluster uses 5")
}

func TestGatewayGetsNoRouteAroundItsOwn(t *testing.T) {
	const pi1, laptop = 0xaa00000001, 0xaa00000003
	const added = "192.168.0.0/17 through guest; 192.168.0.0/18 via 10.1.0.4; internet through guest"
	const wider, exit = "192.168.0.0/18 10.1.0.4, ", "192.168.0.0/17 10.1.0.4, 0.0.0.0/0 10.1.0.4"
	c, id := withRanges(t)
	n, err := editRoutes(t, c, id, "", added)
	if err != nil {
		t.Fatal(err)
	}
	wantParts(t, strings.Join(n.Warnings, "\n"),
		"pi1 does not get the route to 192.168.0.0/17, because that covers its own range 192.168.7.0/24")
	for a, want := range map[vl1.Address]string{pi1: "0.0.0.0/0 10.1.0.4", laptop: wider + "192.168.7.0/24 10.1.0.1, " + exit} {
		if got := routesAt(c, id, a); got != want {
			t.Errorf("device %s has %q, want %q", a, got, want)
		}
	}

	c, id = withGateways(t)
	if _, err := editRoutes(t, c, id, "", added); err != nil {
		t.Fatal(err)
	}
	if got := routesAt(c, id, pi1); got != wider+exit {
		t.Errorf("members of level 5 give the gateway other routes than %q", got)
	}
}

func TestGatewaysAtTwoSites(t *testing.T) {
	c, id := withRanges(t)
	for a, ip := range map[vl1.Address]string{0xaa00000001: "192.0.2.1", 0xaa00000003: "192.0.2.1", 0xaa00000004: "192.0.2.2"} {
		seen := fsm.Change{Address: a, HasKey: true, V4: netip.MustParseAddrPort(ip + ":9993"), Member: 1, Epoch: 1}
		if _, err := c.log.Change(t.Context(), "see a device", fsm.Changes{seen}); err != nil {
			t.Fatal(err)
		}
	}
	for _, e := range []struct {
		add   string
		warns bool
	}{
		{"192.168.7.0/24 through laptop", false},
		{"192.168.7.0/24 through guest for staff", false}, // each site may have its own devices
		{"192.168.7.0/24 through guest", true},
		{"192.168.7.0/24 through guest outside laptop", false}, // it is confirmed
		{"192.168.8.0/24 through pi1 else guest", true},
		{"internet through pi1 or guest", false},
	} {
		n, err := editRoutes(t, c, id, "", e.add)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(strings.Join(n.Warnings, "\n"), "guest at 192.0.2.2, but pi1 at 192.0.2.1") != e.warns {
			t.Errorf("%s: the warnings are %q", e.add, n.Warnings)
		}
	}
}
