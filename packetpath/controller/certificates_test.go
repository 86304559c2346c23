package controller

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"maps"
	"net/netip"
	"slices"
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

	pause  time.Duration // before it asks
	signed int           // signatures that members have made for it
}

func (a *asker) Sign(msg []byte) vl1.Signature {
	a.signed++
	return a.self.Sign(msg)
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
	next := c.configure(n, &recipient{id: vl1.Identity{Address: 1, Key: a.self.Key}, record: d, state: state}, seen, held, a)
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
// or if another member has issued newer ones. Tags do not count: see [TestOnlyNewTagsAreSigned].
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
			{"a tag", true, func(i byte) { tag(10 + uint32(i)) }},
			{"a tag and back", false, func(i byte) { tag(2); tag(1) }},
			{"a tag of all", true, func(i byte) {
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

// tags returns the time of each tag in the last configuration, and checks the signatures.
func (a *asker) tags() map[vl2.Tag]int64 {
	a.Helper()
	const tagLen = 135
	all, _ := a.held.Bytes("TAG")
	times := map[vl2.Tag]int64{}
	for b := range slices.Chunk(all, tagLen) {
		tag := vl2.Tag{ID: binary.BigEndian.Uint32(b[16:]), Value: binary.BigEndian.Uint32(b[20:])}
		times[tag] = int64(binary.BigEndian.Uint64(b[8:]))
		if !bytes.Equal(b, vl2.AppendTag(nil, &vl2.Issue{Network: a.id, Time: times[tag], Device: 1}, tag, a.self)) {
			a.Fatalf("tag %v has a wrong signature", tag)
		}
	}
	return times
}

// Other devices refuse a tag that is older than the last one with its ID, so a value that returns needs a later time.
func TestOnlyNewTagsAreSigned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, c := newAsker(t), lone(t, new(time.Duration))
		a.device(network.DeviceTags, network.Device{Tags: []vl2.Tag{{ID: 2, Value: 1}}})
		a.ask(c, 0)
		a.pause = time.Second
		for i, step := range []struct {
			tags   []vl2.Tag
			signed int
		}{
			{[]vl2.Tag{{ID: 2, Value: 1}, {ID: 8, Value: 1}, {ID: 9, Value: 1}}, 2},
			{[]vl2.Tag{{ID: 2, Value: 1}, {ID: 8, Value: 2}, {ID: 9, Value: 1}}, 1},
			{[]vl2.Tag{{ID: 2, Value: 1}, {ID: 8, Value: 1}, {ID: 9, Value: 1}}, 1},
			{[]vl2.Tag{{ID: 2, Value: 1}, {ID: 8, Value: 1}}, 0},
		} {
			before := a.tags()
			a.device(network.DeviceTags, network.Device{Tags: step.tags})
			a.signed = 0
			a.ask(c, pushed)
			after := a.tags()
			for _, tag := range step.tags {
				if want := cmp.Or(before[tag], int64(a.held.Uint("ts"))); after[tag] != want {
					t.Errorf("step %d: tag %v has the time %d, want %d", i, tag, after[tag], want)
				}
			}
			a.refresh(c)
			if a.signed != step.signed || !maps.Equal(a.tags(), after) {
				t.Errorf("step %d: %d signatures, want %d; tags %v, and then %v", i, a.signed, step.signed, after, a.tags())
			}
		}
	})
}

// TestCertificatesBounded: the cache of certificates is limited, and entries expire when devices stop asking.
func TestCertificatesBounded(t *testing.T) {
	var table deviceTable
	signatures := func(n int) *certificates { return &certificates{time: 1, signatures: make([]signature, n)} }
	d, other := table.get(deviceKey{1, 1}), table.get(deviceKey{1, 2})
	if table.keep(d, signatures(maxSignatures+1)); d.certificates.Load() != nil {
		t.Error("a device may have any number")
	}
	table.keep(d, signatures(2))
	table.signatures.Add(table.maxAllSignatures() - 3)
	if table.keep(other, signatures(2)); other.certificates.Load() != nil || table.signatures.Load() != table.maxAllSignatures()-1 {
		t.Errorf("%d signatures are kept", table.signatures.Load())
	}
	if table.expire(3 * askEvery); d.certificates.Load() != nil || table.signatures.Load() != 0 {
		t.Error("a silent device keeps certificates")
	}
}
