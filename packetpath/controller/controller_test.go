package controller

import (
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// lan returns a network with everything that a configuration can have, and a device in it.
func lan(t testing.TB, self *vl1.SecretIdentity, devices int) (*network.Set, vl2.NetworkID, *recipient) {
	t.Helper()
	id := vl2.MakeNetworkID(self.Address, 1)
	w := network.NewWriter(nil)
	accept := vl2.AppendRules(nil, vl2.AcceptAll())
	err := w.Network(1, 1000, &network.Change{
		Op: network.NetworkCreate, Set: network.NetworkName | network.NetworkAssign | network.NetworkRoutes | network.NetworkPools | network.NetworkTags | network.NetworkCapabilities,
		To: network.Network{
			ID: id, Name: "lan", AssignV4: true, SixPlane: true, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.0.0.0/8")}},
			Pools:        []network.Pool{{First: netip.MustParseAddr("10.0.0.1"), Last: netip.MustParseAddr("10.255.255.254")}},
			Tags:         []network.Tag{{ID: 1, HasDefault: true, Default: 7}, {ID: 2, HasDefault: true, Default: 8}, {ID: 3}},
			Capabilities: []network.Capability{{ID: 1, Rules: accept}, {ID: 2, Rules: accept, Default: true}, {ID: 3, Rules: accept}},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	for first := range (devices + 999) / 1000 {
		var cs network.DeviceChanges
		for i := 1000 * first; i < min(devices, 1000*first+1000); i++ {
			cs = append(cs, network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceTags | network.DeviceCapabilities, To: network.Device{
				Network: id, Address: vl1.Address(i + 1), Authorized: true, Tags: []vl2.Tag{{ID: 2, Value: 9}}, Capabilities: []uint32{3},
			}})
		}
		if err := w.Devices(2, 2000, cs); err != nil {
			t.Fatal(err)
		}
	}
	d, _ := w.Set().Device(id, 1)
	state := &fsm.State{Time: time.Now().Add(time.Hour).UnixMilli()} // its horizon outlasts a benchmark
	return w.Set(), id, &recipient{id: vl1.Identity{Address: 1, Key: self.Key}, record: d, state: state, time: 1_700_000_000_000}
}

// TestDefaultsReachDevices: a configuration has the device's addresses, and both its own and the default tags and capabilities.
func TestDefaultsReachDevices(t *testing.T) {
	self := logtest.Identity(t)
	set, id, to := lan(t, self, 1)
	n, _ := set.Network(id)
	c := configuration(n, to, to.time, self)
	tags, _ := c.Bytes("TAG")
	const tagSize = 135
	var values []byte
	for ; len(tags) >= tagSize; tags = tags[tagSize:] {
		values = append(values, tags[19], tags[23])
	}
	if !slices.Equal(values, []byte{1, 7, 2, 9}) {
		t.Errorf("tags %v", values)
	}
	capabilities, _ := c.Bytes("CAP")
	const capabilitySize = 141 // with one rule of two bytes
	if len(capabilities) != 2*capabilitySize || capabilities[19] != 2 || capabilities[capabilitySize+19] != 3 {
		t.Errorf("capabilities: %x", capabilities)
	}
	if ips, _ := c.Bytes("I"); len(ips) != 7+19 || c.Uint("f") != uint64(vl2.FlagBroadcast|vl2.FlagNDP) {
		t.Errorf("addresses %x, flags %x", ips, c.Uint("f"))
	}
	to.plain = true
	if c = configuration(n, to, to.time, self); len(c.Text("TAG")) > 0 || c.Text("R") != "\x01\x00" {
		t.Error("software without rules gets some")
	}
}

// lone returns a controller without a log, on a machine whose clock is ahead by some time.
func lone(t testing.TB, ahead *time.Duration) *Controller {
	t.Helper()
	machine, err := fsm.New(fsm.Options{Machine: fsm.MachineClockFunc(func() time.Time { return time.Now().Add(*ahead) })})
	if err != nil {
		t.Fatal(err)
	}
	return newController(nil, machine.View(), nil, nil, slog.New(slog.DiscardHandler))
}

// TestIssueTimes: a device never gets an older certificate than before, and cannot choose a later one.
func TestIssueTimes(t *testing.T) {
	var ahead time.Duration
	c := lone(t, &ahead)
	before := c.clock.now()
	if ahead = -4 * time.Hour; c.clock.now() < before {
		t.Error("the clock went back")
	}
	ahead = 0
	seen := &device{}
	now := time.Now().UnixMilli()
	first := c.issue(seen, &network.Device{VoidUntil: now + 8000}, 0)
	if second := c.issue(seen, &network.Device{}, 0); first <= now+8000 || second <= first {
		t.Errorf("certificates of %d and %d; those up to %d are void", first, second, now+8000)
	}
	if c.issue(&device{}, &network.Device{}, now+1000) <= now+1000 {
		t.Error("another member issued a later one")
	}
	if c.issue(&device{}, &network.Device{}, now+3_600_000) > now+60_000 {
		t.Error("a device chooses the time of its certificates")
	}
}

func BenchmarkConfiguration(b *testing.B) {
	self := logtest.Identity(b)
	set, id, to := lan(b, self, 100_000)
	n, _ := set.Network(id)
	for b.Loop() {
		vl2.Chunks(id, 1, configuration(n, to, to.time, self), self, func([]byte) {})
	}
}

// BenchmarkRefresh measures the request that each device repeats once a minute. The case "new" signs new certificates, which happens about
// every seven minutes.
func BenchmarkRefresh(b *testing.B) {
	self := logtest.Identity(b)
	set, id, to := lan(b, self, 1)
	n, _ := set.Network(id)
	plain := *n.Network
	plain.Tags, plain.Capabilities = nil, nil
	e := *n
	e.Network = &plain
	record := *to.record
	record.Tags, record.Capabilities = nil, nil
	to.record, to.space = &record, newConfigSpace()
	for _, name := range []string{"again", "new"} {
		b.Run(name, func(b *testing.B) {
			c, seen := lone(b, new(time.Duration)), &device{}
			for b.Loop() {
				held := seen.issued.Load()
				if name == "new" {
					held = 0
				}
				vl2.AnswerChunks(to.space.chunk, id, 1, c.configure(&e, to, seen, held, self), self, func([]byte) {})
			}
		})
	}
}

// TestManyDevicesAreSeen: a list shows all 100,000 devices as online, although they do not fit into one answer between members.
func TestManyDevicesAreSeen(t *testing.T) {
	const devices = 100_000
	c := lone(t, new(time.Duration))
	id := vl2.MakeNetworkID(1, 1)
	for i := range vl1.Address(devices) {
		c.devices.get(deviceKey{id, (i + 1) * 0x9e3779b9 % 0xff00000000}).asked.Store(1)
	}
	n := &network.Entry{Network: &network.Network{ID: id}, Devices: devices}
	if seen, _ := c.presence.Seen(t.Context(), n, 0, 1<<40-1); len(seen) != devices {
		t.Errorf("%d of %d devices are seen", len(seen), devices)
	}
	if seen, _ := c.presence.Seen(t.Context(), n, 0x9e3779b9, 0x9e3779b9); len(seen) != 1 {
		t.Errorf("%d devices have one address", len(seen))
	}
}

// withLog returns the controller of a lone member, without a packet path.
func withLog(t testing.TB) *Controller {
	t.Helper()
	machine, l := logtest.New(t)
	return newController(logtest.Identity(t), machine.View(), l, nil, slog.New(slog.DiscardHandler))
}

// TestNoMulticast: a limit of 0 turns multicast off. A network without a limit has the default.
func TestNoMulticast(t *testing.T) {
	c := withLog(t)
	_, _, to := lan(t, c.self, 1)
	for _, set := range [][]string{nil, {"multicast_limit"}} {
		shown, err := c.admin.CreateNetwork(t.Context(), &admin.Change{Set: set})
		if err != nil {
			t.Fatal(err)
		}
		n, _ := c.view.State().Networks.Network(shown.ID)
		want := uint32(network.DefaultMulticastLimit)
		if set != nil {
			want = 0
		}
		if told := configuration(n, to, to.time, c.self).Uint("ml"); told != uint64(want) || shown.MulticastLimit != want {
			t.Errorf("settings %q: devices are told %d, operators %d, want %d", set, told, shown.MulticastLimit, want)
		}
	}
}

// BenchmarkPolicy measures one core from a new policy of 20 sentences to the signed configurations of all devices.
func BenchmarkPolicy(b *testing.B) {
	text := "tag role is staff or guest\neverybody reaches server0 on dns\ngroup=admins reach everybody\n"
	for i := range 18 {
		text += fmt.Sprintf("future device server%d\nstaff reaches server%[1]d on tcp/443\n", i)
	}
	c := withLog(b)
	if _, err := c.log.Propose(b.Context(), &fsm.Set{Key: "feature_level", Value: strconv.Itoa(build.FeatureLevel)}); err != nil {
		b.Fatal(err)
	}
	created, err := c.admin.CreateNetwork(b.Context(), &admin.Change{})
	if err != nil {
		b.Fatal(err)
	}
	for _, devices := range []int{0, 1000, 10_000} {
		set, id, first := lan(b, c.self, max(devices, 1))
		b.Run(fmt.Sprint(devices, " devices"), func(b *testing.B) {
			for version := 0; b.Loop(); version++ {
				change := &admin.Change{ID: created.ID, Set: []string{"policy"}}
				change.Policy = fmt.Sprintln(text+"# version", version)
				if _, err := c.admin.ChangeNetwork(b.Context(), change); err != nil {
					b.Fatal(err)
				}
				n, _ := c.view.State().Networks.Network(created.ID)
				for a := range vl1.Address(devices) {
					to := *first
					to.record, _ = set.Device(id, a+1)
					vl2.Chunks(id, 1, configuration(n, &to, to.time, c.self), c.self, func([]byte) {})
				}
			}
		})
	}
}
