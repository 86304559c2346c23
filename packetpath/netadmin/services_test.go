package netadmin

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// shown returns the services and DNS settings of a network as text.
func shown(n *admin.Network) string {
	var all []string
	for i := range n.Services {
		s := &n.Services[i]
		all = append(all, fmt.Sprintf("%s %v %v", s.Name, s.Addresses, s.ForwardText()))
	}
	return strings.Join(append(all, fmt.Sprintf("DNS %s %v", n.DNS.Domain, n.DNS.Servers)), "; ")
}

func service(t *testing.T, name string, to ...string) admin.NetworkService {
	t.Helper()
	s := admin.NetworkService{Name: name, DNS: len(to) == 0}
	for _, text := range to {
		f, err := admin.ParseForward(text)
		if err != nil {
			t.Fatal(err)
		}
		s.Forwards = append(s.Forwards, f...)
	}
	return s
}

// TestServices: services get free addresses, and new ones when the routes change. The DNS settings name a DNS service as long as it exists.
func TestServices(t *testing.T) {
	_, l := logtest.New(t)
	c := newService(t, l)
	q, err := admin.NewNetwork("home", "10.1.0.0/24", false, nil)
	if err != nil {
		t.Fatal(err)
	}
	n, err := c.CreateNetwork(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	six := n.ID.SixPlane(c.self.Address).Addr().String()
	dns, web := service(t, "dns"), service(t, "web", "192.0.2.5:443", "80=192.0.2.5:8080/tcp")
	for _, s := range []struct {
		what string
		set  string
		to   admin.NetworkSettings
		want string
	}{
		{"no DNS server", "services", admin.NetworkSettings{Services: []admin.NetworkService{web}}, "web [10.1.0.1] [192.0.2.5:443 80=192.0.2.5:8080/tcp]; DNS  []"},
		{"a DNS server", "services", admin.NetworkSettings{Services: []admin.NetworkService{web, dns}}, "dns [10.1.0.2] []; web [10.1.0.1] [192.0.2.5:443 80=192.0.2.5:8080/tcp]; DNS home.zt [10.1.0.2]"},
		{"other routes", "routes", admin.NetworkSettings{Routes: []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.7.0.0/24")}}}, "dns [10.7.0.1] []; web [10.7.0.2] [192.0.2.5:443 80=192.0.2.5:8080/tcp]; DNS home.zt [10.7.0.1]"},
		{"all settings of a front end", "routes dns", admin.NetworkSettings{Routes: []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.8.0.0/24")}}, DNS: admin.DNS{Domain: "home.zt", Servers: []netip.Addr{netip.MustParseAddr("10.7.0.1")}}}, "dns [10.8.0.1] []; web [10.8.0.2] [192.0.2.5:443 80=192.0.2.5:8080/tcp]; DNS home.zt [10.8.0.1]"},
		{"back", "routes", admin.NetworkSettings{Routes: []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.7.0.0/24")}}}, "dns [10.7.0.1] []; web [10.7.0.2] [192.0.2.5:443 80=192.0.2.5:8080/tcp]; DNS home.zt [10.7.0.1]"},
		{"no routes", "routes", admin.NetworkSettings{}, "dns [10.7.0.1] []; web [10.7.0.2] [192.0.2.5:443 80=192.0.2.5:8080/tcp]; DNS home.zt [10.7.0.1]"},
		{"routes again", "routes", admin.NetworkSettings{Routes: []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.7.0.0/24")}}}, "dns [10.7.0.1] []; web [10.7.0.2] [192.0.2.5:443 80=192.0.2.5:8080/tcp]; DNS home.zt [10.7.0.1]"},
		{"computed addresses", "assign", admin.NetworkSettings{Assign: admin.Assign{SixPlane: true}}, "dns [10.7.0.1] []; web [10.7.0.2] [192.0.2.5:443 80=192.0.2.5:8080/tcp]; DNS home.zt [10.7.0.1]"},
		{"a service with one", "services", admin.NetworkSettings{Services: []admin.NetworkService{web, dns, service(t, "b", "192.0.2.5:1")}}, "b [10.7.0.3 " + six + "] [192.0.2.5:1]; dns [10.7.0.1] []; web [10.7.0.2] [192.0.2.5:443 80=192.0.2.5:8080/tcp]; DNS home.zt [10.7.0.1]"},
		{"no computed addresses", "assign", admin.NetworkSettings{}, "b [10.7.0.3] [192.0.2.5:1]; dns [10.7.0.1] []; web [10.7.0.2] [192.0.2.5:443 80=192.0.2.5:8080/tcp]; DNS home.zt [10.7.0.1]"},
		{"no service", "services", admin.NetworkSettings{}, "DNS  []"},
		{"two families", "assign services", admin.NetworkSettings{Assign: admin.Assign{SixPlane: true}, Services: []admin.NetworkService{dns}}, "dns [10.7.0.2 " + six + "] []; DNS home.zt [10.7.0.2 " + six + "]"},
		{"one moves", "routes", admin.NetworkSettings{Routes: []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.8.0.0/24")}}}, "dns [10.8.0.2 " + six + "] []; DNS home.zt [10.8.0.2 " + six + "]"},
		{"one goes", "routes assign", admin.NetworkSettings{Routes: []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.7.0.0/24")}}}, "dns [10.7.0.2] []; DNS home.zt [10.7.0.2]"},
		{"no service again", "services", admin.NetworkSettings{}, "DNS  []"},
		{"own DNS", "dns", admin.NetworkSettings{DNS: admin.DNS{Domain: "lan", Servers: []netip.Addr{netip.MustParseAddr("10.7.0.1")}}}, "DNS lan [10.7.0.1]"},
		{"both", "services", admin.NetworkSettings{Services: []admin.NetworkService{dns}}, "dns [10.7.0.2] []; DNS lan [10.7.0.1]"},
		{"own DNS alone", "services", admin.NetworkSettings{}, "DNS lan [10.7.0.1]"},
	} {
		if n, err = c.ChangeNetwork(t.Context(), &admin.Change{ID: n.ID, Set: strings.Fields(s.set), NetworkSettings: s.to}); err != nil {
			t.Fatalf("%s: %v", s.what, err)
		}
		if got := shown(n); got != s.want {
			t.Errorf("%s: %s\nwant %s", s.what, got, s.want)
		}
	}
	for want, lines := range map[string][]string{"": {"nas A 10.7.0.9"}, "zone file": {"nas A"}, "already exists": {"nas A 10.7.0.9", "NAS.lan. 60 IN A 10.7.0.9"}} {
		_, err := c.ChangeNetwork(t.Context(), &admin.Change{ID: n.ID, Set: []string{"records"}, Records: lines})
		if (err != nil) != (want != "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("records %q: %v", lines, err)
		}
	}
	for want, s := range map[string]admin.NetworkService{
		"no server fra1":     service(t, "web", "192.0.2.5:443@fra1"),
		"no route":           {Name: "dns", DNS: true, Addresses: []netip.Addr{netip.MustParseAddr("10.9.0.1")}},
		"neither tcp nor ud": {Name: "web", Forwards: []admin.ServiceForward{{Protocol: "sctp"}}},
	} {
		if _, err := c.ChangeNetwork(t.Context(), &admin.Change{ID: n.ID, Set: []string{"services"}, Services: []admin.NetworkService{s}}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
	if _, err := c.ChangeNetwork(t.Context(), &admin.Change{ID: n.ID, Revision: n.Revision - 1, Set: []string{"name"}}); err == nil || !strings.Contains(err.Error(), "meanwhile") {
		t.Errorf("a change of an earlier revision: %v", err)
	}
}

// TestServiceInBridgedLAN: a service does not take the router's address, and without a pool it takes none by itself.
func TestServiceInBridgedLAN(t *testing.T) {
	c, l := newAdminAPI(t)
	n := createHome(t, c, false)
	bridge := network.DeviceChange{
		Set: network.DeviceAuthorized | network.DeviceBridge, To: network.Device{Network: n.ID, Address: 7, Authorized: true, Bridge: true},
	}
	if _, err := l.Propose(t.Context(), fsm.Devices{DeviceChanges: network.DeviceChanges{bridge}}); err != nil {
		t.Fatal(err)
	}
	change := func(set string, services ...admin.NetworkService) (*admin.Network, error) {
		q := &admin.Change{ID: n.ID, Set: strings.Fields(set), Services: services}
		return c.ChangeNetwork(t.Context(), q)
	}
	dns, web := service(t, "dns"), service(t, "web", "192.0.2.5:443")
	if n, err := change("services", dns); err != nil || n.Services[0].Addresses[0].String() != "10.1.0.2" {
		t.Errorf("with a pool: %+v, %v; want 10.1.0.2", n, err)
	}
	if _, err := change("services pools", dns, web); err == nil || !strings.Contains(err.Error(), "in use in the LAN") {
		t.Errorf("without a pool: %v, want a refusal", err)
	}
	web.Addresses = []netip.Addr{netip.MustParseAddr("10.1.0.80")}
	if _, err := change("services pools", dns, web); err != nil {
		t.Errorf("with an address: %v", err)
	}
}

// TestServiceTakesAnotherAddress: a service gets another address if a device has just taken the chosen one.
func TestServiceTakesAnotherAddress(t *testing.T) {
	_, l := logtest.New(t)
	c := newService(t, l)
	q, _ := admin.NewNetwork("home", "10.1.0.0/24", false, nil)
	n, err := c.CreateNetwork(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	l.Entered, l.Proceed = make(chan struct{}), make(chan struct{})
	go func() {
		<-l.Entered
		for i, ip := range []string{"10.1.0.1", "10.1.0.2"} {
			_, _ = l.Propose(t.Context(), fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAddresses, To: network.Device{Network: n.ID, Address: vl1.Address(i + 1), Addresses: []netip.Addr{netip.MustParseAddr(ip)}}}}})
		}
		l.Proceed <- struct{}{}
		<-l.Entered
		_, _ = l.Propose(t.Context(), &fsm.Network{Set: network.NetworkName, To: network.Network{ID: n.ID, Name: "office"}})
		l.Proceed <- struct{}{}
		<-l.Entered
		l.Proceed <- struct{}{}
	}()
	n, err = c.ChangeNetwork(t.Context(), &admin.Change{ID: n.ID, Set: []string{"services"}, Services: []admin.NetworkService{service(t, "dns")}})
	if err != nil || !slices.Equal(n.DNS.Servers, n.Services[0].Addresses) || n.DNS.Domain != "office.zt" || n.DNS.Servers[0].String() != "10.1.0.3" {
		t.Errorf("%v, %+v", err, n)
	}
}

// TestDeviceHasDNSName: operators see the DNS name of a device while the network has a DNS service.
func TestDeviceHasDNSName(t *testing.T) {
	machine, l := logtest.New(t)
	log := slog.New(slog.DiscardHandler)
	c := newService(t, l)
	c.SetNames(names.New(machine.View(), log))
	q, _ := admin.NewNetwork("home", "10.1.0.0/24", false, nil)
	n, err := c.CreateNetwork(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	device := admin.DeviceChange{Address: 5, Set: []string{"name", "authorized"}, Name: "Ann's Laptop", Authorized: true}
	for _, s := range []struct {
		services []admin.NetworkService
		want     string
	}{{nil, ""}, {[]admin.NetworkService{service(t, "dns")}, "anns-laptop.home.zt"}, {nil, ""}} {
		if _, err := c.ChangeNetwork(t.Context(), &admin.Change{ID: n.ID, Set: []string{"services"}, Services: s.services}); err != nil {
			t.Fatal(err)
		}
		all, err := c.ChangeDevices(t.Context(), &admin.DeviceChanges{Network: n.ID, Devices: []admin.DeviceChange{device}})
		if err != nil || len(all) != 1 || all[0].DNSName != s.want {
			t.Errorf("with %d services: %v, %+v; want the name %q", len(s.services), err, all, s.want)
		}
	}
}

// TestTargetsThatAreDown: operators see targets that do not answer. A web server that only refuses UDP is not reported.
func TestTargetsThatAreDown(t *testing.T) {
	machine, l := logtest.New(t)
	log := slog.New(slog.DiscardHandler)
	c := newService(t, l)
	f := forward.New(1, machine.View(), log)
	c.SetForwards(f, 1)
	var at [2]string
	for i := range at {
		tcp, err := net.Listen("tcp", "127.0.0.2:0") // no other test uses this address, so the closed port stays free
		if err != nil {
			t.Fatal(err)
		}
		defer tcp.Close()
		if at[i] = tcp.Addr().String(); i == 1 {
			tcp.Close()
		}
	}
	q, _ := admin.NewNetwork("home", "10.1.0.0/24", false, nil)
	q.Set, q.Services = append(q.Set, "services"), []admin.NetworkService{service(t, "web", at[0], "1="+at[1])}
	n, err := c.CreateNetwork(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- f.Run(ctx) }()
	testenv.Eventually(t, "three targets are out, among them both UDP ports", func() bool { return len(f.Out()) >= 3 })
	if n, err = c.ShowNetwork(t.Context(), n.ID); err != nil || !slices.Equal(n.Services[0].Down, at[1:]) {
		t.Errorf("%v: down are %v, not %s", err, n.Services[0].Down, at[1])
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestServiceOfRemovedMember: a target for a removed member does not block changes to other services.
func TestServiceOfRemovedMember(t *testing.T) {
	_, l := logtest.New(t)
	c := newService(t, l)
	q, _ := admin.NewNetwork("home", "10.1.0.0/24", false, nil)
	n, err := c.CreateNetwork(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	old := network.Service{Name: "web", Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.9")}, Forwards: []network.Forward{{Protocol: network.TCP, Port: 80, Member: 9, To: "192.0.2.5:80"}}}
	if _, err := l.Propose(t.Context(), &fsm.Network{Set: network.NetworkServices, To: network.Network{ID: n.ID, Services: []network.Service{old}}}); err != nil {
		t.Fatal(err)
	}
	if n, err = c.ShowNetwork(t.Context(), n.ID); err != nil {
		t.Fatal(err)
	}
	n, err = c.ChangeNetwork(t.Context(), &admin.Change{ID: n.ID, Set: []string{"services"}, Services: append(n.Services, service(t, "dns"))})
	if err != nil || shown(n) != "dns [10.1.0.1] []; web [10.1.0.9] [192.0.2.5:80/tcp@9]; DNS home.zt [10.1.0.1]" {
		t.Errorf("%v: %+v", err, n)
	}
}
