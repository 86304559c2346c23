package names

import (
	"net/netip"
	"testing"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func TestOwns(t *testing.T) {
	c := newCluster(t)
	c.lan(network.Network{
		ID: home, Name: "home",
		Services: []network.Service{{Name: "dns", Names: true, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.53")}}},
		Records: []string{
			"www CNAME nas", "files A 10.1.0.1", "both A 10.1.0.1", "both A 10.1.0.2", "away CNAME example.com.", "*.apps CNAME nas",
			"@ A 10.1.0.1", "printer A 10.1.0.1", "nas TXT hello",
		},
	}, "NAS", "laptop", "nas", "dns", "printer", "old")
	c.apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: network.Device{Network: home, Address: 6}}}})
	for name, want := range map[string]vl1.Address{
		"nas.home.zt":        1, // the older of two
		"0000000003.home.zt": 3,
		"laptop.home.zt":     2,
		"www.home.zt":        1,
		"files.home.zt":      1,
		"both.home.zt":       0,
		"printer.home.zt":    0, // IPv4 and IPv6 lead to different devices
		"dns.home.zt":        0, // the service goes first
		"away.home.zt":       0,
		"x.apps.home.zt":     0,
		"x.nas.home.zt":      0,
		"home.zt":            0,
		"old.home.zt":        0,
		"0000000006.home.zt": 0,
		"nas.myhome.zt":      0,
	} {
		for device := vl1.Address(1); device <= 6; device++ {
			if got := c.names.Owns(home, device, name); got != (device == want) {
				t.Errorf("device %s owns %s: %v", device, name, got)
			}
		}
	}
	if c.names.Owns(other, 1, "nas.home.zt") {
		t.Error("a device owns a name in a network that does not exist")
	}
	for ip, want := range map[string]bool{"10.1.0.1": true, "fd00:1::1": true, "10.1.0.6": false, "10.1.0.53": false, "10.1.9.9": false} {
		if d := c.names.DeviceAt(home, netip.MustParseAddr(ip)); (d != nil) != want || (want && d.Address != 1) {
			t.Errorf("the device at %s is %v", ip, d)
		}
	}
}

type oneChallenge struct{}

func (oneChallenge) Texts(id vl2.NetworkID, name string) []string {
	if id == home && name == "_acme-challenge.nas.home.zt." {
		return []string{"proof"}
	}
	return nil
}

func TestChallengeGoesBeforeAWildcard(t *testing.T) {
	c := newCluster(t)
	c.names.SetChallenges(oneChallenge{})
	c.lan(network.Network{ID: home, Name: "home", Records: []string{"*.nas CNAME nas"}}, "nas")
	server := c.serve(home)
	if r := ask(t, server, "_ACME-challenge.nas.home.zt.", dns.TypeTXT); len(r.Answer) != 1 || dns.Field(r.Answer[0], 1) != "proof" {
		t.Errorf("the challenge: %v", r)
	}
	if r := ask(t, server, "_acme-challenge.nas.home.zt.", dns.TypeCNAME); len(r.Answer) != 0 || r.Rcode != dns.RcodeSuccess {
		t.Errorf("its alias: %v", r)
	}
}
