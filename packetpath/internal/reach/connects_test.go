package reach

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

func TestConnects(t *testing.T) {
	const (
		id                                vl2.NetworkID = 0xbb00000000000001
		phone, nas, pi, blocked, stranger vl1.Address   = 0xaa00000001, 0xaa00000002, 0xaa00000003, 0xaa00000004, 0xaa00000005
	)
	accept := vl2.AppendRules(nil, vl2.AcceptAll())
	for _, c := range []struct {
		name, policy string
		rules        []byte
		other        vl1.Address
		want         bool
	}{
		{name: "rules", rules: accept, other: nas, want: true},
		{name: "no rules", other: nas},
		{name: "a blocked device", rules: accept, other: blocked},
		{name: "a stranger", rules: accept, other: stranger},
		{name: "it reaches the other", policy: "phone reaches nas on tcp/443", other: nas, want: true},
		{name: "the other reaches it", policy: "nas reaches phone on ping", other: nas, want: true},
		{name: "a third device", policy: "phone reaches nas", other: pi},
		{name: "a host behind a gateway", policy: "phone reaches 192.168.7.5", other: pi, want: true},
		{name: "from behind a gateway", policy: "192.168.7.5 reaches phone", other: pi, want: true},
		{name: "not that gateway", policy: "phone reaches 192.168.7.5", other: nas},
		{name: "the gateway of others", policy: "nas reaches 192.168.7.5", other: pi},
	} {
		w := network.NewWriter(nil)
		w.SetLevel(network.NextHopLevel)
		n := network.Network{
			ID: id, Rules: c.rules, Policy: c.policy, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.0.0.0/24")}},
			GatewayRoutes: []network.GatewayRoute{{Target: netip.MustParsePrefix("192.168.7.0/24"), Through: []vl1.Address{pi}}},
		}
		fields := network.NetworkRules | network.NetworkRoutes | network.NetworkGatewayRoutes
		if c.policy != "" {
			n.Rules = vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}})
			n.PolicyLevel, fields = policy.Level, fields|network.NetworkPolicy|network.NetworkPolicyLevel
		}
		var devices network.DeviceChanges
		for a, name := range map[vl1.Address]string{phone: "phone", nas: "nas", pi: "pi", blocked: "blocked"} {
			to := network.Device{Network: id, Address: a, Name: name, Authorized: a != blocked}
			devices = append(devices, network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceName, To: to})
		}
		if err := errors.Join(w.Network(1, 1, &network.Change{Op: network.NetworkCreate, Set: fields, To: n}), w.Devices(2, 1, devices)); err != nil {
			t.Fatal(c.name, err)
		}
		if there, back := Connects(w.Set(), phone, c.other), Connects(w.Set(), c.other, phone); there != c.want || back != c.want {
			t.Errorf("%s: Connects is %v, and %v the other way round; want %v", c.name, there, back, c.want)
		}
	}
}
