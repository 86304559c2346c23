package network_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	root = vl1.Address(0x8056c2e21c)
	home = vl2.NetworkID(0x8056c2e21c000001)
)

func pool(first, last string) network.Pool {
	return network.Pool{First: netip.MustParseAddr(first), Last: netip.MustParseAddr(last)}
}

func route(target string) vl2.Route { return vl2.Route{Target: netip.MustParsePrefix(target)} }

// lan is a network whose devices get addresses from a pool.
func lan(w *network.Writer, id vl2.NetworkID, target, first, last string) error {
	return w.Network(1, 1000, &network.Change{
		Op: network.NetworkCreate, Set: network.NetworkName | network.NetworkAssign | network.NetworkRoutes | network.NetworkPools,
		To: network.Network{ID: id, Name: "lan", AssignV4: true, Routes: []vl2.Route{route(target)}, Pools: []network.Pool{pool(first, last)}},
	})
}

func authorize(id vl2.NetworkID, as ...vl1.Address) (cs network.DeviceChanges) {
	for _, a := range as {
		cs = append(cs, network.DeviceChange{Set: network.DeviceAuthorized, To: network.Device{Network: id, Address: a, Authorized: true}})
	}
	return cs
}

// TestSameAddressAsReference: devices get the same IP addresses as from ZeroTier's controller, even without imported records.
func TestSameAddressAsReference(t *testing.T) {
	w := network.NewWriter(nil)
	if err := lan(w, home, "10.147.17.0/24", "10.147.17.1", "10.147.17.254"); err != nil {
		t.Fatal(err)
	}
	for a, want := range map[vl1.Address]string{0x89e92ceee5: "10.147.17.41", 0x1122334455: "10.147.17.149"} {
		if err := w.Devices(2, 2000, authorize(home, a)); err != nil {
			t.Fatal(err)
		}
		if d, _ := w.Set().Device(home, a); len(d.Addresses) != 1 || d.Addresses[0].String() != want {
			t.Errorf("%s has %v, not %s", a, d.Addresses, want)
		}
	}
}

// TestWholePool: every address of a pool is assigned exactly once, except the network and broadcast addresses.
func TestWholePool(t *testing.T) {
	for _, c := range []struct {
		target, first, last string
		want                int
	}{
		{"10.1.0.0/24", "10.1.0.0", "10.1.0.255", 254},
		{"10.1.0.0/23", "10.1.0.0", "10.1.1.255", 509}, // without 10.1.0.0, 10.1.0.255 and 10.1.1.255
		{"10.1.0.0/16", "10.1.7.9", "10.1.7.9", 1},
		{"10.1.0.0/30", "10.0.0.0", "10.2.0.0", 2},
		{"fd00:1::/64", "fd00:1::", "fd00:1::3", 0}, // IPv4 is wanted
	} {
		w := network.NewWriter(nil)
		if err := lan(w, home, c.target, c.first, c.last); err != nil {
			t.Fatal(err)
		}
		seen := map[netip.Addr]bool{}
		for i := range 520 {
			a := 0x1000000000 + vl1.Address(7919*i)
			if err := w.Devices(2, 2000, authorize(home, a)); err != nil {
				t.Fatal(err)
			}
			d, _ := w.Set().Device(home, a)
			for _, ip := range d.Addresses {
				if seen[ip] || !netip.MustParsePrefix(c.target).Contains(ip) {
					t.Fatalf("%s: %s given twice, or out of place", c.target, ip)
				}
				seen[ip] = true
			}
		}
		if len(seen) != c.want {
			t.Errorf("%s from %s to %s: %d addresses, not %d", c.target, c.first, c.last, len(seen), c.want)
		}
	}
}

func TestDeviceChangesAllOrNone(t *testing.T) {
	w := network.NewWriter(nil)
	if err := lan(w, home, "10.1.0.0/24", "10.1.0.1", "10.1.0.254"); err != nil {
		t.Fatal(err)
	}
	ip := []netip.Addr{netip.MustParseAddr("10.1.0.7")}
	set := func(a vl1.Address) network.DeviceChange {
		return network.DeviceChange{Set: network.DeviceAddresses, To: network.Device{Network: home, Address: a, Addresses: ip}}
	}
	before := w.Set()
	err := w.Devices(2, 2000, network.DeviceChanges{set(1), set(2)})
	if !errors.Is(err, network.ErrInvalid) {
		t.Errorf("two devices got one address: %v", err)
	}
	if _, known := w.Set().Device(home, 1); known || !bytes.Equal(w.Set().AppendHash(nil), before.AppendHash(nil)) {
		t.Error("the first of the two changes stayed")
	}
}

// TestShutOut: shutting a device out creates a revocation, and the device's next certificate is later than the revocation.
func TestShutOut(t *testing.T) {
	w := network.NewWriter(nil)
	if err := lan(w, home, "10.1.0.0/24", "10.1.0.1", "10.1.0.254"); err != nil {
		t.Fatal(err)
	}
	_ = w.Devices(2, 2000, authorize(home, 5))
	if len(w.Set().Revocations(0)) != 0 {
		t.Error("revocation without a reason")
	}
	out := authorize(home, 5)
	out[0].To.Authorized = false
	_ = w.Devices(3, 3000, out)
	r := w.Set().Revocations(2)
	if len(r) != 1 || r[0].Device != 5 || r[0].Threshold < 3000 {
		t.Fatalf("revocations: %+v", r)
	}
	_ = w.Devices(4, 3500, network.DeviceChanges{{Forget: true, To: network.Device{Network: home, Address: 5}}})
	_ = w.Devices(5, 4000, authorize(home, 5))
	if d, _ := w.Set().Device(home, 5); d.VoidUntil < r[0].Threshold {
		t.Errorf("certificates of %d may be issued, which the revocation up to %d voids", d.VoidUntil, r[0].Threshold)
	}
	w.Expire(6, 3_600_000*3)
	if len(w.Set().Revocations(0)) != 0 {
		t.Error("revocations are kept for good")
	}
}

// TestWaitingIsBounded: the number of waiting devices is limited. The newest stay, and so do those that an operator changed.
func TestWaitingIsBounded(t *testing.T) {
	w := network.NewWriter(nil)
	if err := lan(w, home, "10.1.0.0/24", "10.1.0.1", "10.1.0.254"); err != nil {
		t.Fatal(err)
	}
	_ = w.Devices(2, 1000, network.DeviceChanges{{Set: network.DeviceName, To: network.Device{Network: home, Address: 1, Name: "printer"}}})
	const extra = 50
	for i := range network.MaxWaiting + extra {
		w.Asked(3, int64(2000+i), network.AskedDevices{{Network: home, Device: vl1.Identity{Address: vl1.Address(100 + i)}}})
	}
	n, _ := w.Set().Network(home)
	if n.Pending != network.MaxWaiting || w.Set().Counters().Evicted != extra {
		t.Errorf("%d wait, %d were forgotten", n.Pending, w.Set().Counters().Evicted)
	}
	if _, known := w.Set().Device(home, 100+network.MaxWaiting+extra-1); !known {
		t.Error("the latest device is not known")
	}
	w.Expire(4, 10_000+network.WaitingExpiry)
	if _, known := w.Set().Device(home, 1); !known {
		t.Error("a device with a name was forgotten")
	}
	if n, _ := w.Set().Network(home); n.Devices != 1 || n.Pending != 0 {
		t.Errorf("%d devices left, %d wait", n.Devices, n.Pending)
	}
}

func TestAnotherKeyIsRefused(t *testing.T) {
	w := network.NewWriter(nil)
	if err := lan(w, home, "10.1.0.0/24", "10.1.0.1", "10.1.0.254"); err != nil {
		t.Fatal(err)
	}
	_ = w.Devices(2, 2000, authorize(home, 5))
	mine, other := vl1.Identity{Address: 5, Key: vl1.PublicKey{1}}, vl1.Identity{Address: 5, Key: vl1.PublicKey{2}}
	w.Asked(3, 3000, network.AskedDevices{{Network: home, Device: mine}})
	w.Asked(4, 4000, network.AskedDevices{{Network: home, Device: other}})
	n, _ := w.Set().Network(home)
	if d, _ := w.Set().Device(home, 5); d.Key != mine.Key || w.Set().News(n, d, &other, 5000) || w.Set().News(n, d, &mine, 5000) {
		t.Error("the first key does not hold the address")
	}
}

// step is a random operation on networks. A restore brings back an earlier state.
func step(t *rapid.T, w *network.Writer, index uint64, now int64, earlier *network.Set) {
	id := home + vl2.NetworkID(rapid.IntRange(0, 2).Draw(t, "network"))
	device := func() vl1.Address { return vl1.Address(rapid.IntRange(1, 12).Draw(t, "device")) }
	switch rapid.IntRange(0, 7).Draw(t, "what") {
	case 0:
		_ = lan(w, id, "10.1.0.0/28", "10.1.0.1", "10.1.0.9")
	case 1:
		c := &network.Change{Op: network.Op(rapid.SampledFrom([]int{0, 0, 0, 2}).Draw(t, "op")), To: network.Network{ID: id, Public: rapid.Bool().Draw(t, "public")}}
		if c.Op == network.NetworkSet {
			c.Set = network.NetworkPublic
		}
		_ = w.Network(index, now, c)
	case 2, 3:
		c := network.DeviceChange{Set: network.Fields(rapid.IntRange(0, 31).Draw(t, "fields")), To: network.Device{
			Network: id, Address: device(), Authorized: rapid.Bool().Draw(t, "authorized"), Bridge: rapid.Bool().Draw(t, "bridge"),
			Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 1, 0, byte(rapid.IntRange(1, 12).Draw(t, "ip"))})},
		}}
		if rapid.IntRange(0, 5).Draw(t, "forget") == 0 {
			c.Forget, c.Set = true, 0
		}
		_ = w.Devices(index, now, network.DeviceChanges{c, {Set: network.DeviceAuthorized, To: network.Device{Network: id, Address: device(), Authorized: true}}})
	case 4:
		w.Asked(index, now, network.AskedDevices{{Network: id, Device: vl1.Identity{Address: device()}}})
	case 5:
		w.Expire(index, now)
	case 6:
		before := w.Set()
		_ = w.Restore(index, now, earlier, rapid.Bool().Draw(t, "readmit"))
		checkRestored(t, before, earlier, w.Set())
	case 7:
		to := network.Network{ID: id}
		for i := range rapid.IntRange(0, 2).Draw(t, "services") {
			to.Services = append(to.Services, network.Service{Name: fmt.Sprint("s", i), Names: true, Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 1, 0, byte(rapid.IntRange(1, 12).Draw(t, "ip"))})}})
		}
		_ = w.Network(index, now, &network.Change{Set: network.NetworkServices, To: to})
	}
}

// reload writes a Set and reads it again.
func reload(t *rapid.T, s *network.Set) *network.Writer {
	w := network.NewWriter(nil)
	if err := s.Records(w.Load); err != nil {
		t.Fatal(err)
	}
	return w
}

// TestSameLogSameState: the same entries give the same hash, however often the state is published or reloaded from a snapshot. No address
// belongs to two devices, and a published Set never changes.
func TestSameLogSameState(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := network.NewWriter(nil), network.NewWriter(nil)
		type old struct {
			*network.Set
			hash []byte
		}
		var published []old
		now, earlier := int64(1000), a.Set()
		for i := range rapid.IntRange(1, 40).Draw(t, "steps") {
			now += int64(rapid.SampledFrom([]int{0, 10, 20_000, 9_000_000}).Draw(t, "later"))
			seed := rapid.IntRange(0, 1<<30).Draw(t, "seed")
			gen := rapid.Custom(func(t *rapid.T) int { step(t, a, uint64(i+1), now, earlier); return 0 })
			_ = gen.Example(seed)
			gen = rapid.Custom(func(t *rapid.T) int { step(t, b, uint64(i+1), now, earlier); return 0 })
			_ = gen.Example(seed)
			switch rapid.IntRange(0, 4).Draw(t, "then") {
			case 0:
				published = append(published, old{a.Set(), a.Set().AppendHash(nil)})
			case 1:
				a = reload(t, a.Set())
			case 2:
				earlier = a.Set()
			}
			if x, y := a.Set().AppendHash(nil), b.Set().AppendHash(nil); !bytes.Equal(x, y) {
				t.Fatalf("states differ after step %d", i)
			}
			checkSet(t, b.Set())
		}
		for _, p := range published {
			if !bytes.Equal(p.AppendHash(nil), p.hash) {
				t.Fatal("a published state changed")
			}
			checkSet(t, p.Set)
		}
	})
}

// checkSet checks the indexes and counts against the devices.
func checkSet(t *rapid.T, s *network.Set) {
	admitted := map[vl1.Address]bool{}
	for n := range s.Networks() {
		held := map[netip.Addr]vl1.Address{}
		for i := range n.Services {
			for _, ip := range n.Services[i].Addresses {
				held[ip] = 0
				if h, ok := s.Holder(n.ID, ip); !ok || h != 0 {
					t.Fatalf("%s belongs to %s, %v, not to a service", ip, h, ok)
				}
			}
		}
		var devices, authorized, pending int
		var bridges []vl1.Address
		for d := range s.Devices(n.ID) {
			devices++
			admitted[d.Address] = admitted[d.Address] || d.Authorized
			if d.Authorized {
				authorized++
				if d.Bridge {
					bridges = append(bridges, d.Address)
				}
			}
			if d.Pending() {
				pending++
			}
			for _, ip := range d.Addresses {
				if other, ok := held[ip]; ok {
					t.Fatalf("%s belongs to %s and %s", ip, other, d.Address)
				}
				held[ip] = d.Address
				if h, ok := s.Holder(n.ID, ip); !ok || h != d.Address {
					t.Fatalf("%s belongs to %s, not %s", ip, d.Address, h)
				}
			}
		}
		if n.Devices != devices || n.Authorized != authorized || n.Pending != pending || !slices.Equal(n.Bridges, bridges) {
			t.Fatalf("network says %d, %d, %d, %v; it has %d, %d, %d, %v", n.Devices, n.Authorized, n.Pending, n.Bridges, devices, authorized, pending, bridges)
		}
	}
	for a, is := range admitted {
		if s.Authorizes(a) != is {
			t.Fatalf("%s is authorized in a network: %v", a, is)
		}
	}
	all := 0
	for range s.ChangedDevices(0) {
		all++
	}
	if _, devices := s.Len(); all != devices {
		t.Fatalf("%d devices by their change, %d in all", all, devices)
	}
}

func BenchmarkAuthorize(b *testing.B) {
	for _, devices := range []int{1000, 100_000} {
		b.Run(fmt.Sprint(devices), func(b *testing.B) {
			w := network.NewWriter(nil)
			if err := lan(w, home, "10.0.0.0/8", "10.0.0.1", "10.255.255.254"); err != nil {
				b.Fatal(err)
			}
			for i := range devices {
				if err := w.Devices(2, 2000, authorize(home, vl1.Address(i+1)*7919)); err != nil {
					b.Fatal(err)
				}
			}
			i := devices
			for b.Loop() {
				i++
				if err := w.Devices(3, 3000, authorize(home, vl1.Address(i+1)*7919)); err != nil {
					b.Fatal(err)
				}
				w.Set()
			}
		})
	}
}

// TestUnassigned: devices that lack an address are counted only if the network cannot give them one.
func TestUnassigned(t *testing.T) {
	w := network.NewWriter(nil)
	if err := lan(w, home, "10.1.0.0/24", "10.1.0.1", "10.1.0.3"); err != nil {
		t.Fatal(err)
	}
	check := func(devices int, why string) {
		t.Helper()
		n, _ := w.Set().Network(home)
		if got, is := w.Set().Unassigned(n); got != devices || is != why {
			t.Errorf("%d devices without an address: %q; want %d, %q", got, is, devices, why)
		}
	}
	_ = w.Devices(2, 2000, authorize(home, 1, 2, 3))
	check(0, "") // the pool is used up, and all have an address
	_ = w.Devices(3, 3000, authorize(home, 4, 5))
	check(2, "the IPv4 address pools are used up")
	set := func(set network.Fields, to network.Network) {
		t.Helper()
		to.ID = home
		if err := w.Network(4, 4000, &network.Change{Set: set, To: to}); err != nil {
			t.Fatal(err)
		}
	}
	set(network.NetworkPools, network.Network{Pools: []network.Pool{pool("10.1.0.1", "10.1.0.9")}})
	check(0, "") // they get one with their next request
	set(network.NetworkRoutes, network.Network{Routes: []vl2.Route{route("10.2.0.0/24")}})
	check(5, "no route covers the IPv4 address pools")
	set(network.NetworkAssign, network.Network{})
	check(0, "")
}
