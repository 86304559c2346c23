package datadir

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func parseAll[T any](text string, parse func(string) T) (all []T) {
	for field := range strings.FieldsSeq(text) {
		all = append(all, parse(field))
	}
	return all
}

func TestLastingAddresses(t *testing.T) {
	for _, c := range []struct {
		name, addr string
		flags      uint64
		warning    string // "": it lasts
	}{
		{"eth0", "203.0.113.1", 0, ""},
		{"br0", "192.168.1.5", 0, ""},
		{"br-lan", "192.168.1.1", 0, ""},
		{"eth0", "2001:db8::1", 0x80, ""},
		{"wg0", "203.0.113.1", 0, ""},
		{"eth0", "2001:db8::1", flagTemporary, "temporary"},
		{"eth0", "2001:db8::1", flagDeprecated, "deprecated"},
		{"docker0", "172.17.0.1", 0, "containers"},
		{"docker0", "2001:db8:1::1", 0, "containers"},
		{"br-3f2a9c1d0e4b", "172.18.0.1", 0, "containers"},
		{"ztabcdefgh", "10.147.17.1", 0, "VPN"},
		{"tailscale0", "100.101.102.103", 0, "VPN"},
	} {
		var m Interfaces
		a := netip.MustParseAddr(c.addr)
		m.add(c.name, a, c.flags)
		warnings := strings.Join(m.Warnings([]netip.AddrPort{netip.AddrPortFrom(a, 9993)}), "\n")
		lasts := c.warning == ""
		if slices.Contains(m.Lasting, a) != lasts || (warnings == "") != lasts || !strings.Contains(warnings, c.warning) {
			t.Errorf("%s on %s, flags %#x: lasting %v, warnings %q; want %q", a, c.name, c.flags, m.Lasting, warnings, c.warning)
		}
	}
}

func TestParseIPv6Flags(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		raw, flags := rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, "address"), uint64(rapid.Byte().Draw(t, "flags"))
		got := parseIPv6Flags(fmt.Sprintf("short line\n%x 02 40 00 %02x     eth0\n", raw, flags))
		if have, ok := got[netip.AddrFrom16([16]byte(raw))]; !ok || have != flags || len(got) != 1 {
			t.Fatalf("parsed %v", got)
		}
	})
}

func FuzzParseIPv6Flags(f *testing.F) {
	f.Add("20010db8000000000000000000000001 02 40 00 01     eth0\n")
	f.Add("2001 02 40 00 zz eth0")
	f.Fuzz(func(t *testing.T, table string) {
		for a := range parseIPv6Flags(table) {
			if !a.Is6() {
				t.Errorf("parsed %v", a)
			}
		}
	})
}

func TestFollow(t *testing.T) {
	const a, b = "198.51.100.5", "198.51.100.77"
	for _, c := range []struct {
		name, endpoints, guessed, machine string
		want, lost                        string // want "": as before
	}{
		{name: "nothing changes", endpoints: a + ":1", guessed: a, machine: a + " " + b},
		{
			name: "all ports follow", endpoints: a + ":1 [2001:db8::1]:1 " + a + ":2", guessed: a, machine: b + " 2001:db8::1",
			want: b + ":1 [2001:db8::1]:1 " + b + ":2",
		},
		{name: "no address yet", endpoints: a + ":1", guessed: a, lost: a},
		{name: "only a LAN is left", endpoints: a + ":1", guessed: a, machine: "192.168.1.5 2001:db8::1", lost: a},
		{name: "the other address is an endpoint", endpoints: a + ":1 " + b + ":1", guessed: a + " " + b, machine: b, lost: a},
		{name: "chosen by the operator", endpoints: a + ":1", machine: b, lost: a},
		{
			name: "the address of the router stays", endpoints: "10.0.0.5:1 203.0.113.1:1", guessed: "10.0.0.5", machine: "10.0.0.6",
			want: "10.0.0.6:1 203.0.113.1:1",
		},
	} {
		endpoints, addrs := parseAll(c.endpoints, netip.MustParseAddrPort), parseAll(c.machine, netip.MustParseAddr)
		machine := Interfaces{All: addrs, Lasting: addrs}
		record := Addresses{Local: []netip.Addr{endpoints[0].Addr()}, Guessed: parseAll(c.guessed, netip.MustParseAddr)}
		want := endpoints
		if c.want != "" {
			want = parseAll(c.want, netip.MustParseAddrPort)
		}
		got := record.Follow(endpoints, machine)
		if lost := record.Lost(got, machine); !slices.Equal(got, want) || !slices.Equal(lost, parseAll(c.lost, netip.MustParseAddr)) {
			t.Errorf("%s: endpoints %v, lost %v; want %v, lost [%s]", c.name, got, lost, want, c.lost)
		}
		if record.Forget(got); c.want != "" && !slices.Equal(record.Guessed, []netip.Addr{got[0].Addr()}) {
			t.Errorf("%s: guessed %v afterwards, want only the new address", c.name, record.Guessed)
		}
	}
}

func TestDamagedAddresses(t *testing.T) {
	d := &Dir{Path: t.TempDir()}
	if a, err := d.ReadAddresses(); err != nil || a.Local != nil {
		t.Errorf("without a file: %+v, %v", a, err)
	}
	if err := os.WriteFile(filepath.Join(d.Path, FileAddresses), []byte(`{"guessed": ["192.0.2.1", "x"]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if a, err := d.ReadAddresses(); err == nil || a.Guessed != nil {
		t.Errorf("with a damaged file: %+v, %v", a, err)
	}
}
