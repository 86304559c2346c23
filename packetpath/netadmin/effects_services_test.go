package netadmin

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestEffectsOnServices(t *testing.T) {
	c, _ := newAdminAPI(t)
	id := createHome(t, c, false).ID
	check := func(what string, warnings []string, want string) {
		t.Helper()
		if len(warnings) != min(len(want), 1) || !strings.Contains(strings.Join(warnings, ""), want) {
			t.Errorf("%s: warnings %q, want %q", what, warnings, want)
		}
	}
	device := func(set string) []string {
		t.Helper()
		d := admin.DeviceChange{Address: 7, Set: []string{set}, Authorized: true, Bridge: true}
		all, err := c.ChangeDevices(t.Context(), &admin.DeviceChanges{Network: id, Devices: []admin.DeviceChange{d}})
		if err != nil {
			t.Fatal(err)
		}
		return all[0].Warnings
	}
	device("authorized")
	isolation, err := admin.ParseRules([]byte("tag role id 1 default 0; accept ethertype arp; break not tor role 1; accept;"))
	if err != nil {
		t.Fatal(err)
	}
	dns, web, named := service(t, "dns"), service(t, "web", "192.0.2.5:443"), service(t, "named", "192.0.2.5:443")
	named.Addresses = []netip.Addr{netip.MustParseAddr("10.1.0.80")}
	for _, step := range []struct {
		set  string
		to   admin.NetworkSettings
		want string
	}{
		{"services", admin.NetworkSettings{Services: []admin.NetworkService{dns}}, ""},
		{"rules tags", admin.NetworkSettings{Rules: isolation.Rules, Tags: isolation.Tags}, "from the DNS service dns"},
		{"service_tags", admin.NetworkSettings{ServiceTags: []admin.DeviceTag{{ID: 1, Value: 1}}}, ""},
		{"service_tags", admin.NetworkSettings{}, "from the DNS service dns"},
		{"assign pools", admin.NetworkSettings{}, ""},
		{"services", admin.NetworkSettings{Services: []admin.NetworkService{dns, named}}, ""},
		{"services", admin.NetworkSettings{Services: []admin.NetworkService{dns, web}}, "takes 10.1.0.2, which may be in use"},
		{"service_tags", admin.NetworkSettings{ServiceTags: []admin.DeviceTag{{ID: 1, Value: 1}}}, "those of all: dns, web"},
	} {
		n, err := c.ChangeNetwork(t.Context(), &admin.Change{ID: id, Set: strings.Fields(step.set), NetworkSettings: step.to})
		if err != nil {
			t.Fatalf("%s: %v", step.set, err)
		}
		check(step.set, n.Warnings, step.want)
	}
	check("a bridge", device("bridge"), "dns has 10.1.0.1, which is often the router")
}

// TestRulesKeepMeaningOfServiceTags: new rules cannot give the services another role.
func TestRulesKeepMeaningOfServiceTags(t *testing.T) {
	c, _ := newAdminAPI(t)
	change := &admin.Change{ID: createHome(t, c, false).ID, Set: []string{"tags", "service_tags"}}
	change.Tags = []admin.NetworkTag{{ID: 1, Name: "role", Values: []admin.TagValue{{Name: "server", Value: 1}, {Name: "admin", Value: 2}}}}
	change.ServiceTags = []admin.DeviceTag{{ID: 1, Value: 1}}
	if _, err := c.ChangeNetwork(t.Context(), change); err != nil {
		t.Fatal(err)
	}
	change.Set, change.Tags[0].Values = []string{"tags"}, []admin.TagValue{{Name: "admin", Value: 1}, {Name: "server", Value: 2}}
	if _, err := c.ChangeNetwork(t.Context(), change); err == nil || !strings.Contains(err.Error(), "the services have role=server") {
		t.Errorf("swapped values: %v, want a refusal", err)
	}
}
