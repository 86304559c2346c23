package controller

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	chosenExit, formerExit      vl1.Address = 1, 2
	hopUserAt, bystander, aRoot vl1.Address = 7, 8, 9
)

// hopFrame returns a frame without content. A receiver of 0 stands for a broadcast.
func hopFrame(from, to vl1.Address, etherType uint16) *vl2.Frame {
	f := &vl2.Frame{From: from, To: to, MACTo: [6]byte(vl2.NetworkID(1).MAC(to)), EtherType: etherType}
	if to == 0 {
		f.Traits = vl2.TraitMulticast
	}
	return f
}

func packetTo(to vl1.Address, ip string) *vl2.Frame {
	f := hopFrame(hopUserAt, to, 0x0800)
	f.Source, f.Dest = netip.MustParseAddr("10.1.0.7"), netip.MustParseAddr(ip)
	return f
}

// arpAbout returns an ARP frame that has the next hop at one place.
func arpAbout(from, to vl1.Address, place int) *vl2.Frame {
	f := hopFrame(from, to, etherARP)
	f.Content, f.Size = make([]byte, 28), 28
	copy(f.Content[place:], exitHop.AsSlice())
	return f
}

func TestRulesOfANextHop(t *testing.T) {
	const undecided, tee = vl2.ActionBreak, vl2.ActionTee // the rules of the network decide; it passes with a copy
	u := newExitUser()
	u.finalize()
	routes := append(routesOfText(t, "10.1.0.0/16, 10.1.2.0/24, 172.16.0.0/12 via 10.1.0.2"), vl2.Route{Target: admin.Internet, Via: exitHop})
	bound := gateway.Binding{Target: admin.Internet, Hop: exitHop, Gateway: chosenExit}
	outdated, unbound := bound, bound
	bound.TakesRedirects = true
	unbound.Gateway = 0
	for _, c := range []struct {
		name    string
		binding gateway.Binding
		frame   *vl2.Frame
		want    vl2.RuleType
	}{
		{"a packet to the chosen gateway", bound, packetTo(chosenExit, "8.8.8.8"), undecided},
		{"a packet to the former one", bound, packetTo(formerExit, "8.8.8.8"), vl2.ActionRedirect},
		{"a packet for the former one itself", bound, packetTo(formerExit, "10.1.0.2"), undecided},
		{"a packet of a narrower route", bound, packetTo(formerExit, "172.17.0.1"), undecided},
		{"a route that was added by hand", bound, packetTo(bystander, "8.8.8.8"), undecided},
		{"the chosen one takes no redirects", outdated, packetTo(formerExit, "8.8.8.8"), undecided},
		{"no gateway is left", unbound, packetTo(formerExit, "8.8.8.8"), vl2.ActionDrop},
		{"a broadcast for the hop", bound, arpAbout(hopUserAt, 0, arpTargetAt), tee},
		{"a question to the former gateway", bound, arpAbout(hopUserAt, formerExit, arpTargetAt), vl2.ActionRedirect},
		{"a question of another device", bound, arpAbout(bystander, hopUserAt, arpTargetAt), undecided},
		{"the answer of the chosen gateway", bound, arpAbout(chosenExit, hopUserAt, arpSenderAt), undecided},
		{"the answer of the root", bound, arpAbout(aRoot, hopUserAt, arpSenderAt), vl2.ActionAccept},
		{"the answer of the former gateway", bound, arpAbout(formerExit, hopUserAt, arpSenderAt), vl2.ActionDrop},
		{"the claim of another device", bound, arpAbout(bystander, hopUserAt, arpSenderAt), vl2.ActionDrop},
	} {
		to := &recipient{id: vl1.Identity{Address: hopUserAt}, record: &network.Device{}, routes: holding(routes)}
		to.bindings = []gateway.Binding{c.binding}
		additions := hopConfigOf(u.network, gateway.RedirectLevel, to, aRoot)
		rules, err := vl2.DecodeRules(vl2.AppendRules(nil, additions.rulesBefore(nil)))
		if err != nil {
			t.Fatal(err)
		}
		for _, isOld := range []bool{false, true} {
			v, copyTo := vl2.Filter{Inbound: c.frame.To == hopUserAt, Before114: isOld}.ApplyWithCopy(rules, c.frame)
			if v.Action == vl2.ActionAccept && copyTo == chosenExit {
				v.Action = tee
			}
			if v.Action != c.want || (v.Action == vl2.ActionRedirect && rules[v.Rule].Address != chosenExit) {
				t.Errorf("%s (client before 1.14: %t): got %+v, want action %d", c.name, isOld, v, c.want)
			}
		}
	}
}

// TestGatewayTakesOnlyRedirects: the rules of a gateway accept no frame of a device, and name no target, which would make them lenient.
func TestGatewayTakesOnlyRedirects(t *testing.T) {
	u := newExitUser()
	u.finalize()
	to := &recipient{id: vl1.Identity{Address: chosenExit}, record: &network.Device{}}
	additions := hopConfigOf(u.network, gateway.RedirectLevel, to, aRoot)
	rules := additions.rulesBefore(nil)
	if !additions.takesRedirects || slices.ContainsFunc(rules, func(r vl2.Rule) bool { return r.IsAction() && r.Address != 0 }) {
		t.Errorf("the gateway gets %+v", additions)
	}
	actions := map[vl1.Address]vl2.RuleType{chosenExit: vl2.ActionBreak, formerExit: vl2.ActionBreak, bystander: vl2.ActionDrop}
	for owner, want := range actions {
		f := packetTo(owner, "8.8.8.8")
		f.To = chosenExit
		if got := (vl2.Filter{Inbound: true}).Apply(rules, f).Action; got != want {
			t.Errorf("a frame for the MAC of %s: action %d, want %d", owner, got, want)
		}
	}
	for _, r := range []vl2.Rule{goesToMAC(1, chosenExit), isOutbound, {Type: vl2.ActionTee, Address: bystander}} {
		u.network.Rules = vl2.AppendRules(nil, []vl2.Rule{r, dropFrame})
		if hopConfigOf(u.network, gateway.RedirectLevel, to, aRoot).takesRedirects {
			t.Errorf("a redirect can evade the rule %+v", r)
		}
	}
}

func TestBindingsThatDoNotFitAreLeftOut(t *testing.T) {
	c := hopConfig{rules: make([]vl2.Rule, 4), bindings: [][]vl2.Rule{make([]vl2.Rule, 20), make([]vl2.Rule, 20)}}
	for free, want := range map[int]int{3: 0, 4: 4, roomForCheck + 43: 24, roomForCheck + 44: 44} {
		if got := len(c.rulesBefore(vl2.AppendRules(nil, make([]vl2.Rule, vl2.MaxRules-free)))); got != want {
			t.Errorf("with room for %d rules: got %d, want %d", free, got, want)
		}
	}
}
