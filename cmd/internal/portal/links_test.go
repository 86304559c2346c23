package portal

import (
	"net/netip"
	"strings"
	"testing"
)

func serverOf(name string, endpoints ...string) server {
	var all []netip.AddrPort
	for _, e := range endpoints {
		all = append(all, netip.MustParseAddrPort(e))
	}
	return serverAt(name, all, 443)
}

func TestLinksOfAServer(t *testing.T) {
	const v4, v6 = "192.0.2.1:9993", "[2001:db8::1]:9993"
	twoPorts := serverOf("a", v4)
	twoPorts.v6 = netip.MustParseAddrPort("[2001:db8::1]:8443")
	for name, c := range map[string]struct {
		own, other  server
		links, note string
	}{
		"IPv4":             {serverOf("a", v4), serverOf("b", v4), "https://192.0.2.1/i", ""},
		"IPv6":             {serverOf("a", v6), serverOf("b", v6), "https://[2001:db8::1]/i", ""},
		"both":             {serverOf("a", v6, v4, "192.0.2.9:9993"), serverOf("b", v4), "https://192.0.2.1/i https://[2001:db8::1]/i", ""},
		"another has IPv6": {serverOf("a", v4), serverOf("b", v4, v6), "https://192.0.2.1/i", "only IPv6 cannot use this invitation: make one at member b"},
		"another has IPv4": {serverOf("a", v6), serverOf("b", v4), "https://[2001:db8::1]/i", "only IPv4 cannot use this invitation: make one at member b"},
		"two ports":        {twoPorts, serverOf("b"), "https://192.0.2.1/i, https://[2001:db8::1]:8443/i", "the same port in tcp.listen"},
	} {
		var links []string
		for _, l := range c.own.links("/i", "pin") {
			links = append(links, strings.TrimSpace(l.URL+" "+l.IPv6URL()))
		}
		if got := strings.Join(links, ", "); got != c.links {
			t.Errorf("%s: links %q, want %q", name, got, c.links)
		}
		note := strings.Join(missingFamily(c.own, []server{c.other}), "\n")
		if !strings.HasSuffix(note, c.note) || (note == "") != (c.note == "") {
			t.Errorf("%s: note %q, want %q", name, note, c.note)
		}
	}
}
