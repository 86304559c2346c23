package policy

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// tryResolve gives the network the tags of the policy.
func tryResolve(text string, n *Network) (*ACL, error) {
	d, err := Read(text)
	if err != nil {
		return nil, err
	}
	n.Tags, err = d.Tags(n.Tags)
	if err != nil {
		return nil, err
	}
	return d.Resolve(n)
}

func resolve(t testing.TB, text string, n *Network) *ACL {
	t.Helper()
	acl, err := tryResolve(text, n)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return acl
}

// save makes all checks of a policy that is saved.
func save(text string, n *Network, devices []*Device) (*ACL, error) {
	inventory := NewInventory(n, slices.Values(devices))
	inventory.FormerTags = n.Tags
	acl, err := tryResolve(text, n)
	if err != nil {
		return nil, err
	}
	if err := acl.Check(inventory); err != nil {
		return nil, err
	}
	return acl, acl.CheckSize(slices.Values(devices))
}

var officeDevices = []*Device{
	{Address: 0x10_0000_0001, Name: "laptop", Owner: "ann@example.com"},
	{Address: 0x10_0000_0002, Name: "nas"},
	{Address: 0x10_0000_0003, Name: "R and D #2", Owner: "id:Xy (bob)"},
	{Address: 0x10_0000_0004, Name: "pi", Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.1")}},
	{Address: 0x10_0000_0005, Name: "Ann's phone", Owner: "ann@example.com"},
}

func TestPortsAsPeopleWriteThem(t *testing.T) {
	for text, want := range map[string]string{
		"tcp 22": "tcp/22", "22/tcp": "tcp/22", "22 TCP": "tcp/22", "ssh": "tcp/22", "tcp:22": "tcp/22", "tcp port 22": "tcp/22",
		"TCP 80, 443": "tcp/80, tcp/443", "tcp/80 udp/53 icmp": "tcp/80, udp/53, icmp", "udp 5000 to 5100 and ping": "udp/5000-5100, icmp",
		"tcp, udp": "tcp, udp", "tcp and icmp": "tcp, icmp", "all tcp, udp/53": "tcp, udp/53", "dns": "tcp/53, udp/53",
		"tcp except ssh": "tcp/1-21, tcp/23-65535", "tcp/80-90, but not tcp/81-90": "tcp/80", "tcp/1-10, 11-20, 5": "tcp/1-20",
		// These have two readings, or none.
		"tcp, 22": "has no protocol", "22": "has no protocol", "ssh, 80": "has no protocol", "80, 443/tcp": "has no protocol",
		"tcp and udp 53": "can mean that port or all ports", "53/tcp, udp": "can mean that port or all ports",
		"tcp/80 80": "is not a port", "tcp/8,080": "is not a port", "tcp/ 22": "is not a port", "tcp udp 53": "is not a port",
		"tcp/0": "is not a port", "tcp/65536": "the highest is", "tcp/90-80": "is not a range", "icmp 8": "is not a port",
		"shh": "did you mean", "tcp/22 except udp/53": "the list before it lacks", "ssh except tcp/22": "leaves no port",
	} {
		ports, err := ReadPorts(text)
		if err == nil && ports.String() != want || err != nil && (!strings.Contains(want, " ") || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %s, %v, want %q", text, ports, err, want)
		}
	}
}

func TestSlipsAreRefused(t *testing.T) {
	const tags = "tag role is staff or guest\n"
	for _, tc := range []struct{ text, want string }{
		{"", "no sentence"},
		{"accept;", `line 2, column 1: "accept;" is not understood`},
		{"guests and staff may not reach nas", "line 2, column 22: a policy says only who reaches whom"},
		{"guests and staff never reach nas", "a policy says only who reaches whom"},
		{"staff reach nas; guests don’t", "a policy says only who reaches whom"},
		{"guests and staff seldom reach nas", `column 12: nothing is called "staff seldom": staff is known, but "seldom" after it`},
		{"guests and group=ops seldom reach nas", "a comma is missing, or the name needs quotes"},
		{"no guests reach nas", `column 1: "no" is not understood here`},
		{"staff reaches everybody, not nas", `"not" is not understood here`},
		{"staff reaches everybody but nas", `write "except" or "but not"`},
		{"staff reaches nas, port 22", `column 20: nothing is called "port 22": ports stand after "on"`},
		{"staff reaches nas ssh", `ports stand after "on"`},
		{"staff reaches nas tcp/22", `ports stand after "on"`},
		{"staff reaches nas on", `something is missing after "on"`},
		{"staff reaches nas on tcp/22 except guests", `"guests" is not a port`},
		{"staff,, guests reach nas", `column 7: something is missing before ","`},
		{"staff reaches nass", `did you mean nas? If it is a device that comes later, add the line: future device nass`},
		{"staff reaches everybody except lapto", "did you mean laptop?"},
		{"staff reaches everybody except 1000000009", "the network has no device 1000000009"},
		{"staff reaches everybody except 10.1.0.7", "an IP address never means a device"},
		{"staff reaches everybody except nas and 192.168.7.9", "is not part of the list before it"},
		{"everybody except group=contractors reaches nas", "cannot be an exception"},
		{"group temps is an@example.com\neverybody except temps reaches nas", "to whom no device belongs: did you mean ann@example.com?"},
		{"group crew is ann@example.com, laptop\ncrew reaches nas", `"laptop" is not a person`},
		{"group crew is ann@example.com\ngroup=crew reaches nas", "is ambiguous"},
		{"bob@example.com reaches nas", `add the line "future person bob@example.com"`},
		{"staff reaches 10.1.0.7", "lies in the network itself"},
		{"staff reaches 192.168.7.9/24", "write 192.168.7.9 or 192.168.7.0/24"},
		{"staff reaches 192.168.7.0/33", "is not a range"},
		{"range lab is 192.168.7.0/24 except 192.168.8.1\nstaff reach lab", "is not part of the list before it"},
		{"range staff is 192.168.7.0/24\nstaff reach nas", "means the devices with role=staff already"},
		{"range nas is 192.168.7.0/24\nstaff reach nas", "nas is ambiguous"},
		{"ports ssh is tcp/2222\nstaff reach nas", "is a name for ports already"},
		{"tag kind is nas\nstaff reach nas", `nas is ambiguous: it means the devices with kind=nas, and a device: write "nas" in quotes`},
		{"tag kind is dns\nstaff reach dns", "write service=dns for the service, or else kind=dns"},
		{"tag site is staff\nstaff reach nas", "staff is ambiguous"},
		{"tag kind is internet\nstaff reach nas", "has a meaning of its own"},
		{"role=staf reaches nas", "did you mean role=staff?"},
		{"site=lab reaches nas", `declare it with "tag site is lab"`},
		{"staff reach service=web", "no service web"},
		{`staff reach "dns"`, "a name in quotes means a device"},
		{`staff reach "nas`, "the closing quote is missing"},
		{"their own devices reach nas", `can only stand in the list after "reaches"`},
		{"staff reach nas through pi", "is not behind a gateway"},
		{"staff reach 192.168.7.0/24 through nas", "no route leads to 192.168.7.0/24 through nas"},
		{lines(48, "group=g%d reaches everybody"), "line 49, column 1: with this line, a device would need more than 48 tags"},
		{lines(1001, "staff reach nas on tcp/%d"), "more than 1000 sentences"},
		{strings.Repeat("#", MaxText), "at most 65536"},
	} {
		if _, err := save(tags+tc.text, office(), officeDevices); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%.60q: %v, want %q", tc.text, err, tc.want)
		}
	}
}

func TestWhatSentencesAllow(t *testing.T) {
	end := func(name string) Endpoint {
		host, gateway, _ := strings.Cut(name, " through ")
		ip, err := netip.ParseAddr(host)
		if err != nil {
			gateway = name
		}
		at := Endpoint{Host: ip}
		if i := slices.IndexFunc(officeDevices, func(d *Device) bool { return d.Name == gateway }); i >= 0 {
			at.Device = officeDevices[i]
		}
		return at
	}
	const all = "tcp, udp, icmp, other protocols"
	for _, tc := range []struct{ text, from, to, want string }{
		{"# a comment\r\n\r\n  Laptop  can REACH\tnas. # and one\r", "laptop", "nas", all},
		{`“R and D #2” reaches nas on ssh; Ann's phone does`, "Ann's phone", "nas", "tcp/22"},
		{"owner=id:Xy reaches nas on ssh", "R and D #2", "nas", "tcp/22"},
		{"laptop reaches everybody, but not nas", "laptop", "nas", ""},
		{"laptop reaches everybody except pi, nas", "laptop", "nas", ""},
		{"laptop reaches everybody except pi, nas", "laptop", "Ann's phone", all},
		{"everybody reaches their own devices on ping", "laptop", "Ann's phone", "icmp"},
		{"everybody reaches their own devices", "laptop", "R and D #2", ""},
		{"everybody reaches their own devices", "nas", "pi", ""},
		{"group crew is ANN@example.com, new@x\nports web is http, https\ncrew reaches nas on web", "laptop", "nas", "tcp/80, tcp/443"},
		{"future device printer\nlaptop reaches printer and nas on ipp", "laptop", "nas", "tcp/631"},
		{`group="Research and Development" and laptop reach nas`, "laptop", "nas", all},
		{"range lab is 192.168.7.0/24 except 192.168.7.1-192.168.7.9\nlaptop reaches lab", "laptop", "192.168.7.9", ""},
		{"range lab is 192.168.7.0/24 except 192.168.7.1-192.168.7.9\nlaptop reaches lab", "laptop", "192.168.7.10", all},
		{"laptop reaches internet through nas", "laptop", "203.0.113.1 through nas", all},
		{"laptop reaches internet through nas", "laptop", "203.0.113.1 through pi", ""},
		{"laptop reaches 0.0.0.0/0", "laptop", "192.168.7.9 through nas", ""},
		{"laptop reaches internet", "laptop", "198.18.0.1", ""},
		{"laptop reaches internet", "laptop", "240.0.0.1", ""},
		{"laptop reaches internet", "laptop", "255.255.255.255", ""},
	} {
		n := office()
		n.Routes = append(n.Routes, Route{Target: allIPv4, Through: []vl1.Address{officeDevices[1].Address, officeDevices[3].Address}})
		acl, err := save(tc.text, n, officeDevices)
		if err != nil || !Resembles(tc.text) {
			t.Errorf("%q: %v", tc.text, err)
			continue
		}
		if got := acl.Granted(acl.Party(end(tc.from)), acl.Party(end(tc.to))).String(); got != tc.want {
			t.Errorf("%q: %s reaches %s on %q, want %q", tc.text, tc.from, tc.to, got, tc.want)
		}
	}
}

// TestNumbersAreNeverReused changes the values of a tag, and removes the tag itself, until its bits run out.
func TestNumbersAreNeverReused(t *testing.T) {
	var current, retired []rules.Tag
	names := map[uint32]string{}
	for i := range 33 {
		for _, text := range []string{fmt.Sprintf("tag team has team%d", i), "tag other is thing"} {
			d, _ := ReadTags(text)
			known := Known(current, retired)
			tags, err := d.Tags(known)
			if err != nil {
				if i < 32 || !strings.Contains(err.Error(), "add another tag") {
					t.Fatal(err)
				}
				return
			}
			current, retired = tags, Retire(known, tags)
			v := tags[0].Values[0]
			if name, ok := names[v.Value]; ok && name != v.Name {
				t.Fatalf("%s gets the number of %s", v.Name, name)
			}
			names[v.Value] = v.Name
		}
	}
	t.Error("a tag has had 33 flags")
}

func FuzzResolve(f *testing.F) {
	f.Add("tag role is staff or guest\nrange r is 192.168.7.0/25 except 192.168.7.1\ngroup g is a@b\nports p is ssh, udp 1-9\n" +
		"staff, g except \"nas\" reach dns, r, internet on p, icmp; 1000000000 does # x\ng reaches their own devices")
	f.Fuzz(func(t *testing.T, text string) {
		acl, err := tryResolve(text, office())
		if err != nil {
			return
		}
		_ = acl.Check(NewInventory(acl.Network, slices.Values(officeDevices))) // any result will do
		for _, d := range officeDevices {
			all, _ := acl.RulesOf(d)
			decoded, err := vl2.DecodeRules(vl2.AppendRules(nil, all))
			if err != nil || len(decoded) > vl2.MaxRules || len(acl.TagsOf(d)) > MaxTags {
				t.Errorf("%q gives %d rules: %v", text, len(decoded), err)
			}
		}
	})
}
