package portal

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/install"
)

func serverOf(endpoints ...string) server {
	var all []netip.AddrPort
	for _, e := range endpoints {
		all = append(all, netip.AddrPortFrom(netip.MustParseAddr(e), 9993))
	}
	return serverAt(all, 443)
}

func TestLinksOfServers(t *testing.T) {
	const a4, a6, b4, c4, lan = "192.0.2.1", "2001:db8::1", "192.0.2.2", "192.0.2.3", "192.168.1.2"
	twoPorts, down := serverOf(a4), serverOf(b4)
	twoPorts.v6, down.down = netip.MustParseAddrPort("[2001:db8::1]:8443"), true
	for name, c := range map[string]struct {
		servers     []server
		hosts, note string
	}{
		"IPv4":             {[]server{serverOf(a4), serverOf(b4)}, "192.0.2.1, 192.0.2.2", ""},
		"IPv6":             {[]server{serverOf(a6)}, "[2001:db8::1]", ""},
		"both":             {[]server{serverOf(a6, a4)}, "192.0.2.1 [2001:db8::1]", ""},
		"in a LAN":         {[]server{serverOf(a4, lan, lan)}, "192.0.2.1, 192.168.1.2", "with 192.168.1.2"},
		"another has IPv4": {[]server{serverOf(a6), serverOf(b4)}, "[2001:db8::1], 192.0.2.2", "with 192.0.2.2"},
		"two ports":        {[]server{twoPorts}, "192.0.2.1, [2001:db8::1]:8443", ""},
		"one is down":      {[]server{serverOf(a4), down, serverOf(c4)}, "192.0.2.1, 192.0.2.3, 192.0.2.2", ""},
		"one router":       {[]server{serverOf(a4), serverOf(a4, lan)}, "192.0.2.1, 192.168.1.2", ""},
		"many endpoints": {
			[]server{serverOf(a4, "192.0.2.7", "192.0.2.8", "192.0.2.9"), serverOf(b4)},
			"192.0.2.1, 192.0.2.7, 192.0.2.2, 192.0.2.8, 192.0.2.9", "",
		},
	} {
		if got := hostsOf(linksOf(c.servers, "/i", "pin")); got != c.hosts {
			t.Errorf("%s: links to %q, want %q", name, got, c.hosts)
		}
		note := strings.Join(phoneNotes(c.servers[0], c.servers[1:]), "\n")
		if !strings.HasSuffix(note, c.note) || (note == "") != (c.note == "") {
			t.Errorf("%s: note %q, want %q", name, note, c.note)
		}
	}
}

func hostsOf(links []install.Link) string {
	var urls []string
	for _, l := range links {
		urls = append(urls, strings.TrimSpace(l.URL+" "+l.IPv6URL()))
	}
	return strings.NewReplacer("https://", "", "/i", "").Replace(strings.Join(urls, ", "))
}

func TestScriptBeginsWithTheHostThatServedIt(t *testing.T) {
	links := linksOf([]server{serverOf("192.0.2.11"), serverOf("192.0.2.1", "2001:db8::1")}, "/i", "pin")
	const first, second = "192.0.2.11", "192.0.2.1 [2001:db8::1]"
	for host, want := range map[string]string{
		"192.0.2.1": second + ", " + first, "[2001:db8::1]": second + ", " + first, "other.example": first + ", " + second,
	} {
		if got := hostsOf(putFirst(links, host)); got != want {
			t.Errorf("from %s: %s, want %s", host, got, want)
		}
	}
}

func TestLinksFollowTheRouter(t *testing.T) {
	const old, now, lan = "192.0.2.1", "192.0.2.9", "192.168.1.2"
	for name, c := range map[string]struct {
		server  server
		seenAt  netip.Addr
		hosts   string
		isNoted bool
	}{
		"a new address":      {serverOf(old, lan), netip.MustParseAddr(now), "192.0.2.9, 192.168.1.2, 192.0.2.1", true},
		"the same":           {serverOf(old), netip.MustParseAddr(old), old, false},
		"another endpoint":   {serverOf(old, now), netip.MustParseAddr(now), "192.0.2.1, 192.0.2.9", false},
		"not known":          {serverOf(old), netip.Addr{}, old, false},
		"only in its LAN":    {serverOf(lan), netip.MustParseAddr(now), lan, false},
		"behind a carrier's": {serverOf(old), netip.MustParseAddr("100.64.0.1"), old, false},
	} {
		c.server.moveTo(c.seenAt)
		got, notes := hostsOf(linksOf([]server{c.server}, "/i", "pin")), c.server.moveNotes()
		if got != c.hosts || (len(notes) > 0) != c.isNoted {
			t.Errorf("%s: links to %q with the notes %q, want %q", name, got, notes, c.hosts)
		}
	}
}

func TestLinksOmitALostAddress(t *testing.T) {
	s := serverOf("203.0.113.1", "2001:db8::1", "203.0.113.2")
	s.drop(func(ip netip.Addr) bool { return ip == netip.MustParseAddr("203.0.113.1") })
	if got, want := hostsOf(s.links("/i/code", "pin")), "[2001:db8::1]/code, 203.0.113.2/code"; got != want {
		t.Errorf("links to %s, want %s", got, want)
	}
}
