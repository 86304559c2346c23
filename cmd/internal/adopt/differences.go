package adopt

import (
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/controllerapi"
	"github.com/rootd/rootd/transport/human"
	"github.com/rootd/rootd/transport/vl2/loose"
)

func warn(n *admin.Adopted, format string, args ...any) {
	n.Warnings = append(n.Warnings, fmt.Sprintf(format, args...))
}

// warnOfNetwork reports what the record of a network has, and the adopted network lacks.
func warnOfNetwork(n *admin.Adopted, m map[string]any) {
	for _, what := range controllerapi.NetworkExcess(m) {
		warn(n, "too large, so it is cut: %s", what)
	}
	dns, _ := m["dns"].(map[string]any)
	for _, part := range []struct {
		stored any
		what   string
		taken  int
	}{
		{m["routes"], "routes", len(n.Routes)},
		{m["ipAssignmentPools"], "address pools", len(n.Pools)},
		{m["tags"], "tags", len(n.Tags)},
		{m["capabilities"], "capabilities", len(n.Capabilities)},
		{m["relays"], "relays", len(n.Relays)},
		{dns["servers"], "DNS servers", len(n.DNS.Servers)},
	} {
		if all, _ := part.stored.([]any); part.taken < len(all) {
			warn(n, "%d of %d %s left out: they are not valid", len(all)-part.taken, len(all), part.what)
		}
	}
	if stored := m["certificateTimeoutWindowSize"]; stored != nil && loose.Uint(stored, 0)/1000 != uint64(n.CertificateWindowSeconds) {
		window := time.Duration(n.CertificateWindowSeconds) * time.Second
		warn(n, "certificateTimeoutWindowSize is %v, not from 5 minutes to 2 hours in ms: the window is %s", stored, window)
	}
	if loose.Bool(m["ssoEnabled"], false) {
		warn(n, "single sign-on is not taken over: authorized devices get in without signing on")
	}
	if tokens, _ := m["authTokens"].(map[string]any); len(tokens) > 0 {
		warn(n, "authTokens have no effect here: authorize new devices with rootctl network device authorize")
	}
	if loose.String(m["rulesSource"], "") != "" {
		warn(n, "the rules are taken over, but not their text in rulesSource: rootctl network policy set stores a text")
	}
	if _, ok := m["rules"]; !ok {
		warn(n, "its file has no rules, so all frames pass")
	}
}

// warnOfDevice reports what the record of a device has, and the adopted device lacks.
func warnOfDevice(n *admin.Adopted, d *storedDevice) {
	for _, what := range controllerapi.DeviceExcess(d.record) {
		warn(n, "device %s: too large, so it is cut: %s", d.Address, what)
	}
	if stored, _ := d.record["ipAssignments"].([]any); len(d.Addresses) < len(stored) {
		warn(n, "device %s: %d of %d IP addresses left out: they are not valid, or named twice",
			d.Address, len(stored)-len(d.Addresses), len(stored))
	}
	if target := loose.String(d.record["remoteTraceTarget"], ""); target != "" {
		warn(n, "device %s: remoteTraceTarget %s is left out: only a whole network can be traced", d.Address, target)
	}
}

// warnOfDevices reports where rootd treats devices differently than ZeroTier's controller.
func warnOfDevices(n *admin.Adopted, all []*storedDevice) {
	warnOfSome := func(concerns func(*storedDevice) bool, what string) {
		some := slices.DeleteFunc(slices.Clone(all), func(d *storedDevice) bool { return d.record == nil || !concerns(d) })
		if len(some) > 0 {
			warn(n, "%s: that concerns %d of its devices, such as %s", what, len(some), some[0].Address)
		}
	}
	for _, c := range n.Capabilities {
		if c.Default {
			warnOfSome(func(d *storedDevice) bool { return d.Authorized && !slices.Contains(d.Capabilities, c.ID) },
				fmt.Sprintf("capability %d is a default, so here every device has it, also those that lacked it", c.ID))
		}
	}
	if n.Public {
		warnOfSome(func(d *storedDevice) bool { return !d.Authorized },
			"the network is public, but here a blocked device gets no configuration until you authorize it")
	}
}

// NamesWarning returns a warning if a network has authorized devices and none has a name, or "". Front ends keep names in their own storage.
func NamesWarning(networks []admin.Adopted) string {
	isAuthorized := func(d admin.DeviceChange) bool { return d.Authorized }
	hasName := func(d admin.DeviceChange) bool { return d.Name != "" }
	var unnamed []string
	for i := range networks {
		if n := &networks[i]; slices.ContainsFunc(n.Devices, isAuthorized) && !slices.ContainsFunc(n.Devices, hasName) {
			unnamed = append(unnamed, n.ID.String())
		}
	}
	if len(unnamed) == 0 {
		return ""
	}
	const mostNamed = 5
	return "no device of network " + human.List(unnamed, mostNamed) + " has a name: a front end such as ztncui keeps names in its own " +
		"storage, which is not read. To add them, import a table with the columns address and name: rootctl network device import"
}
