package rootctl

import (
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/join"
)

func TestSecondPort(t *testing.T) {
	taken, err := net.ListenPacket("udp4", ":0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	inUse := taken.LocalAddr().(*net.UDPAddr).Port
	free, err := net.ListenPacket("udp4", ":0")
	if err != nil {
		t.Fatal(err)
	}
	other := strconv.Itoa(free.LocalAddr().(*net.UDPAddr).Port)
	_ = free.Close()

	usual, chosen := "203.0.113.1:9993", "203.0.113.1:4000"
	offered := usual
	if bindable(join.SystemSockets(), []netip.AddrPort{netip.MustParseAddrPort(usual)}, offeredPort) == nil {
		offered += " 203.0.113.1:443"
	}
	for _, c := range []struct {
		name, flag, endpoints string
		isProbed              bool
		want                  string // endpoints, or a part of the error
	}{
		{"without a probe, none is offered", "", usual, false, usual},
		{"with a probe, 443 is offered", "", usual, true, offered},
		{"who has chosen a port is offered none", "", chosen, true, chosen},
		{"refused", "none", usual, true, usual},
		{"asked for", other, usual, false, usual + " 203.0.113.1:" + other},
		{"given twice", other, usual + " 203.0.113.1:" + other, false, usual + " 203.0.113.1:" + other},
		{"in use", strconv.Itoa(inUse), usual, true, "in use"},
		{"not a port", "https", usual, true, "want a UDP port, or none"},
	} {
		var endpoints []netip.AddrPort
		for e := range strings.FieldsSeq(c.endpoints) {
			endpoints = append(endpoints, netip.MustParseAddrPort(e))
		}
		s := secondPort{text: c.flag}
		got, err := s.extend(join.SystemSockets(), slices.Clone(endpoints), c.isProbed)
		text := strings.ReplaceAll(joinAddrs(got), ",", "")
		if err != nil {
			text = err.Error()
		}
		if err == nil && text != c.want || err != nil && !strings.Contains(text, c.want) {
			t.Errorf("%s: %s, expected %s", c.name, text, c.want)
		}
		if err == nil && s.offered && !slices.Equal(s.without(got), endpoints) {
			t.Errorf("%s: without the port, %v is left", c.name, s.without(got))
		}
	}
}
