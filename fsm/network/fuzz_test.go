package network_test

import (
	"bytes"
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The kinds of commands, as [FuzzCommands] numbers them.
const (
	kindChange byte = iota
	kindDeviceChanges
	kindAskedDevices
	kindControllerChange
	commandKinds
)

// encodedCommand is a valid command of some kind.
type encodedCommand struct {
	kind byte
	data []byte
}

// sampleCommands returns commands that use each type of value in the format.
func sampleCommands(t testing.TB) (samples []encodedCommand) {
	t.Helper()
	add := func(kind byte, c network.Command) {
		data, err := network.Append(nil, c)
		if err != nil {
			t.Fatal(err)
		}
		samples = append(samples, encodedCommand{kind, data})
	}
	set := func(fields network.Fields, to network.Network) { add(kindChange, &network.Change{Set: fields, To: to}) }
	setDevice := func(fields network.Fields, to network.Device) {
		add(kindDeviceChanges, &network.DeviceChanges{{Set: fields, To: to}})
	}

	n := network.Network{
		ID: home, Name: "home", Public: true, MTU: 1500, AssignV4: true, RFC4193: true,
		Routes: []vl2.Route{route("10.1.0.0/16")}, Pools: []network.Pool{pool("10.1.0.1", "10.1.0.9")},
		Rules:        vl2.AppendRules(nil, vl2.DefaultRules()),
		Capabilities: []network.Capability{{ID: 1, Default: true, Name: "admin", Rules: []byte{1, 0}}},
		Tags: []network.Tag{
			{ID: 5, HasDefault: true, Default: 7, Name: "department", Values: []network.TagValue{{Value: 7, Name: "sales"}}},
		},
		DNSDomain: "home.arpa", Window: network.MinWindow, TraceTarget: 5, Extra: []byte(`{"a":1}`),
		Services: []network.Service{web("10.1.0.77")}, Records: []string{"nas A 10.1.0.7"}, Resolvers: []string{"9.9.9.9:53"},
	}
	created := 1<<16 - 1 | network.NetworkServices | network.NetworkRecords | network.NetworkResolvers
	add(kindChange, &network.Change{Op: network.NetworkCreate, Set: created, To: n})
	set(network.NetworkRevision|network.NetworkServices, network.Network{ID: home, Revision: 7})
	set(network.NetworkRelays, network.Network{ID: home, Relays: []vl1.Address{7, 5}})
	set(network.NetworkTests, network.Network{Tests: []string{"a reaches b on icmp"}})
	set(network.NetworkServiceTags, network.Network{ServiceTags: []vl2.Tag{{ID: 7}}})
	set(network.NetworkRoutes, network.Network{Routes: []vl2.Route{{}}}) // it is refused only when it is applied
	set(network.NetworkWatches, network.Network{Watches: []network.Watch{{Tag: vl2.Tag{ID: 5, Value: 7}, Seconds: 600}}})
	lan := netip.MustParsePrefix("192.168.7.0/24")
	set(network.NetworkGatewayRoutes, network.Network{GatewayRoutes: []network.GatewayRoute{
		{Target: netip.MustParsePrefix("::/0"), Through: []vl1.Address{7}, Else: []vl1.Address{5}, For: []string{"sales"}},
		{Target: lan, Through: []vl1.Address{7}, LANs: []netip.Prefix{lan}, Inside: []string{"nas"}, Probe: lan.Addr().Next()},
	}})
	instructions := network.NetworkAssignParts | network.NetworkExtraPatch | network.NetworkUniqueName | network.NetworkBasis
	add(kindChange, &network.Change{Set: instructions, To: n, Basis: n.BasisOf(network.NetworkPools)})
	set(network.NetworkAssign|network.NetworkAssignParts, n)
	set(network.NetworkTrace|network.NetworkTraceTarget|network.NetworkTraceLevel, n)
	set(network.NetworkExtra|network.NetworkExtraPatch, n)

	setDevice(network.DeviceExtra|network.DeviceExtraPatch, network.Device{Extra: n.Extra})
	setDevice(network.DeviceRevision|network.DeviceRevoke, network.Device{Revision: 3})
	setDevice(network.DeviceGrants, network.Device{Grants: []network.Grant{
		{Kind: network.SetByHand, Tags: []vl2.Tag{{ID: 5, Value: 7}}, Capabilities: []uint32{1}},
		{Kind: network.FromSignIn, From: "anna", Since: 1, Until: 2, Groups: []string{"sales"}, RuleAuthor: "ben"},
	}})
	devices := append(authorize(home, 1, 2), network.DeviceChange{Forget: true, To: network.Device{Network: home, Address: 9}})
	add(kindDeviceChanges, &devices)
	add(kindAskedDevices, &network.AskedDevices{{Network: home, Device: vl1.Identity{Address: 9}}})
	add(kindControllerChange, &network.ControllerChange{Identity: vl1.Identity{Address: 9}})
	return samples
}

func newCommand(kind byte) network.Command {
	switch kind % commandKinds {
	case kindChange:
		return new(network.Change)
	case kindDeviceChanges:
		return new(network.DeviceChanges)
	case kindAskedDevices:
		return new(network.AskedDevices)
	default:
		return new(network.ControllerChange)
	}
}

// checkOneEncoding fails the test if data decodes to a command that has another encoding.
func checkOneEncoding(t *testing.T, kind byte, data []byte) {
	c := newCommand(kind)
	if err := network.Read(data, c); err != nil {
		return
	}
	again, err := network.Append(nil, c)
	if err != nil || !bytes.Equal(again, data) {
		t.Fatalf("read %x\nwrote %x, %v", data, again, err)
	}
}

func TestCommandsHaveOneEncoding(t *testing.T) {
	for _, sample := range sampleCommands(t) {
		if err := network.Read(sample.data, newCommand(sample.kind)); err != nil {
			t.Fatalf("the sample %x is refused: %v", sample.data, err)
		}
		for changed := range testenv.OneByteChanges(sample.data) {
			checkOneEncoding(t, sample.kind, changed)
		}
	}
}

// FuzzCommands: every command that decodes has exactly one encoding.
func FuzzCommands(f *testing.F) {
	for _, sample := range sampleCommands(f) {
		f.Add(sample.kind, sample.data)
	}
	f.Fuzz(checkOneEncoding)
}
