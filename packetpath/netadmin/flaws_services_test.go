package netadmin

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
)

func TestServiceWarnings(t *testing.T) {
	to := func(target string) func(*admin.Change) {
		return func(c *admin.Change) {
			forwards, _ := admin.ParseForward(target)
			c.Services = append(c.Services, admin.NetworkService{Name: "web", Forwards: forwards})
		}
	}
	domain := func(name string, isShared bool, resolvers ...string) func(*admin.Change) {
		return func(c *admin.Change) {
			c.DNS, c.SharedDomain = admin.DNS{Domain: name, Servers: c.Services[0].Addresses}, isShared
			c.Mark(&c.DNS, &c.SharedDomain)
			_ = c.SetResolvers(new(admin.Network), resolvers)
		}
	}
	for name, c := range map[string]struct {
		change func(*admin.Change)
		want   string
	}{
		"device":             {to("10.1.0.77:443"), ""},
		"outside":            {to("192.0.2.1:443"), ""},
		"free address":       {to("10.1.0.78:443"), "service web does not reach its target 10.1.0.78:443: no device has that address"},
		"service":            {to("10.1.0.53:443"), "that is the address of a service"},
		"name of a device":   {to("nas.home.zt:443"), "write the device's address, 10.1.0.77"},
		"public domain":      {domain("example.com", false), "devices no longer find the public names in example.com"},
		"subdomain":          {domain("home.example.com", false), ""},
		"shared":             {domain("example.com", true, "192.0.2.53"), ""},
		"shared by a suffix": {domain("example.com", false, "example.com=192.0.2.53"), ""},
		"device hides www":   {domain("example.com", true, "192.0.2.53"), "hides the public name www.example.com"},
		"shared with nobody": {domain("example.com", true, "corp.test=192.0.2.53"), "no resolver answers for its other names"},
	} {
		svc, _ := newAdminAPI(t)
		setLevel(t, svc, network.SplitDNSLevel)
		n := createHome(t, svc, false)
		nas := admin.DeviceChange{Address: fileLaptop, Name: "nas", Authorized: true, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.77")}}
		if name == "device hides www" {
			nas.Name = "WWW"
		}
		nas.Mark(&nas.Name, &nas.Authorized, &nas.Addresses)
		if _, err := svc.ChangeDevices(t.Context(), &admin.DeviceChanges{Network: n.ID, Devices: []admin.DeviceChange{nas}}); err != nil {
			t.Fatal(err)
		}
		change := &admin.Change{ID: n.ID}
		change.Services = []admin.NetworkService{{Name: "dns", DNS: true, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.53")}}}
		change.Mark(&change.Services)
		c.change(change)
		n, err := svc.ChangeNetwork(t.Context(), change)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := strings.Join(n.Warnings, "\n"); !strings.Contains(got, c.want) || (c.want == "") != (got == "") {
			t.Errorf("%s: warnings %q, want %q", name, got, c.want)
		}
	}
}

// TestSplitDNSNeedsItsLevel: before it, the new settings are refused, and a change that leaves them empty passes.
func TestSplitDNSNeedsItsLevel(t *testing.T) {
	svc, _ := newAdminAPI(t)
	setLevel(t, svc, network.SplitDNSLevel-1)
	change := &admin.Change{ID: createHome(t, svc, false).ID}
	change.Mark(&change.SharedDomain, &change.SuffixResolvers, &change.Resolvers)
	if _, err := svc.ChangeNetwork(t.Context(), change); err != nil {
		t.Error(err)
	}
	change.SharedDomain = true
	if _, err := svc.ChangeNetwork(t.Context(), change); err == nil || !strings.Contains(err.Error(), "upgrade finalize") {
		t.Errorf("a shared domain: %v", err)
	}
}

func TestFirstDNSServiceUsesTheSystemsResolvers(t *testing.T) {
	for _, c := range []struct {
		name             string
		level            int
		isPublic, hadDNS bool
		role             string
		resolvers        []string
		want             string
	}{
		{name: "a new service", want: "system"},
		{name: "a named resolver", resolvers: []string{"192.0.2.53"}, want: "192.0.2.53:53"},
		{name: "the choice of none", resolvers: []string{}},
		{name: "a network that has the service", hadDNS: true},
		{name: "a network that has it, and is asked", hadDNS: true, resolvers: []string{"system"}, want: "system"},
		{name: "a public network", isPublic: true},
		{name: "a role that may name no resolver", role: admin.ConsoleNetworks},
		{name: "before the upgrade is finalized", level: network.SplitDNSLevel - 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			svc, _ := newAdminAPI(t)
			setLevel(t, svc, network.SplitDNSLevel-1)
			change := &admin.Change{ID: createHome(t, svc, c.isPublic).ID}
			change.Services = []admin.NetworkService{{Name: "dns", DNS: true}}
			change.Mark(&change.Services)
			if c.hadDNS {
				if _, err := svc.ChangeNetwork(t.Context(), change); err != nil {
					t.Fatal(err)
				}
			}
			if c.level == 0 {
				setLevel(t, svc, network.SplitDNSLevel)
			}
			if c.resolvers != nil {
				_ = change.SetResolvers(new(admin.Network), c.resolvers) // they are valid
			}
			ctx := t.Context()
			if c.role != "" {
				ctx = admin.WithRights(ctx, &admin.Rights{Role: c.role})
			}
			n, err := svc.ChangeNetwork(ctx, change)
			if err != nil {
				t.Fatal(err)
			}
			if got := strings.Join(n.ResolverTexts(), " "); got != c.want {
				t.Errorf("the resolvers are %q, want %q", got, c.want)
			}
		})
	}
}
