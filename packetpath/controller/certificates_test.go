package controller

import (
	"encoding/binary"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// asker is a device that asks members for the configuration of its network, once a minute.
type asker struct {
	*testing.T
	self *vl1.SecretIdentity
	w    *network.Writer
	id   vl2.NetworkID
	at   uint64 // index of the log
	held vl2.Dictionary

	pause time.Duration // before it asks
}

func newAsker(t *testing.T) *asker {
	a := &asker{T: t, self: logtest.Identity(t), at: 10, pause: time.Minute}
	set, id, _ := lan(t, a.self, 1)
	a.w, a.id = network.NewWriter(set), id
	return a
}

// issued returns the issue time of the certificate of membership in a configuration, and checks its signature.
func (a *asker) issued(d vl2.Dictionary) int64 {
	a.Helper()
	com, _ := d.Bytes("C")
	if sig := vl1.Signature(com[176:]); !a.self.Key.Verify(com[3:171], &sig) {
		a.Fatal("wrong signature")
	}
	return int64(binary.BigEndian.Uint64(com[11:]))
}

// ask sends a request to a member and returns the issue time of the certificate. It checks that times never decrease.
func (a *asker) ask(c *Controller, held int64) int64 {
	a.Helper()
	time.Sleep(a.pause)
	n, _ := a.w.Set().Network(a.id)
	d, _ := a.w.Set().Device(a.id, 1)
	seen := c.devices.get(deviceKey{a.id, 1})
	if held != pushed {
		seen.asked.Store(time.Now().UnixMilli())
	}
	state := &fsm.State{Time: time.Now().UnixMilli(), Networks: a.w.Set()}
	next := c.configure(n, &recipient{id: vl1.Identity{Address: 1, Key: a.self.Key}, record: d, state: state}, seen, held, a.self)
	issued, before := a.issued(next), a.held
	if a.held = next; before != nil {
		if next.Uint("ts") <= before.Uint("ts") || issued < a.issued(before) {
			a.Errorf("configuration of %d with a certificate of %d after %d with %d", next.Uint("ts"), issued, before.Uint("ts"), a.issued(before))
		}
	}
	if issued <= d.VoidUntil {
		a.Errorf("certificate of %d, those up to %d are void", issued, d.VoidUntil)
	}
	return issued
}

// refresh asks like a device that has the latest configuration.
func (a *asker) refresh(c *Controller) int64 {
	a.Helper()
	return a.ask(c, int64(a.held.Uint("ts")))
}

func (a *asker) device(set network.Fields, to network.Device) {
	a.Helper()
	to.Network, to.Address = a.id, 1
	a.at++
	if err := a.w.Devices(a.at, time.Now().UnixMilli(), network.DeviceChanges{{Set: set, To: to}}); err != nil {
		a.Fatal(err)
	}
}

func (a *asker) forget() {
	a.Helper()
	a.at++
	if err := a.w.Devices(a.at, time.Now().UnixMilli(), network.DeviceChanges{{Forget: true, To: network.Device{Network: a.id, Address: 1}}}); err != nil {
		a.Fatal(err)
	}
}

func (a *asker) network(set network.Fields, to network.Network) {
	a.Helper()
	to.ID = a.id
	a.at++
	if err := a.w.Network(a.at, time.Now().UnixMilli(), &network.Change{Set: set, To: to}); err != nil {
		a.Fatal(err)
	}
}

// TestCertificatesAgain: a device gets the same certificates for some minutes. It gets new ones if their content changes, if it was shut out,
// or if another member has issued newer ones.
func TestCertificatesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, here, behind := newAsker(t), lone(t, new(time.Duration)), lone(t, new(-2*time.Second))
		first, again := a.ask(here, 0), 0
		for again < 10 && a.refresh(here) == first {
			again++
		}
		if again < 5 || again > 7 {
			t.Errorf("%d times the same certificate within a window of 30 minutes", again)
		}
		a.pause = 0
		if present := a.refresh(here); a.refresh(here) != present {
			t.Error("new certificates at once")
		}
		tag := func(value uint32) {
			a.device(network.DeviceTags, network.Device{Tags: []vl2.Tag{{ID: 2, Value: value}}})
		}
		authorize := func(yes bool) { a.device(network.DeviceAuthorized, network.Device{Authorized: yes}) }
		for _, c := range []struct {
			what   string
			again  bool
			change func(i byte)
		}{
			{"nothing", true, func(i byte) {}},
			{"its name", true, func(i byte) { a.device(network.DeviceName, network.Device{Name: string(rune('a' + i))}) }},
			{"the network's name", true, func(i byte) { a.network(network.NetworkName, network.Network{Name: string(rune('a' + i))}) }},
			{"a tag", false, func(i byte) { tag(10 + uint32(i)) }},
			{"a tag and back", false, func(i byte) { tag(2); tag(1) }},
			{"a tag of all", false, func(i byte) {
				a.network(network.NetworkTags, network.Network{Tags: []network.Tag{{ID: 5 + uint32(i), HasDefault: true}}})
			}},
			{"its addresses", false, func(i byte) {
				a.device(network.DeviceAddresses, network.Device{Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 9, 9, i})}})
			}},
			{"the window", false, func(i byte) {
				a.network(network.NetworkWindow, network.Network{Window: time.Hour + time.Duration(i)*time.Minute})
			}},
			{"shut out and let in", false, func(i byte) { authorize(false); authorize(true) }},
			{"forgotten and let in", false, func(i byte) { a.forget(); authorize(true) }},
		} {
			for i, by := range []struct {
				what string
				next func(*Controller) int64
			}{{"answer", a.refresh}, {"push", func(c *Controller) int64 { return a.ask(c, pushed) }}} {
				a.pause = time.Minute
				elsewhere := a.refresh(behind)
				if by.next(here) == elsewhere {
					t.Errorf("%s: certificates of another member", by.what)
				}
				before := a.refresh(here)
				a.pause = time.Second
				c.change(byte(i))
				if after := by.next(here); (after == before) != c.again {
					t.Errorf("%s after a change of %s: certificates of %d after %d", by.what, c.what, after, before)
				}
			}
		}
	})
}

// TestCertificatesBounded: the cache of certificates is limited, and entries expire when devices stop asking.
func TestCertificatesBounded(t *testing.T) {
	var table deviceTable
	signatures := func(n int) *certificates { return &certificates{time: 1, signatures: make([]vl1.Signature, n)} }
	d, other := table.get(deviceKey{1, 1}), table.get(deviceKey{1, 2})
	if table.keep(d, signatures(maxSignatures+1)); d.certificates.Load() != nil {
		t.Error("a device may have any number")
	}
	table.keep(d, signatures(2))
	table.signatures.Add(maxAllSignatures - 3)
	if table.keep(other, signatures(2)); other.certificates.Load() != nil || table.signatures.Load() != maxAllSignatures-1 {
		t.Errorf("%d signatures are kept", table.signatures.Load())
	}
	if table.expire(3 * askEvery); d.certificates.Load() != nil || table.signatures.Load() != 0 {
		t.Error("a silent device keeps certificates")
	}
}
