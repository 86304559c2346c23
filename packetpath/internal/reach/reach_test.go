package reach

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

const definitions = `tag role id 1 enum 1 person enum 2 printer enum 3 guest default person;
tag rights id 2 flag 0 print flag 1 scan default 0;
cap admin id 7 accept dport 22;;
`

func networkWith(t interface{ Fatal(...any) }, rules string, tests ...string) *admin.Network {
	c, err := admin.ParseRules([]byte(definitions + rules))
	if err != nil {
		t.Fatal(err)
	}
	n := &admin.Network{ID: 0x8056c2e21c000001, NetworkSettings: c.NetworkSettings}
	n.Broadcast, n.MulticastLimit, n.Tests = true, 32, tests
	n.Services = []admin.NetworkService{{Name: "dns", Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.53")}}}
	return n
}

func newDevice(number byte, name string, tags ...admin.DeviceTag) *admin.Device {
	return &admin.Device{
		Address: vl1.Address(number), IPs: []netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 1, 0, number}), 24)},
		Name: name, Authorized: true, Tags: tags,
	}
}

func TestRun(t *testing.T) {
	retired := newDevice(4, "retired")
	retired.Authorized = false
	devices := []*admin.Device{
		newDevice(1, "Ann's  laptop", admin.DeviceTag{ID: 2, Value: 3}), newDevice(2, "printer", admin.DeviceTag{ID: 1, Value: 2}),
		newDevice(3, "phone"), retired, newDevice(5, "twin"), newDevice(6, "TWIN"),
	}
	const noGuests = "accept ethertype arp; drop tseq role guest; accept;"
	for _, tc := range []struct{ rules, test, want string }{
		{noGuests, "ann's laptop reaches printer on tcp/9100, icmp and UDP/161; guests do not.", ""},
		{noGuests, "0000000001 can reach dns on udp/53", ""},
		{noGuests, "role=guest doesn’t reach everybody on tcp/22; phone does", ""},
		{noGuests, "retired does not reach printer on tcp/80", ""},
		{noGuests, "retired reaches printer on tcp/80", "retired is not authorized"},
		{noGuests, "guests reach printer on tcp/80", "tcp/80 from a new device with role=guest to printer is dropped"},
		{noGuests, "rights=scan does not reach printer on tcp/80", "tcp/80 from Ann's  laptop to printer passes"},
		{"accept;", "guests do not reach guests on tcp/80", "passes"},
		{"accept;", "role=printer does not reach role=printer on tcp/80", "passes"},
		{"accept ethertype ipv4;", "phone reaches printer on tcp/80", "arp from phone to printer is dropped"},
		{"accept ethertype ipv4;", "phone does not reach printer on tcp/80", "passes"},
		{"accept ethertype arp; accept dport 80;", "phone reaches printer on tcp/80", "the answer to tcp/80 from phone to printer"},
		{"accept ethertype arp; accept dport 80; accept sport 80 and chr tcp_ack;", "phone reaches printer on tcp/80, udp/80", ""},
		{"accept ethertype arp; accept icmp 8 -1;", "phone reaches printer on icmp", "the answer to icmp"},
		{"accept ethertype arp; accept icmp 8 -1 or icmp 0 -1;", "phone reaches printer on icmp", ""},
		{"accept chr broadcast or ethertype ipv4;", "phone reaches printer on icmp", "the answer to arp"},
		{"accept ipsrc 10.1.0.6/32;", "everybody does not reach printer on tcp/80", "from TWIN to printer passes"},
		{noGuests, "phnoe does not reach printer on tcp/80", "no device, service or value of a tag is called phnoe"},
		{noGuests, "role=gust does not reach printer on tcp/80", `tag role has no value "gust"`},
		{noGuests, "twin reaches printer on tcp/80", "twin is ambiguous"},
		{noGuests, "phone does not reach 0000000003 on tcp/80", "the same device"},
		{noGuests, "phone reaches printer", "is not understood"},
		{noGuests, "phone reaches printer on 80", "has no protocol"},
		{"accept dport 22;", "phone does not reach printer on tcp 1-1000", "tcp/22 from phone to printer passes"},
		{noGuests, "guests do not", "is not understood"},
	} {
		failures := Run(networkWith(t, tc.rules, tc.test), slices.Values(devices), 0x8056c2e21c)
		if got := fmt.Sprint(Join(failures)); (len(failures) == 0) != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%q with %q: %s, want %q", tc.test, tc.rules, got, tc.want)
		}
	}
}

// TestSamplesStandForAllDevices compares a test of a group with rules explain for every pair in it.
func TestSamplesStandForAllDevices(t *testing.T) {
	matches := []string{
		"ztsrc 0000000003", "ztdest 0000000005", "ipsrc 10.1.0.4/31", "ipdest 10.1.0.7/32", "tseq role guest",
		"not tdiff role 0", "dport 22",
	}
	rapid.Check(t, func(t *rapid.T) {
		rules := "accept ethertype arp;"
		for range rapid.IntRange(0, 3).Draw(t, "rules") {
			action := rapid.SampledFrom([]string{"accept", "drop", "break"}).Draw(t, "action")
			rules += action + " " + strings.Join(rapid.SliceOfN(rapid.SampledFrom(matches), 1, 2).Draw(t, "matches"), " and ") + ";"
		}
		reaches, verb := rapid.Bool().Draw(t, "reaches"), "does not reach"
		if reaches {
			rules, verb = rules+"accept;", "reaches"
		}
		n := networkWith(t, rules, "everybody "+verb+" everybody on tcp/22")
		var devices []*admin.Device
		for i := range byte(8) {
			d := newDevice(i+1, "", admin.DeviceTag{ID: 1, Value: rapid.SampledFrom([]uint32{1, 3}).Draw(t, "role")})
			if rapid.IntRange(0, 15).Draw(t, "admin") == 15 {
				d.Capabilities = []uint32{7}
			}
			devices = append(devices, d)
		}
		holds := true
		n.RulesSource = ""
		for _, from := range devices {
			for _, to := range devices {
				verdicts, _ := n.ExplainRules(from, to, []string{"tcp/22"})
				answer, _ := n.ExplainAnswer(from, to, "tcp/22")
				holds = holds && (from == to || verdicts[0].Passes == reaches && !verdicts[0].FirstDiffers && (answer.Passes || !reaches))
			}
		}
		if failures := Run(n, slices.Values(devices), 99); (len(failures) == 0) != holds {
			t.Fatalf("rules %q: %v, but all pairs give %t", rules, failures, holds)
		}
	})
}

func FuzzRun(f *testing.F) {
	f.Add("phone reaches role=printer on tcp/9100, icmp; guests do not")
	f.Fuzz(func(t *testing.T, test string) {
		failures := Run(networkWith(t, "accept;", test), slices.Values([]*admin.Device{newDevice(1, "phone")}), 99)
		if claims, err := Parse(test); len(failures) == 0 && (err != nil || len(claims) == 0) {
			t.Errorf("%q passes without a claim: %v", test, err)
		}
	})
}
