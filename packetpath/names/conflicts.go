package names

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// DeviceConflicts returns warnings for those of the changed devices that take a DNS name from another device, or do not get theirs.
func DeviceConflicts(before, after *network.Set, id vl2.NetworkID, changed []vl1.Address) map[vl1.Address][]string {
	n, ok := served(after, id)
	if !ok {
		return nil
	}
	domain, claims := Domain(n), map[string][]vl1.Address{}
	for _, a := range changed {
		if name := claimOf(after, id, a, domain); name != "" && name != claimOf(before, id, a, domain) {
			claims[name] = append(claims[name], a)
		}
	}
	if len(claims) == 0 {
		return nil
	}
	reserved, warnings := reservedNames(n), map[vl1.Address][]string{}
	holderBefore, holderAfter := holdersOf(before, id, domain, claims), holdersOf(after, id, domain, claims)
	for name, devices := range claims {
		was, is := holderBefore[name], holderAfter[name]
		for _, a := range devices {
			var warning string
			switch {
			case reserved[name] != "":
				warning = fmt.Sprintf("%s.%s leads to %s, not to %s: choose another name", name, domain, reserved[name], a)
			case is.Address != a:
				warning = fmt.Sprintf("%s.%s leads to device %s, not to %s: rename one of them", name, domain, is.Address, a)
			case was != nil && claimOf(after, id, was.Address, domain) == name:
				warning = fmt.Sprintf("%s.%s now leads to %s, no longer to device %s: rename one of them",
					name, domain, a, was.Address)
			default:
				continue
			}
			warnings[a] = append(warnings[a], warning)
		}
	}
	return warnings
}

// NetworkConflicts returns a warning for each DNS name that a new service or record takes from a device or a service, and for each record
// that leads nowhere after a change.
func NetworkConflicts(before, after *network.Set, id vl2.NetworkID) (warnings []string) {
	return append(movedNames(before, after, id), recordWarnings(before, after, id)...)
}

func movedNames(before, after *network.Set, id vl2.NetworkID) (warnings []string) {
	old, servedBefore := served(before, id)
	n, ok := served(after, id)
	if !ok || !servedBefore {
		return nil
	}
	if old == n {
		return nil
	}
	was, taken := reservedNames(old), reservedNames(n)
	maps.DeleteFunc(taken, func(name, by string) bool { return was[name] == by || was[name] == aRecord })
	if len(taken) == 0 {
		return nil
	}
	for name, d := range holdersOf(before, id, Domain(old), taken) {
		if was[name] == "" {
			was[name] = "device " + d.Address.String()
		}
	}
	for _, name := range slices.Sorted(maps.Keys(taken)) {
		if was[name] != "" {
			warnings = append(warnings, fmt.Sprintf("%s.%s now leads to %s, no longer to %s", name, Domain(n), taken[name], was[name]))
		}
	}
	return warnings
}

// served returns a network if it has a DNS service.
func served(set *network.Set, id vl2.NetworkID) (*network.Network, bool) {
	e, ok := set.Network(id)
	if !ok {
		return nil, false
	}
	return e.Network, slices.ContainsFunc(e.Services, func(s network.Service) bool { return s.Names })
}

// claimOf returns the name that a device gets unless something else has it; "": none.
func claimOf(set *network.Set, id vl2.NetworkID, a vl1.Address, domain string) string {
	if d, ok := set.Device(id, a); ok && d.Authorized {
		return hostName(d.Name, domain)
	}
	return ""
}

// holder returns the device that goes first for a name, or nil.
func holder(set *network.Set, id vl2.NetworkID, domain, name string) *network.Device {
	return holdersOf(set, id, domain, map[string]bool{name: true})[name]
}

// holdersOf returns the device that goes first for each wanted name, in the order that label.go describes.
func holdersOf[V any](set *network.Set, id vl2.NetworkID, domain string, wanted map[string]V) map[string]*network.Device {
	first := map[string]*network.Device{}
	consider := func(d *network.Device) {
		name := hostName(d.Name, domain)
		if _, isWanted := wanted[name]; !isWanted || !d.Authorized || name == "" {
			return
		}
		if f := first[name]; f == nil || cmp.Or(cmp.Compare(d.Created, f.Created), cmp.Compare(d.Address, f.Address)) < 0 {
			first[name] = d
		}
	}
	const mostLookups = 8 // each reads all names that are not ASCII
	if len(wanted) > mostLookups {
		for d := range set.Devices(id) {
			consider(d)
		}
	} else {
		for name := range wanted {
			for d := range set.CalledLike(id, name) {
				consider(d)
			}
		}
	}
	for name := range first {
		if a, ok := addressOf(name); ok {
			if d, ok := set.Device(id, a); ok && d.Authorized {
				first[name] = d
			}
		}
	}
	return first
}

const aRecord = "a record"

// reservedNames describes the services and records that go before devices, by their names relative to the domain.
func reservedNames(n *network.Network) map[string]string {
	reserved, domain := map[string]string{}, Domain(n)+"."
	for i := range n.Services {
		reserved[label(n.Services[i].Name)] = "service " + n.Services[i].Name
	}
	for _, line := range n.Records {
		rr, err := ParseRecord(domain, line)
		if err == nil && slices.Contains([]uint16{dns.TypeA, dns.TypeAAAA, dns.TypeCNAME}, rr.Header().Rrtype) {
			reserved[strings.TrimSuffix(rr.Header().Name, "."+domain)] = aRecord
		}
	}
	return reserved
}
