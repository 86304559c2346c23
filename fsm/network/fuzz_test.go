package network_test

import (
	"bytes"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// FuzzCommands: every command that decodes has exactly one encoding.
func FuzzCommands(f *testing.F) {
	add := func(kind byte, b []byte, err error) {
		if err != nil {
			f.Fatal(err)
		}
		f.Add(kind, b)
	}
	n := &network.Change{Op: network.NetworkCreate, Set: 1<<16 - 1 | network.NetworkServices | network.NetworkRecords | network.NetworkResolvers, To: network.Network{
		ID: home, Name: "home", Public: true, MTU: 1500, AssignV4: true, RFC4193: true, Routes: []vl2.Route{route("10.1.0.0/16")}, Pools: []network.Pool{pool("10.1.0.1", "10.1.0.9")},
		Rules: vl2.AppendRules(nil, vl2.DefaultRules()), Capabilities: []network.Capability{{ID: 1, Default: true, Name: "admin", Rules: []byte{1, 0}}},
		Tags: []network.Tag{{ID: 5, HasDefault: true, Default: 7, Name: "department", Values: []network.TagValue{{Value: 7, Name: "sales"}}}}, DNSDomain: "home.arpa",
		Window: network.MinWindow, TraceTarget: 5, Extra: []byte(`{"a":1}`), Services: []network.Service{web("10.1.0.77")}, Records: []string{"nas A 10.1.0.7"}, Resolvers: []string{"9.9.9.9:53"},
	}}
	b, err := network.Append(nil, n)
	add(0, b, err)
	b, err = network.Append(nil, &network.Change{Set: network.NetworkRevision | network.NetworkServices, To: network.Network{ID: home, Revision: 7}})
	add(0, b, err)
	b, err = network.Append(nil, &network.Change{Set: network.NetworkRelays, To: network.Network{ID: home, Relays: []vl1.Address{7, 5}}})
	add(0, b, err)
	b, err = network.Append(nil, &network.Change{Set: network.NetworkTests, To: network.Network{Tests: []string{"a reaches b on icmp"}}})
	add(0, b, err)
	b, err = network.Append(nil, &network.Change{Set: network.NetworkServiceTags, To: network.Network{ServiceTags: []vl2.Tag{{ID: 7}}}})
	add(0, b, err)
	instructions := network.NetworkAssignParts | network.NetworkExtraPatch | network.NetworkUniqueName | network.NetworkBasis
	b, err = network.Append(nil, &network.Change{Set: instructions, To: n.To, Basis: n.To.BasisOf(network.NetworkPools)})
	add(0, b, err)
	b, err = network.Append(nil, &network.DeviceChanges{{Set: network.DeviceRevision | network.DeviceRevoke, To: network.Device{Revision: 3}}})
	add(1, b, err)
	devices := append(authorize(home, 1, 2), network.DeviceChange{Forget: true, To: network.Device{Network: home, Address: 9}})
	b, err = network.Append(nil, &devices)
	add(1, b, err)
	b, err = network.Append(nil, &network.AskedDevices{{Network: home, Device: vl1.Identity{Address: 9}}})
	add(2, b, err)
	b, err = network.Append(nil, &network.ControllerChange{Identity: vl1.Identity{Address: 9}})
	add(3, b, err)
	f.Fuzz(func(t *testing.T, kind byte, b []byte) {
		c := [...]network.Command{new(network.Change), new(network.DeviceChanges), new(network.AskedDevices), new(network.ControllerChange)}[kind%4]
		if err := network.Read(b, c); err != nil {
			return
		}
		again, err := network.Append(nil, c)
		if err != nil || !bytes.Equal(again, b) {
			t.Errorf("read %x\nwrote %x, %v", b, again, err)
		}
	})
}
