package daemon

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/problem"
)

func TestReach(t *testing.T) {
	ports := func(text string) (list []netip.AddrPort) {
		for s := range strings.FieldsSeq(text) {
			list = append(list, netip.MustParseAddrPort(s))
		}
		return list
	}
	for _, c := range []struct {
		name, listen, endpoints string
		cluster, address        string
		machine                 string
		want                    string // a part of the only problem; "" = none
	}{
		{name: "both families", listen: "0.0.0.0:9993 [::]:9993", endpoints: "203.0.113.1:9993 [2001:db8::1]:9993"},
		{name: "IPv6 only", listen: "[::]:9993", endpoints: "203.0.113.1:9993", want: `203.0.113.1:9993: rootd listens on [::]:9993, which does not serve IPv4; add "0.0.0.0:9993" to listen`},
		{name: "IPv4 only", listen: "0.0.0.0:9993", endpoints: "203.0.113.1:9993 [2001:db8::1]:9993", want: `which does not serve IPv6; add "[::]:9993" to listen`},
		{name: "a router translates", listen: "10.0.0.1:9993", endpoints: "203.0.113.1:443", machine: "10.0.0.1"},
		{name: "the machine's own address, another port", listen: "0.0.0.0:9993", endpoints: "203.0.113.1:443", machine: "203.0.113.1", want: `rootd listens on 0.0.0.0:9993; add "203.0.113.1:443" to listen`},
		{name: "another address of the machine", listen: "203.0.113.1:9993", endpoints: "203.0.113.2:9993", machine: "203.0.113.1 203.0.113.2", want: `add "203.0.113.2:9993" to listen`},
		{name: "a port that the kernel chooses", listen: "127.0.0.1:0", endpoints: "127.0.0.1:9993", machine: "127.0.0.1"},
		{name: "cluster of IPv6", cluster: "203.0.113.1:9995", address: "[2001:db8::1]:9995", want: `at [2001:db8::1]:9995: cluster.listen = "203.0.113.1:9995" serves IPv4 only; set cluster.listen = "[::]:9995"`},
		{name: "cluster of IPv4", cluster: "[2001:db8::1]:9995", address: "203.0.113.1:9995", want: `set cluster.listen = "0.0.0.0:9995"`},
		{name: "a wildcard serves both families", cluster: "0.0.0.0:9995", address: "[2001:db8::1]:9995"},
		{name: "cluster by name", cluster: "0.0.0.0:9995", address: "ams.example.net:9995", machine: "2001:db8::1"},
		{name: "a machine with IPv6 only", cluster: "0.0.0.0:9995", machine: "127.0.0.1 ::1 2001:db8::1"},
		{name: "a machine with both", cluster: "0.0.0.0:9995", machine: "203.0.113.1 2001:db8::1"},
		{name: "no cluster", address: "[2001:db8::1]:9995"},
	} {
		r := reach{listen: ports(c.listen), endpoints: ports(c.endpoints), address: c.address}
		if c.cluster != "" {
			r.cluster = netip.MustParseAddrPort(c.cluster)
		}
		for s := range strings.FieldsSeq(c.machine) {
			r.machine = append(r.machine, netip.MustParseAddr(s))
		}
		got := problem.Texts(r.problems())
		if (c.want == "") != (len(got) == 0) || len(got) > 1 || c.want != "" && !strings.Contains(got[0], c.want) {
			t.Errorf("%s: %q, expected %q", c.name, got, c.want)
		}
	}
}

// TestFurtherPorts: by default a member also listens on the other ports of its endpoints.
func TestFurtherPorts(t *testing.T) {
	c := DefaultConfig()
	endpoints := []netip.AddrPort{
		netip.MustParseAddrPort("203.0.113.1:9993"), netip.MustParseAddrPort("[2001:db8::1]:9993"), netip.MustParseAddrPort("203.0.113.1:443"), netip.MustParseAddrPort("203.0.113.2:443"),
	}
	if got := addresses(c.further(endpoints)); got != "0.0.0.0:443" {
		t.Errorf("listens on %s, too", got)
	}
	c.Listen = c.Listen[:1]
	if got := c.further(endpoints); len(got) > 0 {
		t.Errorf("listens on %v, although listen is set", got)
	}
}
