package reach

import (
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

// TestEndOfAGrantNeverWidens: a device has a lasting grant, and a newer one with role=guest that has ended.
func TestEndOfAGrantNeverWidens(t *testing.T) {
	const staff, guest = 1, 2
	roles := []network.Tag{{ID: 1, Name: "role", Values: []network.TagValue{{Name: "staff", Value: staff}, {Name: "guest", Value: guest}}}}
	for _, c := range []struct {
		policy  string
		lasting []vl2.Tag
		want    string
	}{
		{"guests reach nas", nil, ""},
		{"everybody except guests reaches nas", nil, "role=guest"},
		{"staff reach nas\nguests reach nas, printer", []vl2.Tag{{ID: 1, Value: staff}}, ""},
		{"everybody reaches nas", []vl2.Tag{{ID: 1, Value: staff}}, "role=staff"},
		{"everybody except guests reaches nas\nguests reach printer", nil, "no access"},
	} {
		n := &network.Network{Policy: c.policy, PolicyLevel: network.ClosedPolicyLevel, Tags: roles}
		d := new(network.Device).WithGrants([]network.Grant{
			{Kind: network.SetByHand},
			{Kind: network.FromInvitation, Tags: c.lasting},
			{Kind: network.FromInvitation, Until: 100, Tags: []vl2.Tag{{ID: 1, Value: guest}}},
		})
		next := At(n, d, 100)
		got := n.TagsText(next.Tags)
		if !next.Authorized {
			got = "no access"
		}
		if got != c.want || Widens(n, d, next) {
			t.Errorf("%q: got %q, want %q", c.policy, got, c.want)
		}
	}
}

func TestEndOfAGrantNeverWidensRules(t *testing.T) {
	isGuest, accept, drop := vl2.Rule{Type: vl2.MatchTagSender, ID: 1, Value: 2}, vl2.Rule{Type: vl2.ActionAccept}, vl2.Rule{}
	isNoGuest, sameRole := isGuest, vl2.Rule{Type: vl2.MatchTagsDiffer, ID: 1}
	isNoGuest.Not = true
	for i, c := range []struct {
		rules             []vl2.Rule
		keepsTag, staysIn bool
	}{
		{[]vl2.Rule{accept}, false, true},
		{[]vl2.Rule{isGuest, accept}, false, true},
		{[]vl2.Rule{sameRole, accept}, false, true},
		{[]vl2.Rule{isGuest, drop, accept}, true, true},
		{[]vl2.Rule{isNoGuest, accept}, true, true},
		{[]vl2.Rule{isGuest, {Type: vl2.MatchProtocol, Value: 6}, drop, isGuest, accept}, true, false},
	} {
		n := &network.Network{Rules: vl2.AppendRules(nil, c.rules), Tags: []network.Tag{{ID: 1}}}
		d := new(network.Device).WithGrants([]network.Grant{
			{Kind: network.SetByHand},
			{Kind: network.FromInvitation},
			{Kind: network.FromInvitation, Until: 100, Tags: []vl2.Tag{{ID: 1, Value: 2}}},
		})
		if next := At(n, d, 100); (len(next.Tags) > 0) != c.keepsTag || next.Authorized != c.staysIn {
			t.Errorf("rules %d: tags %v, authorized %v", i, next.Tags, next.Authorized)
		}
	}
}
