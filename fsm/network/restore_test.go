package network_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// checkRestored checks that revisions and revocation times never decrease, and that every device that a restore shuts out is revoked.
func checkRestored(t *rapid.T, before, earlier, after *network.Set) {
	for n := range before.Networks() {
		next, ok := after.Network(n.ID)
		if !ok || next.Revision < n.Revision {
			t.Fatalf("network %s: %v, revision %d is now %d", n.ID, ok, n.Revision, next.Revision)
		}
		for d := range before.Devices(n.ID) {
			is, ok := after.Device(n.ID, d.Address)
			if !ok || is.VoidUntil < d.VoidUntil || is.Revision < d.Revision {
				t.Fatalf("device %s was %+v, is %+v", d.Address, d, is)
			}
			if d.Authorized && !is.Authorized && !slices.ContainsFunc(after.Revocations(after.Changed()-1), func(r network.Revocation) bool {
				return r.Device == d.Address && r.Network == n.ID && r.Threshold <= is.VoidUntil
			}) {
				t.Fatalf("device %s was shut out, but not revoked", d.Address)
			}
		}
	}
	for n := range earlier.Networks() {
		if _, ok := after.Network(n.ID); !ok {
			t.Fatalf("network %s is not back", n.ID)
		}
	}
}

// TestRestore: networks return to their earlier state. Devices that were shut out since then stay out, and newer devices are shut out.
func TestRestore(t *testing.T) {
	const office, lab = home + 1, home + 2
	w := network.NewWriter(nil)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	shutOut := func(id vl2.NetworkID, a vl1.Address) network.DeviceChanges {
		return network.DeviceChanges{{Set: network.DeviceAuthorized, To: network.Device{Network: id, Address: a}}}
	}
	must(lan(w, home, "10.1.0.0/24", "10.1.0.1", "10.1.0.4"))
	must(lan(w, office, "10.2.0.0/24", "10.2.0.1", "10.2.0.254"))
	must(w.Devices(2, 2000, authorize(home, 1, 2, 3, 4)))
	must(w.Devices(3, 3000, authorize(office, 1, 5)))
	w.Asked(4, 4000, network.AskedDevices{{Network: home, Device: vl1.Identity{Address: 9}}})
	monday := w.Set()

	must(w.Devices(10, 10_000, shutOut(home, 2))) // a stolen laptop
	must(w.Devices(11, 11_000, network.DeviceChanges{{Forget: true, To: network.Device{Network: home, Address: 3}}}))
	must(w.Devices(12, 12_000, authorize(home, 7))) // takes the address of 3
	must(w.Network(13, 13_000, &network.Change{Set: network.NetworkName, To: network.Network{ID: home, Name: "renamed"}}))
	must(w.Network(14, 14_000, &network.Change{Op: network.NetworkDelete, To: network.Network{ID: office}}))
	must(lan(w, lab, "10.3.0.0/24", "10.3.0.1", "10.3.0.254"))
	must(w.Devices(15, 15_000, authorize(lab, 8)))
	tuesday := w.Set()

	state := func(s *network.Set) string {
		var b strings.Builder
		for n := range s.Networks() {
			fmt.Fprintf(&b, "%s:", n.Name)
			for d := range s.Devices(n.ID) {
				fmt.Fprintf(&b, " %d", d.Address)
				switch {
				case d.Authorized:
					fmt.Fprintf(&b, "%v", d.Addresses)
				case d.Pending():
					b.WriteString(" waits")
				default:
					b.WriteString(" out")
				}
			}
			b.WriteString("\n")
		}
		return b.String()
	}
	for _, c := range []struct {
		readmit bool
		want    string
	}{
		{false, "lan: 1[10.1.0.2] 2 out 3 out 4[10.1.0.4] 7 out 9 waits\nlan: 1[10.2.0.2] 5[10.2.0.6]\nlan: 8[10.3.0.9]\n"},
		{true, "lan: 1[10.1.0.2] 2[10.1.0.3] 3[10.1.0.1] 4[10.1.0.4] 7 out 9 waits\nlan: 1[10.2.0.2] 5[10.2.0.6]\nlan: 8[10.3.0.9]\n"},
	} {
		w := network.NewWriter(tuesday)
		must(w.Restore(20, 20_000, monday, c.readmit))
		s := w.Set()
		if got := state(s); got != c.want {
			t.Errorf("readmit %v:\n%swant:\n%s", c.readmit, got, c.want)
		}
		if r := s.Revocations(19); len(r) != 1 || r[0].Device != 7 {
			t.Errorf("revocations %+v", r)
		}
		one, _ := s.Device(home, 1)
		if was, _ := tuesday.Device(home, 1); one != was {
			t.Error("a device that is as it was hears of the restore")
		}
		must(w.Restore(21, 21_000, monday, c.readmit))
		if again := w.Set(); !bytes.Equal(again.AppendHash(nil), s.AppendHash(nil)) {
			t.Errorf("the same restore changes something again:\n%s", state(again))
		}
	}

	w = network.NewWriter(tuesday)
	must(w.Restore(20, 20_000, monday.Only(func(id vl2.NetworkID) bool { return id == office }), false))
	if n, _ := w.Set().Network(home); n.Name != "renamed" {
		t.Error("another network was restored, too")
	}
	if n, ok := w.Set().Network(office); !ok || n.Authorized != 2 {
		t.Errorf("the network is not back: %+v", n)
	}
}

// TestLoader: records may be cut anywhere.
func TestLoader(t *testing.T) {
	w := network.NewWriter(nil)
	if err := lan(w, home, "10.1.0.0/24", "10.1.0.1", "10.1.0.254"); err != nil {
		t.Fatal(err)
	}
	if err := w.Devices(2, 2000, authorize(home, 1, 2, 3)); err != nil {
		t.Fatal(err)
	}
	var all []byte
	_ = w.Set().Records(func(b []byte) error { all = append(all, b...); return nil })
	for size := 1; size <= len(all); size++ {
		var l network.Loader
		for piece := range slices.Chunk(all, size) {
			if err := l.Add(piece); err != nil {
				t.Fatal(err)
			}
		}
		s, err := l.Set()
		if err != nil || !bytes.Equal(s.AppendHash(nil), w.Set().AppendHash(nil)) {
			t.Fatalf("pieces of %d bytes: %v", size, err)
		}
	}
	var l network.Loader
	if _, err := l.Set(); err == nil {
		t.Error("nothing is taken for a state")
	}
	if err := l.Add(all[:len(all)-1]); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Set(); err == nil {
		t.Error("half a record is taken for a whole one")
	}
}

// BenchmarkRestore: 100,000 devices.
func BenchmarkRestore(b *testing.B) {
	const devices = 100_000
	w := network.NewWriter(nil)
	if err := lan(w, home, "10.0.0.0/8", "10.0.0.1", "10.255.255.254"); err != nil {
		b.Fatal(err)
	}
	for i := range devices {
		if err := w.Devices(2, 2000, authorize(home, vl1.Address(i+1)*7919)); err != nil {
			b.Fatal(err)
		}
	}
	var records [][]byte
	_ = w.Set().Records(func(r []byte) error { records = append(records, append([]byte(nil), r...)); return nil })
	b.Run("load", func(b *testing.B) {
		for b.Loop() {
			w := network.NewWriter(nil)
			for _, r := range records {
				if err := w.Load(r); err != nil {
					b.Fatal(err)
				}
			}
		}
	})
	b.Run("restore unchanged", func(b *testing.B) {
		for b.Loop() {
			if err := w.Restore(3, 3000, w.Set(), false); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("restore deleted", func(b *testing.B) {
		for b.Loop() {
			if err := network.NewWriter(nil).Restore(3, 3000, w.Set(), false); err != nil {
				b.Fatal(err)
			}
		}
	})
}

func TestRestoreKeepsTheEndsOfAccess(t *testing.T) {
	const limited, lapsed, runner = 1, 2, 3
	w := network.NewWriter(nil)
	change := func(index uint64, c network.DeviceChange) {
		t.Helper()
		c.To.Network = home
		if err := w.Devices(index, int64(1000*index), network.DeviceChanges{c}); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(lan(w, home, "10.1.0.0/24", "10.1.0.1", "10.1.0.9"), w.Devices(2, 2000, authorize(home, limited, lapsed, runner))); err != nil {
		t.Fatal(err)
	}
	change(3, network.DeviceChange{Set: network.DeviceEphemeral, To: network.Device{Address: runner, Ephemeral: true}})
	monday := w.Set()
	change(4, network.DeviceChange{Set: network.DeviceUntil, To: network.Device{Address: limited, Until: 99_000}})
	change(5, network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceLapsed, To: network.Device{Address: lapsed, Lapsed: true}})
	change(6, network.DeviceChange{Forget: true, To: network.Device{Address: runner}})
	if err := w.Restore(7, 7000, monday, false); err != nil {
		t.Fatal(err)
	}
	a, _ := w.Set().Device(home, limited)
	b, _ := w.Set().Device(home, lapsed)
	if _, back := w.Set().Device(home, runner); back || a.Until != 99_000 || b.Authorized || b.Barred() {
		t.Errorf("the runner is back: %v\nlimited: %+v\nlapsed: %+v", back, a, b)
	}
}
