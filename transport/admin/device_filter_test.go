package admin_test

import (
	"bytes"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

func inventory() (*admin.Network, []admin.Device) {
	n := &admin.Network{Tags: []admin.NetworkTag{
		{ID: 1, Name: "role", Values: []admin.TagValue{{Name: "server", Value: 1}, {Name: "guest", Value: 2}}},
		{ID: 2, Name: "may", Values: []admin.TagValue{{Name: "print", Value: 1, Flag: true}, {Name: "scan", Value: 2, Flag: true}}},
	}}
	seen := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	return n, []admin.Device{
		{
			Address: 1, Online: true, Seen: seen, System: "linux/x86_64", Version: "1.14.2", Gateway: true, WatchedSeconds: 600,
			PublicIP: netip.MustParseAddr("203.0.113.7"),
			Name:     "nas", Authorized: true, Note: "In the basement", Tags: []admin.DeviceTag{{ID: 1, Value: 1}},
		},
		{
			Address: 2, Seen: seen.AddDate(0, 0, -100), OfflineSeconds: 100 * 86400, System: "macos/arm64", Version: "1.8.10",
			Owner: "ann@example.net (ann)",
			Name:  "Laptop", Authorized: true, Tags: []admin.DeviceTag{{ID: 2, Value: 3}},
		},
		{ // long ago, but the cluster was off for most of that time
			Address: 3, Seen: seen.AddDate(0, 0, -200), OfflineSeconds: 86400, Version: "1.1.14", Owner: "ben",
			Name: "phone",
		},
		{Address: 4, Name: "spare", Authorized: true},
	}
}

func TestDeviceFiltersAndOrders(t *testing.T) {
	for q, want := range map[admin.DeviceSearch]string{
		{}:                                  "Laptop nas phone spare",
		{OfflineSeconds: 90 * 86400}:        "Laptop",
		{State: admin.DeviceOffline}:        "Laptop spare",
		{State: admin.DeviceBlocked}:        "phone",
		{Owner: "Ann@example.net"}:          "Laptop",
		{Owner: "ann"}:                      "",
		{Owner: admin.NoOwner}:              "nas spare",
		{Tag: "server"}:                     "nas",
		{Tag: "may=scan"}:                   "Laptop",
		{Tag: "role=guest"}:                 "",
		{Tag: "unknown"}:                    "",
		{Note: "BASEMENT"}:                  "nas",
		{System: "macOS"}:                   "Laptop",
		{Version: "1.1"}:                    "phone",
		{PublicIP: "203.0.113.0/24"}:        "nas",
		{Gateway: true, Watched: true}:      "nas",
		{Sort: "last-seen"}:                 "nas Laptop phone spare",
		{Sort: "-last-seen"}:                "phone Laptop nas spare",
		{Sort: "version"}:                   "phone Laptop nas spare",
		{Sort: "-owner"}:                    "phone Laptop nas spare",
		{Sort: "-name", Owner: "none"}:      "spare nas",
		{Sort: "state", State: "offline"}:   "Laptop spare",
		{Sort: "tags", Version: "1.8.10"}:   "Laptop",
		{Sort: "public-ip", System: "linu"}: "nas",
	} {
		n, devices := inventory()
		selects := q.Filter(n)
		devices = slices.DeleteFunc(devices, func(d admin.Device) bool { return !selects(&d) })
		slices.SortFunc(devices, func(a, b admin.Device) int { return bytes.Compare(q.SortKey(n, &a), q.SortKey(n, &b)) })
		var names []string
		for i := range devices {
			names = append(names, devices[i].Name)
		}
		if got := strings.Join(names, " "); got != want || q.Check() != nil {
			t.Errorf("%+v: %q, %v; want %q", q, got, q.Check(), want)
		}
	}
	for _, q := range []admin.DeviceSearch{{State: "gone"}, {Sort: "age"}, {Sort: "-"}, {PublicIP: "203.0.113"}} {
		if q.Check() == nil {
			t.Errorf("%+v is accepted", q)
		}
	}
}

func TestParseWatch(t *testing.T) {
	n, _ := inventory()
	for text, want := range map[string]string{ // the watch as it is written back, or a part of the error
		"role=server 10m":           "role=server 10m",
		" Server after 2 hours ":    "role=server 2h",
		"9=9 1 day":                 "9=9 1d",
		"role=server":               "how long a device may be offline",
		"sever 10m":                 "did you mean server?",
		"role=server ten minutes":   "is not a duration",
		"team=red 10m":              "has no tag team",
		"may=print 90 sec 10 hours": "may=print 36090s",
	} {
		watch, err := n.ParseWatch(text)
		n.Watches = []admin.TagWatch{watch}
		got := n.WatchTexts()[0]
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}
