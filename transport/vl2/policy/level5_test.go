package policy

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// tryCompile gives the network the tags of the policy.
func tryCompile(text string, n *Network) (*Compiled, error) {
	p, err := Parse(text)
	if err != nil {
		return nil, err
	}
	if n.Tags, err = p.Tags(n.Tags); err != nil {
		return nil, err
	}
	return p.Compile(n)
}

func compile(t testing.TB, text string, n *Network) *Compiled {
	t.Helper()
	c, err := tryCompile(text, n)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return c
}

func office() *Network {
	n := &Network{Services: []Service{{"dns", []netip.Addr{netip.MustParseAddr("10.1.0.53")}}}}
	n.AddRoute(netip.MustParsePrefix("10.1.0.0/16"), netip.Addr{})
	n.AddRoute(netip.MustParsePrefix("192.168.7.0/24"), netip.MustParseAddr("10.1.0.1"))
	return n
}

func TestLevel5Parse(t *testing.T) {
	for text, want := range map[string]string{
		"staff reaches printer":                               "1 [staff] [printer] []",
		"# a comment\r\n\r\n  Staff  REACH\tnas. # and one\r": "3 [Staff] [nas] []",
		"a, b, and c can reach d or e on TCP/80,443 and icmp": "1 [a b c] [d e] [tcp/80 tcp/443 icmp]",
		"a reaches pc #2 on udp/5000-5100, tcp":               "1 [a] [pc #2] [udp/5000-5100 tcp]",
		"a reaches b on tcp/22; c does":                       "1 [a] [b] [tcp/22]; 1 [c] [b] [tcp/22]",
		"tag reader reaches door":                             "1 [tag reader] [door] []",
	} {
		p, err := Parse(text)
		if err != nil {
			t.Errorf("%q: %v", text, err)
			continue
		}
		var got []string
		for _, s := range p.Sentences {
			got = append(got, fmt.Sprint(s.Line, s.From, s.To, s.Ports))
		}
		if strings.Join(got, "; ") != want || !Resembles(text) {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

func lines(count int, format string) string {
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, format+"\n", i+1)
	}
	return b.String()
}

func TestLevel5Mistakes(t *testing.T) {
	const dear = "a, b, c reach d, e, f on tcp/1, 2, 3, 4\n"
	for _, tc := range []struct{ text, want string }{
		{"", "no sentence"},
		{"tag role is staff", "no sentence"},
		{"a reaches b\naccept;", `line 2, column 1: "accept;" is not understood`},
		{"guests do not reach nas", "make \"does not reach\" a test"},
		{"a reaches b on 80", `"80" is not understood`},
		{"a reaches b on tcp/0", `"tcp/0" is not understood`},
		{"a reaches b on tcp/90-80", "is not understood"},
		{"a reaches b on tcp/65536", "is not understood"},
		{"a reaches b on icmp, 8", "is not understood"},
		{"a reaches b on", `ports are missing after "on"`},
		{"a reaches b tcp/80", `ports stand after "on"`},
		{"a reaches 192.168.7.0/33", "is not a range"},
		{"a,, b reach c", "a name is missing"},
		{"role=staff reaches b", `declare it with "tag role is staff"`},
		{"tag role is staff\nrole=staf reaches b", `line 2, column 1: tag role has no value "staf"`},
		{"tag role is lab\ntag site is lab\nlab reaches b", "lab is ambiguous"},
		{"tag role is a or a\na reaches b", "twice"},
		{"tag role is a\ntag Role is b\na reaches b", "declared twice"},
		{"tag role is night shift\na reaches b", "write one word"},
		{"tag role is internet\na reaches b", "has a meaning of its own"},
		{"tag group is a\na reaches b", "group of the sign-in"},
		{"tag may has " + strings.ReplaceAll(lines(32, "v%d,"), "\n", " ") + "last\na reaches b", "more than 32 values"},
		{lines(48, "group=g%d reaches everybody"), "line 48, column 1: with this line, a device would need more than 48 tags"},
		{
			lines(40, "a reaches b on tcp/%d") + dear + lines(50, "a reaches c on tcp/%d"),
			"line 41, column 1: the policy needs 1064 rules, and clients take 1024. This line costs most, 144",
		},
		{strings.Repeat("a, ", 300) + "b reach c", "more than 200 words"},
		{strings.Repeat("#", MaxText+1), "at most 65536"},
	} {
		if _, err := tryCompile(tc.text, office()); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%.60q: %v, want %q", tc.text, err, tc.want)
		}
	}
}

// TestLevel5RulesNeverChange has the digest of what the release of feature level 5 compiles, with all its misreadings.
func TestLevel5RulesNeverChange(t *testing.T) {
	n := office()
	n.AddRoute(netip.MustParsePrefix("0.0.0.0/0"), netip.MustParseAddr("10.9.0.11"))
	n.AddRoute(netip.MustParsePrefix("fd00:9::/64"), netip.Addr{})
	const text = "tag role is staff or guest\ntag may has print\n" +
		"staff, print and group=ops reach nas, 1000000000 and dns on tcp 22, udp/53, icmp\n" +
		"everybody reaches internet and 192.168.7.9\n192.168.7.0/24 and interns never reach guests on tcp/80, 443\n"
	compile(t, text, n)
	acl, err := Load(text, 0, n)
	if err != nil {
		t.Fatal(err)
	}
	d := &Device{Name: "nas", Groups: []string{"ops"}}
	all, _ := acl.RulesOf(d)
	const want = "393157a0223ec2aa2256f1b024e78930aae1adddc3ba26d70770fd5d2586a9bb"
	if got := fmt.Sprintf("%x", sha256.Sum256(fmt.Append(vl2.AppendRules(nil, all), acl.TagsOf(d)))); got != want {
		t.Errorf("the rules and tags have the digest %s: members of level 5 would send others", got)
	}
}

func TestCompareLevel5(t *testing.T) {
	for text, want := range map[string]Relation{
		"tag role is staff\nstaff and Ann's phone reach dns, 192.168.7.9 and internet on tcp/80, 443, udp/1-65535, icmp; b does": Same,
		"a reaches b on tcp 22":        Narrower,
		"a reaches b on ssh":           Different,
		"a reaches everybody except b": Different,
		"a reaches their own devices":  Different,
		"ann@example.com reaches b":    Different,
		`a reaches "b"`:                Different,
		"future device b\na reaches b": Different,
	} {
		if got, err := resolve(t, text, office()).CompareLevel5(text); got != want || (err == nil) != (want == Same) {
			t.Errorf("%q: %d, %v, want %d", text, got, err, want)
		}
	}
}

func TestTagsKeepTheirNumbers(t *testing.T) {
	old := []rules.Tag{
		{ID: 1, Name: "Role", Values: []rules.Value{{Name: "Staff", Value: 1}, {Name: "guest", Value: 2}}},
		{ID: 2, Name: "may", Values: []rules.Value{{Name: "print", Value: 1, Flag: true}, {Name: "fax", Value: 1<<32 - 4, Flag: true}}},
	}
	c := compile(t, "tag may has scan, print\ntag role is admin or staff\nstaff reaches nas", &Network{Tags: old})
	want := []rules.Tag{
		{ID: 1, Name: "role", Values: []rules.Value{{Name: "admin", Value: numberOf("admin")}, {Name: "staff", Value: 1}}},
		{ID: 2, Name: "may", Values: []rules.Value{{Name: "scan", Value: 2, Flag: true}, {Name: "print", Value: 1, Flag: true}}},
	}
	if !reflect.DeepEqual(c.Network.Tags, want) {
		t.Errorf("tags %v, want %v", c.Network.Tags, want)
	}
	for text, want := range map[string]string{
		"guests reach nas":                    `add the line "tag Role is Staff or guest"`,
		"tag role is staff\nguests reach nas": "the policy does not declare",
		"tag may is print\nprint reaches nas": "cannot change",
	} {
		if _, err := tryCompile(text, &Network{Tags: old}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// TestInternetHasHoles: an exit node leads neither to the network's own public addresses nor to a public range behind another gateway.
func TestInternetHasHoles(t *testing.T) {
	n := new(Network)
	n.AddRoute(netip.MustParsePrefix("25.1.0.0/16"), netip.Addr{})
	for _, target := range []string{"0.0.0.0/0", "::/0", "198.51.100.0/24"} {
		n.AddRoute(netip.MustParsePrefix(target), netip.MustParseAddr("25.1.0.1"))
	}
	w, _ := n.Word("the Internet")
	for ip, want := range map[string]bool{
		"203.0.113.1": true, "2001:db8::1": true, "25.1.0.7": false, "198.51.100.1": false, "169.254.0.1": false, "fd00::1": false,
	} {
		if got := n.Has(&w, netip.MustParseAddr(ip)); got != want {
			t.Errorf("the internet has %s: %t", ip, got)
		}
	}
	if ip, ok := n.Example(&w); !ok || !ip.Is4() {
		t.Errorf("example: %v", ip)
	}
}

func FuzzCompile(f *testing.F) {
	f.Add("tag role is staff or guest\nstaff, group=a reach dns, 192.168.7.0/25, internet on tcp/1-9, udp, icmp; 1000000000 does # x")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := tryCompile(text, office())
		if err != nil {
			return
		}
		decoded, err := vl2.DecodeRules(vl2.AppendRules(nil, c.Rules))
		if err != nil || len(decoded) > vl2.MaxRules || len(c.origins) != len(decoded) || len(c.TagsOf(&Device{Name: text})) > MaxTags {
			t.Errorf("%q gives %d rules: %v", text, len(decoded), err)
		}
	})
}
