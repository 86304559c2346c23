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
	r.log.Must(&fsm.Network{Change: network.Change{Set: network.NetworkAssign | network.NetworkRoutes, To: network.Network{
		ID: home, AssignV4: true, Routes: []vl2.Route{
			{Target: netip.MustParsePrefix("10.1.0.0/16")},
			{Target: netip.MustParsePrefix("10.9.0.0/16"), Via: netip.MustParseAddr("10.1.0.9")},
		},
	}}})
	return r
}

func (r *rig) inviteGateway(target string, uses int) (*admin.NewInvitation, error) {
	terms := admin.InvitationTerms{GatewayTo: []netip.Prefix{netip.MustParsePrefix(target)}}
	return r.Invite(r.tb.Context(), &admin.InvitationRequest{Network: home, Uses: uses, InvitationTerms: terms})
}

func (r *rig) runLine(made *admin.NewInvitation, device vl1.Address) {
	r.tb.Helper()
	code := regexp.MustCompile(`/i/(\w+)`).FindStringSubmatch(made.Shell)[1]
	r.must(r.Redeem(r.tb.Context(), code, Applicant{Address: device}))
}

func TestInvitationsMakeGateways(t *testing.T) {
	r := newGatewayRig(t, fsm.RecordsLevel)
	want := func(when, routes string) {
		t.Helper()
		n, _ := r.state().Networks.Network(home)
		if got := strings.ReplaceAll(fmt.Sprint(n.GatewayRoutes), " [] []", ""); got != routes {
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
	want("after the cascades", "[{192.168.7.0/24 [0000000005]}]")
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
