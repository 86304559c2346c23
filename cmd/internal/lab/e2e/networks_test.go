package e2e_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// join asks for a network and returns the root's answer: the code of an error, or a configuration.
func (d *device) join(t *testing.T, id vl2.NetworkID) (vl1.ErrorCode, vl2.Dictionary) {
	t.Helper()
	metadata := vl2.Dictionary(nil).AppendUint("v", 7).AppendUint("revr", 1).AppendUint("majv", 1).AppendUint("minv", 14)
	rest := append(binary.BigEndian.AppendUint16(nil, uint16(len(metadata))), metadata...)
	rest = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(rest, 0), d.held)
	p := d.ask(t, func() vl1.Packet {
		return vl1.AppendNetworkConfigRequest(d.Packet(vl1.VerbNetworkConfigRequest), &vl1.NetworkConfigRequest{Network: uint64(id), Rest: rest})
	})
	if p.Verb() == vl1.VerbError {
		m, err := vl1.DecodeError(p)
		if err != nil {
			t.Fatal(err)
		}
		if m.Code == vl1.ErrorNeedsAuthentication {
			d.page = vl2.Dictionary(m.Payload[10:]).Text("aU")
		}
		return m.Code, nil
	}
	_, _, body, err := vl1.DecodeOK(p)
	if err != nil {
		t.Fatal(err)
	}
	return 0, d.config(t, body)
}

// pushed waits for an unsolicited packet with the given verb.
func (d *device) pushed(t *testing.T, verb vl1.Verb) vl1.Packet {
	t.Helper()
	ctx := deadline(t)
	for {
		select {
		case p := <-d.heard:
			if p.Verb() == verb {
				return p
			}
		case <-ctx.Done():
			t.Fatalf("no %v came", verb)
		}
	}
}

// config reads a configuration that fits into one chunk, as clients do.
func (d *device) config(t *testing.T, chunk []byte) vl2.Dictionary {
	t.Helper()
	n := int(binary.BigEndian.Uint16(chunk[8:]))
	if isSigned := len(chunk) > 10+n; isSigned && !d.Root.Key.Verify(chunk[:27+n], (*vl1.Signature)(chunk[30+n:])) {
		t.Error("the signature of a configuration is wrong")
	}
	c := vl2.Dictionary(bytes.Clone(chunk[10 : 10+n]))
	if vl1.Address(c.Uint("id")) != d.id.Address {
		t.Errorf("configuration for %x", c.Uint("id"))
	}
	d.held = max(d.held, c.Uint("ts"))
	return c
}

// TestNetwork: a network is managed at one member. Its devices are at another member, which pushes the changes to them.
func TestNetwork(t *testing.T) {
	if testing.Short() {
		t.Skip("starts two members")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootctl")}
	f := newFleet(t, b.rootd())
	m2 := f.Grow()
	a, ctx := f.Admin(0), deadline(t)
	n, err := a.CreateNetwork(ctx, &admin.Change{
		Set:  []string{"name", "assign", "routes", "pools"},
		Name: "home", Assign: admin.Assign{IPv4: true}, Routes: []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.5.0.0/24")}},
		Pools: []admin.AddressPool{{First: netip.MustParseAddr("10.5.0.7"), Last: netip.MustParseAddr("10.5.0.8")}},
	})
	if err != nil {
		t.Fatal(err)
	}
	ds := devices(t, 2, readPlanet(t, m2), m2.UDP)
	for _, d := range ds {
		d.hello(t)
		eventually(t, "the member knows the network", func() bool {
			code, _ := d.join(t, n.ID)
			return code == vl1.ErrorAccessDenied
		})
	}
	eventually(t, "both devices wait", func() bool {
		n, err := a.ShowNetwork(ctx, n.ID)
		return err == nil && n.Waiting == 2
	})
	authorized := func(on bool, d *device) {
		t.Helper()
		if _, err := a.ChangeDevices(ctx, &admin.DeviceChanges{Network: n.ID, Devices: []admin.DeviceChange{{Address: d.id.Address, Set: []string{"authorized"}, Authorized: on}}}); err != nil {
			t.Fatal(err)
		}
	}
	var times [2]uint64
	seen := map[string]bool{}
	for i, d := range ds {
		authorized(true, d)
		c := d.config(t, d.pushed(t, vl1.VerbNetworkConfig).Payload())
		ip, _ := c.Bytes("I")
		if len(ip) != 7 || seen[string(ip)] {
			t.Errorf("addresses %x", ip)
		}
		seen[string(ip)] = true
		if _, c = d.join(t, n.ID); c.Uint("ts") <= times[i] || c.Text("n") != "home" {
			t.Errorf("the second configuration has timestamp %d, the first %d", c.Uint("ts"), times[i])
		}
		times[i] = c.Uint("ts")
	}

	archive := filepath.Join(t.TempDir(), "alice.rootd-snapshot")
	b.ctl(t, m2, "snapshot", "save", "--no-secrets", archive)
	authorized(false, ds[0])
	r := ds[1].pushed(t, vl1.VerbNetworkCredentials).Payload()[7:]
	if threshold := binary.BigEndian.Uint64(r[24:]); vl1.AddressFrom(r[40:]) != ds[0].id.Address || threshold < times[0] {
		t.Errorf("revocation of %x up to %d; the last certificate has timestamp %d", r[40:45], threshold, times[0])
	}
	if code, _ := ds[0].join(t, n.ID); code != vl1.ErrorAccessDenied {
		t.Errorf("a deauthorized device gets %v", code)
	}
	authorized(true, ds[0])
	var certificate []byte
	for certificate == nil { // its closed configuration has none
		certificate, _ = ds[0].config(t, ds[0].pushed(t, vl1.VerbNetworkConfig).Payload()).Bytes("C")
	}
	if m, ok := vl2.DecodeMembership(certificate); !ok || uint64(m.Issued) <= binary.BigEndian.Uint64(r[24:]) {
		t.Error("the new certificate is already revoked")
	}
	for name, least := range map[string]float64{
		"rootd_networks": 1, `rootd_network_devices{state="authorized"}`: 2, `rootd_network_log_total{what="asked"}`: 2, `rootd_network_log_total{what="assigned"}`: 2,
		`rootd_network_requests_total{result="answered"}`: 2, `rootd_network_requests_total{result="denied"}`: 3,
		`rootd_network_pushes_total{what="configuration"}`: 3, `rootd_network_pushes_total{what="revocations"}`: 1, `rootd_network_pushes_total{what="shut_out"}`: 1,
		`rootd_network_push_seconds_bucket{le="2.5"}`: 5,
	} {
		eventually(t, fmt.Sprint(name, " reaches ", least), func() bool { return gauge(t, m2, name) >= least })
	}
	const full = "the IPv4 address pools are used up"
	if out := b.ctl(t, m2, "status"); strings.Contains(out, full) {
		t.Errorf("a problem that does not exist:\n%s", out)
	}
	if _, err := a.ChangeDevices(ctx, &admin.DeviceChanges{Network: n.ID, Devices: []admin.DeviceChange{{Address: 7, Set: []string{"authorized"}, Authorized: true}}}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "status reports that a device has no address", func() bool { return strings.Contains(b.ctl(t, m2, "status"), full) })
	if _, err := a.DeleteNetwork(ctx, n.ID); err != nil {
		t.Fatal(err)
	}
	configured := func(d *device, with bool) (time uint64) { // waits for a configuration with or without addresses
		t.Helper()
		for {
			c := d.config(t, d.pushed(t, vl1.VerbNetworkConfig).Payload())
			if _, addresses := c.Bytes("I"); addresses == with {
				return c.Uint("ts")
			}
		}
	}
	var deleted [2]uint64
	for i, d := range ds {
		deleted[i] = configured(d, false)
	}

	out := b.ctl(t, m2, "snapshot", "restore", archive, "--network", "home", "--yes")
	if !strings.Contains(out, "Networks  1 created") || !strings.Contains(out, "Devices   2 added") {
		t.Errorf("output:\n%s", out)
	}
	for i, d := range ds {
		if at := configured(d, true); at <= deleted[i] {
			t.Errorf("the certificate after the restore has timestamp %d, the previous one %d", at, deleted[i])
		}
	}
}

// frames sends frames through the root until ctx ends, and returns how many there were and how many arrived.
func frames(ctx context.Context, from, to *device) (sent, got int) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	var late <-chan time.Time
	for done := ctx.Done(); late == nil || got < sent; {
		select {
		case <-to.peers:
			got++
		case <-tick.C:
			if late == nil {
				_, _ = from.conn.Write(vl1.NewPacket(make([]byte, 0, 100), rand.Uint64(), to.id.Address, from.id.Address, vl1.VerbFrame))
				sent++
			}
		case <-done:
			done, late = nil, time.After(10*time.Second)
		case <-late:
			return sent, got
		}
	}
	return sent, got
}

// networkGoesOn kills the leader, and then another member. The last member keeps serving its own devices and those that move to it.
func (f *fleet) networkGoesOn(planet *vl1.World, _ *device) {
	t := f.T
	ctx := deadline(t)
	leader := f.leader(0, "")
	alone, second := (leader+1)%3, (leader+2)%3
	n, err := f.Admin(leader).CreateNetwork(ctx, &admin.Change{Set: []string{"name"}, Name: "home"})
	if err != nil {
		t.Fatal(err)
	}
	times := map[vl1.Address]uint64{}
	renews := func(d *device) {
		t.Helper()
		code, c := d.join(t, n.ID)
		if issued := c.Uint("ts"); issued <= times[d.id.Address] {
			t.Errorf("%s got error %v, or a configuration with timestamp %d after %d", d.id.Address, code, issued, times[d.id.Address])
		} else {
			times[d.id.Address] = issued
		}
	}
	comes := func(number, member int) *device {
		t.Helper()
		d := f.device(number, planet, member)
		d.hello(t)
		d.whois(t, planet.Roots[0].Identity.Address) // by then it has answered the root's challenge
		return d
	}
	joins := func(number, member int) *device {
		t.Helper()
		d := comes(number, member)
		eventually(t, "the device is authorized", func() bool {
			_, err = f.Admin(member).ChangeDevices(ctx, &admin.DeviceChanges{Network: n.ID, Devices: []admin.DeviceChange{{Address: d.id.Address, Set: []string{"authorized"}, Authorized: true}}})
			return err == nil
		})
		eventually(t, "the member has applied the authorization", func() bool { code, _ := d.join(t, n.ID); return code == 0 })
		renews(d)
		return d
	}
	a, b := joins(15, alone), joins(16, second)
	f.waitAttached(alone, b, f.name(second))
	go1, end := context.WithCancel(ctx)
	sums := make(chan [2]int)
	go func() {
		sent, got := frames(go1, a, b)
		sums <- [2]int{sent, got}
	}()
	began := time.Now()
	f.Members[leader].Kill()
	joins(17, second)
	took := time.Since(began)
	end()
	sum := <-sums
	t.Logf("leader killed: a new device is in the network after %v; %d of %d frames lost", took.Round(time.Millisecond), sum[0]-sum[1], sum[0])
	if sum[0] != sum[1] {
		t.Error("frames between devices of other members were lost")
	}

	f.Members[second].Kill()
	b = comes(16, alone)
	renews(a)
	renews(b)
	go2, end := context.WithTimeout(ctx, time.Second)
	defer end()
	if sent, got := frames(go2, a, b); sent != got || sent == 0 {
		t.Errorf("without a quorum %d of %d frames were lost", sent-got, sent)
	}
	if code, _ := comes(18, alone).join(t, n.ID); code != vl1.ErrorAccessDenied {
		t.Errorf("a new device gets %v without a quorum", code)
	}
	f.start(leader)
	f.start(second)
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
}
