package admission

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func newGatewayRig(t *testing.T, level int) *rig {
	t.Helper()
	r := newRig(t, level)
	r.log.Must(&fsm.Network{Set: network.NetworkAssign | network.NetworkRoutes, To: network.Network{
		ID: home, AssignV4: true, Routes: []vl2.Route{
			{Target: netip.MustParsePrefix("10.1.0.0/16")},
			{Target: netip.MustParsePrefix("10.9.0.0/16"), Via: netip.MustParseAddr("10.1.0.9")},
		},
	}})
	return r
}

func (r *rig) inviteGateway(target string, uses int) (*admin.NewInvitation, error) {
	terms := admin.InvitationTerms{GatewayTo: []netip.Prefix{netip.MustParsePrefix(target)}}
	return r.Invite(r.tb.Context(), &admin.InvitationRequest{Network: home, Uses: uses, InvitationTerms: terms})
}

func (r *rig) runLine(made *admin.NewInvitation, device vl1.Address) {
	r.tb.Helper()
	r.must(r.Redeem(r.tb.Context(), codeIn(made), Applicant{Address: device}))
}

// seeAt puts the public address of a device into the log.
func (r *rig) seeAt(device vl1.Address, ip netip.Addr) {
	at := netip.AddrPortFrom(ip, 9993)
	r.log.Must(&fsm.MemberUp{ID: 1, Name: "ams", Endpoints: []netip.AddrPort{at}, Version: "test", Feature: network.RangesLevel})
	r.log.Must(fsm.Changes{{Address: device, HasKey: true, V4: at, Member: 1, Epoch: 1}})
}

func codeIn(made *admin.NewInvitation) string {
	return regexp.MustCompile(`/i/(\w+)`).FindStringSubmatch(made.Shell)[1]
}

func TestInvitationsMakeGateways(t *testing.T) {
	r := newGatewayRig(t, fsm.RecordsLevel)
	want := func(when, routes string) {
		t.Helper()
		n, _ := r.state().Networks.Network(home)
		var all []string
		for _, route := range n.GatewayRoutes {
			all = append(all, fmt.Sprintf("{%s %v}", route.Target, route.Gateways()))
		}
		if got := fmt.Sprint(all); got != routes {
			t.Errorf("%s: got %s, want %s", when, got, routes)
		}
	}
	first, second := must(r.inviteGateway("192.168.7.0/24", 1)), must(r.inviteGateway("192.168.7.0/24", 1))
	r.log.Overtake = func() { r.runLine(second, 6) }
	r.runLine(first, 5)
	r.runLine(first, 5)
	want("two lines at once, and one again", "[{192.168.7.0/24 [0000000006 0000000005]}]")

	exit := must(r.inviteGateway("0.0.0.0/0", 1))
	r.runLine(exit, 5)
	want("a device that is in", "[{192.168.7.0/24 [0000000006 0000000005]} {0.0.0.0/0 [0000000005]}]")

	for _, v := range []*admin.NewInvitation{exit, second} {
		r.revoke(&admin.InvitationName{Network: home, ID: v.ID, Cascade: true})
	}
	want("after the cascades, which leave a default route", "[{192.168.7.0/24 [0000000005]} {0.0.0.0/0 [0000000005]}]")
}

func TestGatewaysThatCannotWork(t *testing.T) {
	for _, c := range []struct {
		target      string
		uses, level int
		want        string
	}{
		{"192.168.7.0/24", 1, 4, "needs feature level 5"},
		{"192.168.7.0/24", 17, 5, "at most 16 gateways"},
		{"192.168.7.1/24", 1, 5, "is not a range"},
		{"10.1.7.0/24", 1, 5, "overlaps the subnet"},
		{"10.9.0.0/16", 1, 5, "via an address"},
		{"127.0.0.0/8", 1, 5, "loopback"},
		{"::/0", 1, 5, "needs an IPv6 address"},
	} {
		if _, err := newGatewayRig(t, c.level).inviteGateway(c.target, c.uses); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s with %d uses: got %v, want %q", c.target, c.uses, err, c.want)
		}
	}
}

func TestSecondGatewayAtAnotherSite(t *testing.T) {
	office, shop := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	for _, c := range []struct {
		name, target string
		level        int
		from         netip.Addr
		sameLAN      bool
		isRefused    bool
	}{
		{"another site", "192.168.1.0/24", 6, shop, false, true},
		{"an unknown site", "192.168.1.0/24", 6, netip.Addr{}, false, true},
		{"confirmed", "192.168.1.0/24", 6, shop, true, false},
		{"the same site", "192.168.1.0/24", 6, office, false, false},
		{"an exit node", "0.0.0.0/0", 6, shop, false, false},
		{"a public range", "81.0.0.0/24", 6, shop, false, false},
		{"before the upgrade is finalized", "192.168.1.0/24", 5, shop, false, false},
	} {
		r := newGatewayRig(t, c.level)
		r.seeAt(5, office)
		r.runLine(must(r.inviteGateway(c.target, 1)), 5)
		terms := admin.InvitationTerms{GatewayTo: []netip.Prefix{netip.MustParsePrefix(c.target)}, SameLAN: c.sameLAN}
		made := must(r.Invite(t.Context(), &admin.InvitationRequest{Network: home, InvitationTerms: terms}))
		isNoted := strings.Contains(strings.Join(made.Notes, "\n"), "0000000005 at 192.0.2.1")
		if isNoted != (strings.HasPrefix(c.target, "192.168.") && !c.sameLAN) {
			t.Errorf("%s: the notes are %q", c.name, made.Notes)
		}
		err := r.Redeem(t.Context(), codeIn(made), Applicant{Address: 6, From: c.from})
		n, _ := r.state().Networks.Network(home)
		if strings.Contains(fmt.Sprint(err), "--same-lan") != c.isRefused || n.HasGateway(6) == c.isRefused {
			t.Errorf("%s: %v; the routes are %v", c.name, err, n.GatewayRoutes)
		}
	}
}

func TestGatewayReportsItsSubnets(t *testing.T) {
	subnets := []netip.Prefix{netip.MustParsePrefix("192.168.7.0/24"), netip.MustParsePrefix("172.17.0.0/16")}
	for _, c := range []struct {
		target string
		level  int
		want   string
	}{
		{"192.168.0.0/17", 6, "[192.168.7.0/24]"},
		{"192.168.7.50/32", 6, "[192.168.7.0/24]"},
		{"172.17.0.0/16", 6, "[172.17.0.0/16]"},
		{"192.168.7.0/24", 6, "[]"}, // it goes without saying
		{"0.0.0.0/0", 6, "[]"},
		{"192.168.0.0/17", 5, "[]"},
	} {
		r := newGatewayRig(t, c.level)
		r.must(r.Redeem(t.Context(), codeIn(must(r.inviteGateway(c.target, 1))), Applicant{Address: 5, Subnets: subnets}))
		n, _ := r.state().Networks.Network(home)
		if got := fmt.Sprint(n.GatewayRoutes[0].LANs); got != c.want {
			t.Errorf("%s at level %d: the LANs are %s, want %s", c.target, c.level, got, c.want)
		}
	}
}

func TestGatewayOptionsThatCannotWork(t *testing.T) {
	lan := []netip.Prefix{netip.MustParsePrefix("192.168.7.0/24")}
	for _, c := range []struct {
		terms admin.InvitationTerms
		level int
		want  string
	}{
		{admin.InvitationTerms{GatewayTo: lan, SiteToSite: true}, 5, "need feature level 6"},
		{admin.InvitationTerms{NoMasquerade: true}, 6, "for a gateway to a LAN"},
		{admin.InvitationTerms{GatewayTo: []netip.Prefix{admin.Internet}, SiteToSite: true}, 6, "for a gateway to a LAN"},
	} {
		_, err := newGatewayRig(t, c.level).Invite(t.Context(), &admin.InvitationRequest{Network: home, InvitationTerms: c.terms})
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v, want %q", c.terms, err, c.want)
		}
	}
}
