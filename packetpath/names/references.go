package names

import (
	"regexp"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
)

// A record such as "www CNAME nas" refers to a device by its name.

// RecordsLeadTo reports whether a record of a network has the DNS name of a display name as its target.
func RecordsLeadTo(n *network.Network, name string) bool {
	if len(n.Records) == 0 {
		return false
	}
	domain := Domain(n)
	host := hostName(name, domain)
	leadsThere := func(line string) bool { return recordTo(line, host, domain) != nil }
	return slices.ContainsFunc(n.Records, leadsThere) && reservedNames(n)[host] == ""
}

// recordTo returns the record of a line if its target is a name in the domain, and otherwise nil.
func recordTo(line, host, domain string) dns.RR {
	// Most lines need not be parsed. A name that is not ASCII is converted by the parser.
	if host == "" || (!strings.Contains(strings.ToLower(line), host) && !strings.Contains(host, "xn--")) {
		return nil
	}
	rr, err := ParseRecord(domain, line)
	if err != nil || *target(rr) != host+"."+domain+"." {
		return nil
	}
	return rr
}

// Holder returns the device to which the DNS name of a display name leads unless a record or a service has it, or nil.
func Holder(set *network.Set, n *network.Network, name string) *network.Device {
	domain := Domain(n)
	return holder(set, n.ID, domain, hostName(name, domain))
}

// FollowingRename returns the records of a network with a device in place of each target that is its old name. A record gets the new name
// if that leads to the device, and otherwise the ZeroTier address.
func FollowingRename(set *network.Set, n *network.Network, oldName string, d *network.Device) []string {
	domain := Domain(n)
	old, host := hostName(oldName, domain), hostName(d.Name, domain)
	if holder(set, n.ID, domain, host) != d || reservedNames(n)[host] != "" {
		host = d.Address.String()
	}
	lines := slices.Clone(n.Records)
	for i, line := range lines {
		if rr := recordTo(line, old, domain); rr != nil {
			lines[i] = withTarget(line, rr, host, domain)
		}
	}
	return lines
}

var fieldOfLine = regexp.MustCompile(`[^\s;()]+`)

// withTarget returns the line of a record with another target. The rest of the line stays as it is written.
func withTarget(line string, rr dns.RR, host, domain string) string {
	*target(rr) = host + "." + domain + "."
	for _, at := range fieldOfLine.FindAllStringIndex(line, -1) {
		next := line[:at[0]] + host + line[at[1]:]
		if parsed, err := ParseRecord(domain, next); err == nil && parsed.String() == rr.String() {
			return next
		}
	}
	return rr.String()
}
