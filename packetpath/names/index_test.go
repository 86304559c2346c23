package names

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"
	"pgregory.net/rapid"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// holderOf finds the device with a name by reading all devices. It follows the rules in label.go.
func holderOf(set *network.Set, domain, name string) (first *network.Device, under bool) {
	for d := range set.Devices(home) {
		if !d.Authorized {
			continue
		}
		own := hostName(d.Name, domain)
		if a, ok := addressOf(name); ok && a == d.Address {
			return d, under
		}
		if own == name && (first == nil || d.Created < first.Created) {
			first = d
		}
		under = under || strings.HasSuffix(own, "."+name)
	}
	return first, under
}

// TestIndexFollows: after any changes, the index gives the same answers as reading all devices.
func TestIndexFollows(t *testing.T) {
	given := []string{"", "a", "A ", "b", "c.b", "a.c.b", "a.home.zt", "a.lab", "0000000003", "zt-0000000003", "0000000009", "ü"}
	asked := []string{"a", "b", "c", "c.b", "a.c.b", "a.lab", "lab", "a.home.zt", "home.zt", "0000000003", "0000000009", "zt-0000000009", "xn--tda", "x"}
	rapid.Check(t, func(r *rapid.T) {
		c := newCluster(t)
		c.lan(network.Network{ID: home, Name: "home"})
		c.lan(network.Network{ID: other, Name: "other"})
		z := c.names.open(home)
		for range rapid.IntRange(1, 40).Draw(r, "changes") {
			d := network.Device{Network: home, Address: vl1.Address(rapid.IntRange(1, 9).Draw(r, "device")), Authorized: rapid.IntRange(0, 3).Draw(r, "in") > 0, Name: rapid.SampledFrom(given).Draw(r, "name")}
			change := network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceName, To: d}
			switch rapid.IntRange(0, 9).Draw(r, "kind") {
			case 0:
				if _, ok := c.machine.View().State().Networks.Device(home, d.Address); !ok {
					continue
				}
				change = network.DeviceChange{Forget: true, To: network.Device{Network: home, Address: d.Address}}
			case 1:
				domain := rapid.SampledFrom([]string{"", "lab"}).Draw(r, "domain")
				c.apply(&fsm.Network{Op: network.NetworkSet, Set: network.NetworkDNS, To: network.Network{ID: home, DNSDomain: domain}})
				continue
			case 2:
				change.To.Network = other
			}
			c.apply(fsm.Devices{DeviceChanges: network.DeviceChanges{change}})
			if rapid.Bool().Draw(r, "nobody asks now") {
				continue
			}
			set, ix := z.current()
			domain := strings.TrimSuffix(ix.domain, ".")
			for _, name := range asked {
				want, under := holderOf(set, domain, name)
				if got := z.device(set, ix, name); got != want {
					r.Fatalf("%s: %+v, want %+v", name, got, want)
				}
				if got := z.named(set, ix, name, true) != nil; got != under {
					r.Fatalf("names under %s: %t", name, got)
				}
			}
			for d := range set.Devices(home) {
				if d.Authorized && z.device(set, ix, z.nameOf(set, ix, d)) != d {
					r.Fatalf("%s of %+v is not its name", z.nameOf(set, ix, d), d)
				}
			}
		}
	})
}

// TestSameNames: thousands of devices that once had a name do not slow down queries for it.
func TestSameNames(t *testing.T) {
	c := newCluster(t)
	const devices = 2000
	c.many(devices)
	z := c.names.open(home)
	same := func(name string) {
		var changes network.DeviceChanges
		for i := range devices {
			changes = append(changes, network.DeviceChange{Set: network.DeviceName, To: network.Device{Network: home, Address: vl1.Address(i + 1), Name: name}})
		}
		for part := range slices.Chunk(changes, network.MaxDeviceChanges) {
			c.apply(fsm.Devices{DeviceChanges: part})
		}
	}
	same("sensor")
	if got := text(c.from(z, "sensor.home.zt.", dns.TypeA, false)); got != "A 10.1.0.0" {
		t.Error(got)
	}
	c.rename(0, devices, "other")
	for range 2 {
		if got := text(c.from(z, "sensor.home.zt.", dns.TypeA, false)); got != "NXDOMAIN" {
			t.Error(got)
		}
	}
	if n := z.index.Load().devices.Len(); n != devices {
		t.Errorf("%d names of %d devices", n, devices)
	}
	for i := range 5 { // outdated items are removed eventually
		c.rename(0, devices, fmt.Sprint("again", i))
		z.current()
	}
	if n := z.index.Load().devices.Len(); n > 3*devices+1000 {
		t.Errorf("%d names of %d devices", n, devices)
	}
}
