package network_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/rootd/rootd/fsm/network"
)

func withLAN(t *testing.T, last string) *network.Writer {
	t.Helper()
	w := network.NewWriter(nil)
	if err := lan(w, home, "10.1.0.0/24", "10.1.0.1", last); err != nil {
		t.Fatal(err)
	}
	return w
}

// TestPartsOfFields: changes of different parts of a field all stay, and their downgraded forms have the same effect.
func TestPartsOfFields(t *testing.T) {
	for _, downgraded := range []bool{false, true} {
		w := withLAN(t, "10.1.0.9")
		for _, c := range []network.Change{
			{Set: network.NetworkRFC4193 | network.NetworkTraceLevel, To: network.Network{RFC4193: true, TraceLevel: 2}},
			{Set: network.NetworkSixPlane | network.NetworkTraceTarget, To: network.Network{SixPlane: true, TraceTarget: 5}},
			{Set: network.NetworkExtraPatch, To: network.Network{Extra: []byte(`{"a":1,"b":{"c":null},"d":3}`)}},
			{Set: network.NetworkExtraPatch, To: network.Network{Extra: []byte(`{"a":null,"e":"x"}`)}},
		} {
			if c.To.ID = home; downgraded {
				if c = w.Set().Downgrade(&c); c.Level() != 3 || c.Set&network.NetworkRevision == 0 {
					t.Errorf("downgraded to level %d with fields %x, want level 3 and the revision", c.Level(), c.Set)
				}
			}
			if err := w.Network(2, 2000, &c); err != nil {
				t.Fatal(err)
			}
		}
		for _, patch := range []string{`{"a":1,"b":2}`, `{"b":null,"c":3}`} {
			cs := network.DeviceChanges{{Set: network.DeviceExtraPatch, To: network.Device{Network: home, Address: 1, Extra: []byte(patch)}}}
			if downgraded {
				cs = w.Set().DowngradeDevices(cs)
			}
			if err := w.Devices(3, 3000, cs); err != nil {
				t.Fatal(err)
			}
		}
		n, _ := w.Set().Network(home)
		d, _ := w.Set().Device(home, 1)
		got := fmt.Sprintf("%v %v %v %v %d %d %s %s", n.AssignV4, n.AssignV6, n.RFC4193, n.SixPlane, n.TraceTarget, n.TraceLevel, n.Extra, d.Extra)
		if want := `true false true true 5 2 {"b":{"c":null},"d":3,"e":"x"} {"a":1,"c":3}`; got != want {
			t.Errorf("downgraded %v: %s, want %s", downgraded, got, want)
		}
	}
}

func TestUniqueName(t *testing.T) {
	w := withLAN(t, "10.1.0.9")
	const unique = network.NetworkName | network.NetworkUniqueName
	for i, step := range []struct {
		change network.Change
		want   error
	}{
		{network.Change{Op: network.NetworkCreate, Set: unique, To: network.Network{ID: home + 1, Name: "lan"}}, network.ErrInvalid},
		{network.Change{Op: network.NetworkCreate, Set: unique, To: network.Network{ID: home + 1}}, nil},
		{network.Change{Op: network.NetworkCreate, Set: unique, To: network.Network{ID: home + 2}}, nil}, // no name is not a name
		{network.Change{Set: unique, To: network.Network{ID: home + 1, Name: "lan"}}, network.ErrInvalid},
		{network.Change{Set: network.NetworkName, To: network.Network{ID: home + 1, Name: "lan"}}, nil},
		{network.Change{Set: unique | network.NetworkMTU, To: network.Network{ID: home + 1, Name: "lan", MTU: 1400}}, nil}, // twins stay usable
	} {
		if err := w.Network(2, 2000, &step.change); !errors.Is(err, step.want) {
			t.Errorf("step %d: %v, want %v", i, err, step.want)
		}
	}
}

func TestBasis(t *testing.T) {
	w := withLAN(t, "10.1.0.9")
	n, _ := w.Set().Network(home)
	derived := &network.Change{Set: network.NetworkBasis | network.NetworkRoutes, To: network.Network{ID: home}, Basis: n.BasisOf(network.NetworkPools)}
	for _, between := range []struct {
		field network.Fields
		want  error
	}{{network.NetworkName, nil}, {network.NetworkPools, network.ErrChanged}} {
		if err := w.Network(2, 2000, &network.Change{Set: between.field, To: network.Network{ID: home}}); err != nil {
			t.Fatal(err)
		}
		if err := w.Network(3, 3000, derived); !errors.Is(err, between.want) {
			t.Errorf("after a change of field %x: %v, want %v", between.field, err, between.want)
		}
	}
}

// TestAlwaysRevoke: a device that is out already, or unknown, is revoked again. Its revision stays.
func TestAlwaysRevoke(t *testing.T) {
	w := withLAN(t, "10.1.0.9")
	device := network.Device{Network: home, Address: 1}
	deauthorize := network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceRevoke, To: device}
	for i, c := range []network.DeviceChange{deauthorize, deauthorize, {Forget: true, Set: network.DeviceRevoke, To: device}} {
		index, now := uint64(2+i), int64(100_000*(i+1))
		if err := w.Devices(index, now, network.DeviceChanges{c}); err != nil {
			t.Fatal(err)
		}
		if r := w.Set().Revocations(index - 1); len(r) != 1 || r[0].Threshold < now {
			t.Errorf("step %d: new revocations %v, want one that covers %d", i, r, now)
		}
		if d, ok := w.Set().Device(home, 1); ok && d.Revision != 1 {
			t.Errorf("step %d: revision %d, want 1", i, d.Revision)
		}
	}
}

// TestUndoneChangeLeavesPoolsFree: a change that would use up the pools is refused, or only tried. The next device still gets an address,
// as it does at a member that has started from a snapshot.
func TestUndoneChangeLeavesPoolsFree(t *testing.T) {
	w := withLAN(t, "10.1.0.2")
	if err := network.NewWriter(w.Set()).Devices(2, 2000, authorize(home, 1, 2, 3)); err != nil {
		t.Fatal(err)
	}
	if err := w.Devices(2, 2000, append(authorize(home, 1, 2, 3), authorize(home+1, 4)...)); !errors.Is(err, network.ErrUnknown) {
		t.Fatalf("a device in an unknown network: %v", err)
	}
	if err := w.Devices(3, 3000, authorize(home, 1)); err != nil {
		t.Fatal(err)
	}
	if d, _ := w.Set().Device(home, 1); len(d.Addresses) != 1 {
		t.Errorf("addresses %v, want one", d.Addresses)
	}
}

func TestNamesThatCouldMeanAnotherNetwork(t *testing.T) {
	const own = home + 0x100
	for name, isRefused := range map[string]bool{
		"LAN": true, home.String(): true, home.String()[:15]: true, "8056C2E21CF": true,
		own.String(): false, "facade": false, "lan2": false, root.String(): false,
	} {
		for _, level := range []uint16{5, 6} {
			w := withLAN(t, "10.1.0.9")
			w.SetLevel(level)
			create := &network.Change{Op: network.NetworkCreate, Set: network.NetworkName | network.NetworkUniqueName}
			create.To = network.Network{ID: own, Name: name}
			if err := w.Network(2, 2000, create); (err != nil) != (isRefused && level == 6) {
				t.Errorf("name %s at level %d: %v", name, level, err)
			}
		}
	}
	w := withLAN(t, "10.1.0.9")
	w.SetLevel(6)
	rename := &network.Change{Set: network.NetworkName | network.NetworkUniqueName, To: network.Network{ID: home, Name: "LAN"}}
	if err := w.Network(2, 2000, rename); err != nil {
		t.Errorf("a network cannot change the case of its own name: %v", err)
	}
}
