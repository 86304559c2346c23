package network_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

// web is a service that forwards HTTPS.
func web(ips ...string) network.Service {
	s := network.Service{Name: "web", Proxy: true, Forwards: []network.Forward{{Protocol: network.TCP, Port: 443, To: "192.0.2.5:8443"}, {Protocol: network.TCP, Port: 443, Member: 2, To: "[2001:db8::5]:443"}, {Protocol: network.TCP, Port: 443, Member: 3, To: "web_1.example.com:443"}}}
	for _, ip := range ips {
		s.Addresses = append(s.Addresses, netip.MustParseAddr(ip))
	}
	return s
}

func serve(w *network.Writer, services ...network.Service) error {
	return w.Network(3, 3000, &network.Change{Set: network.NetworkServices, To: network.Network{ID: home, Services: services}})
}

func TestServicesThatAreRefused(t *testing.T) {
	w := network.NewWriter(nil)
	if err := errors.Join(lan(w, home, "10.1.0.0/24", "10.1.0.1", "10.1.0.254"), w.Devices(2, 2000, authorize(home, 5))); err != nil {
		t.Fatal(err)
	}
	d, _ := w.Set().Device(home, 5)
	device := d.Addresses[0].String()
	change := func(c func(*network.Service)) network.Service {
		s := web("10.1.0.77")
		c(&s)
		return s
	}
	forward := func(f network.Forward) network.Service {
		return change(func(s *network.Service) { s.Forwards = append(s.Forwards, f) })
	}
	for want, services := range map[string][]network.Service{
		"only a to z":        {change(func(s *network.Service) { s.Name = "my_web" })},
		"hyphen":             {change(func(s *network.Service) { s.Name = "web-" })},
		"1 to 63":            {change(func(s *network.Service) { s.Name = strings.Repeat("a", 64) })},
		"name is used twice": {web("10.1.0.77"), web("10.1.0.78")},
		"service web has it": {web("10.1.0.77"), change(func(s *network.Service) { s.Name = "b" })},
		"no address":         {web()},
		"forwards nothing":   {change(func(s *network.Service) { s.Forwards = nil })},
		"device 0000000005":  {web(device)},
		"no route":           {web("10.2.0.7")},
		"cannot have it":     {web("10.1.0.255")},
		"of a machine":       {web("127.0.0.1")},
		"port 0":             {forward(network.Forward{Protocol: 6, To: "192.0.2.1:1"})},
		"neither TCP":        {forward(network.Forward{Protocol: 1, Port: 1, To: "192.0.2.1:1"})},
		"twice":              {forward(network.Forward{Protocol: 6, Port: 443, To: "192.0.2.1:1"})},
		"IP address or ho":   {forward(network.Forward{Protocol: 6, Port: 1, To: "10.0.0.300:1"})},
		"port 53":            {change(func(s *network.Service) { s.Names, s.Forwards[0].Port = true, 53 })},
		"at most 64":         {change(func(s *network.Service) { s.Forwards = make([]network.Forward, 65) })},
	} {
		before := w.Set()
		if err := serve(w, services...); !errors.Is(err, network.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
		if w.Set() != before {
			t.Errorf("%s: something changed", want)
		}
	}
	var many []network.Service
	for i := range network.MaxServiceAddresses + 1 {
		many = append(many, network.Service{Name: fmt.Sprint("s", i), Names: true, Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 1, 0, byte(100 + i)})}})
	}
	if err := serve(w, many...); err == nil || !strings.Contains(err.Error(), "at most 30") {
		t.Error(err)
	}
	for want, to := range map[string]network.Network{
		"not an IP address": {Resolvers: []string{"9.9.9.9"}},
		"named twice":       {Resolvers: []string{"9.9.9.9:53", "9.9.9.9:53"}},
		"a duplicate":       {Records: []string{"a A 10.1.0.1", "a A 10.1.0.1"}},
		"character":         {Records: []string{"a A 10.1.0.1\nb A 10.1.0.2"}},
		"at most 1024":      {Records: []string{strings.Repeat("a", 1025)}},
	} {
		to.ID = home
		if err := w.Network(3, 3000, &network.Change{Set: network.NetworkRecords | network.NetworkResolvers, To: to}); !errors.Is(err, network.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

// TestServiceKeepsItsAddress: while a service exists, no device can get its address, neither from a pool nor from an operator.
func TestServiceKeepsItsAddress(t *testing.T) {
	w := network.NewWriter(nil)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(lan(w, home, "10.1.0.0/24", "10.1.0.1", "10.1.0.3"))
	must(serve(w, web("10.1.0.2")))
	must(w.Devices(4, 4000, authorize(home, 1, 2, 3)))
	devices := func() (ips []string) {
		for d := range w.Set().Devices(home) {
			for _, ip := range d.Addresses {
				ips = append(ips, ip.String())
			}
		}
		slices.Sort(ips)
		return ips
	}
	if got := devices(); !slices.Equal(got, []string{"10.1.0.1", "10.1.0.3"}) {
		t.Errorf("devices have %v", got)
	}
	claim := network.DeviceChanges{{Set: network.DeviceAddresses, To: network.Device{Network: home, Address: 9, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.2")}}}}
	if err := w.Devices(5, 5000, claim); err == nil || !strings.Contains(err.Error(), "service web") {
		t.Errorf("a device got the address of a service: %v", err)
	}
	// Routes may change, and change back.
	must(w.Network(6, 6000, &network.Change{Set: network.NetworkRoutes, To: network.Network{ID: home, Routes: []vl2.Route{route("10.9.0.0/24")}}}))
	must(serve(w, web("10.1.0.2"), network.Service{Name: "dns", Names: true, Addresses: []netip.Addr{netip.MustParseAddr("10.9.0.1")}}))
	must(w.Network(7, 7000, &network.Change{Set: network.NetworkRoutes, To: network.Network{ID: home, Routes: []vl2.Route{route("10.1.0.0/24")}}}))
	must(serve(w))
	must(w.Devices(8, 8000, claim))
}

// TestChangedMeanwhile: if two changes are based on the same revision, the log accepts only one.
func TestChangedMeanwhile(t *testing.T) {
	w := network.NewWriter(nil)
	if err := lan(w, home, "10.1.0.0/24", "10.1.0.1", "10.1.0.254"); err != nil {
		t.Fatal(err)
	}
	n, _ := w.Set().Network(home)
	c := &network.Change{Set: network.NetworkRevision | network.NetworkName, To: network.Network{ID: home, Revision: n.Revision, Name: "first"}}
	if err := w.Network(2, 2000, c); err != nil {
		t.Fatal(err)
	}
	c.To.Name = "second"
	if err := w.Network(3, 3000, c); !errors.Is(err, network.ErrChanged) {
		t.Error(err)
	}
	if n, _ := w.Set().Network(home); n.Name != "first" || n.Revision != c.To.Revision+1 {
		t.Errorf("%+v", n.Network)
	}
}

// TestRestoreExchangesAddresses: a restore works if a service and a device have swapped addresses.
func TestRestoreExchangesAddresses(t *testing.T) {
	w := network.NewWriter(nil)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	a, b := netip.MustParseAddr("10.1.0.77"), netip.MustParseAddr("10.1.0.78")
	set := func(ip netip.Addr) network.DeviceChanges {
		return network.DeviceChanges{{Set: network.DeviceAddresses | network.DeviceAuthorized, To: network.Device{Network: home, Address: 5, Authorized: true, Addresses: []netip.Addr{ip}}}}
	}
	must(lan(w, home, "10.1.0.0/24", "10.1.0.1", "10.1.0.254"))
	must(serve(w, web(a.String())))
	must(w.Devices(4, 4000, set(b)))
	monday := w.Set()
	must(serve(w))
	must(w.Devices(5, 5000, set(a)))
	must(serve(w, web(b.String())))
	tuesday := w.Set()
	must(w.Restore(6, 6000, monday, false))
	must(w.Restore(7, 7000, tuesday, false))
	must(w.Restore(8, 8000, monday, false))
	s := w.Set()
	if h, ok := s.Holder(home, a); !ok || h != 0 {
		t.Errorf("%s of the service belongs to %s, %v", a, h, ok)
	}
	if h, ok := s.Holder(home, b); !ok || h != 5 {
		t.Errorf("%s of the device belongs to %s, %v", b, h, ok)
	}
	again := network.NewWriter(nil)
	must(s.Records(again.Load))
	if !bytes.Equal(again.Set().AppendHash(nil), s.AppendHash(nil)) {
		t.Error("a snapshot has another state")
	}
	only := s.Only(func(vl2.NetworkID) bool { return true })
	if n, ok := only.Network(home); !ok || len(n.Services) != 1 {
		t.Errorf("the selection has %+v", n)
	}
	if h, ok := only.Holder(home, a); !ok || h != 0 {
		t.Errorf("%s belongs to %s, %v in the selection", a, h, ok)
	}
}

func TestFreeAddresses(t *testing.T) {
	ips := func(text string) (all []netip.Addr) {
		for s := range strings.FieldsSeq(text) {
			all = append(all, netip.MustParseAddr(s))
		}
		return all
	}
	for _, c := range []struct {
		name       string
		to         network.Network
		first, two string // addresses of the first and the second service
	}{
		{"pool", network.Network{AssignV4: true, Routes: []vl2.Route{route("10.1.0.0/24")}, Pools: []network.Pool{pool("10.1.0.10", "10.1.0.20")}}, "10.1.0.10", "10.1.0.11"},
		{"whole pool", network.Network{AssignV4: true, Routes: []vl2.Route{route("10.1.0.0/24")}, Pools: []network.Pool{pool("10.1.0.1", "10.1.0.254")}}, "10.1.0.1", "10.1.0.2"},
		{"home LAN", network.Network{AssignV4: true, Routes: []vl2.Route{route("192.168.6.0/23")}, Pools: []network.Pool{pool("192.168.7.1", "192.168.7.9")}}, "192.168.7.2", "192.168.7.3"},
		{"no pool", network.Network{Routes: []vl2.Route{route("10.1.0.0/24")}}, "10.1.0.2", "10.1.0.3"},
		{"gateway", network.Network{Routes: []vl2.Route{route("10.1.0.0/24"), {Target: netip.MustParsePrefix("10.2.0.0/24"), Via: netip.MustParseAddr("10.1.0.1")}}, DNSServers: ips("10.1.0.2"), Resolvers: []string{"10.1.0.3:53"}}, "10.1.0.4", "10.1.0.5"},
		{"one address", network.Network{Routes: []vl2.Route{route("10.1.0.4/32")}}, "10.1.0.4", ""},
		{"nothing", network.Network{}, "", ""},
		{"IPv6 alone", network.Network{Routes: []vl2.Route{route("fd00:1::/64")}}, "fd00:1::2", "fd00:1::3"},
		{"both", network.Network{AssignV6: true, Routes: []vl2.Route{route("10.1.0.0/24"), route("fd00:1::/64")}}, "10.1.0.2 fd00:1::2", "10.1.0.3 fd00:1::3"},
		{"6PLANE", network.Network{SixPlane: true, Routes: []vl2.Route{route("10.1.0.0/24")}}, "10.1.0.2 fc9c:56c2:e380:56c2:e21c::1", "10.1.0.3 fc9c:56c2:e380:56c2:e21c::2"},
		{"RFC4193", network.Network{RFC4193: true, Routes: []vl2.Route{route("10.1.0.0/24")}}, "10.1.0.2 fd80:56c2:e21c:0:199:9380:56c2:e21c", "10.1.0.3"},
	} {
		w := network.NewWriter(nil)
		c.to.ID = home
		for _, s := range []*network.Set{nil, {}} {
			if got := s.FreeAddresses(&c.to, root); !slices.Equal(got, ips(c.first)) {
				t.Errorf("%s: a service of the first network gets %v, not %s", c.name, got, c.first)
			}
		}
		if err := w.Network(1, 1000, &network.Change{Op: network.NetworkCreate, Set: network.NetworkAssign | network.NetworkRoutes | network.NetworkPools | network.NetworkDNS | network.NetworkResolvers, To: c.to}); err != nil {
			t.Fatal(err)
		}
		var services []network.Service
		for i, want := range []string{c.first, c.two} {
			n, _ := w.Set().Network(home)
			got := w.Set().FreeAddresses(n.Network, root)
			if !slices.Equal(got, ips(want)) {
				t.Errorf("%s: service %d gets %v, not %s", c.name, i, got, want)
			}
			if len(got) == 0 {
				continue
			}
			services = append(services, network.Service{Name: fmt.Sprint("s", i), Names: true, Addresses: got})
			if err := serve(w, services...); err != nil {
				t.Errorf("%s: the log refuses %v: %v", c.name, got, err)
			}
		}
	}
}
