package admin_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

func networkWithRules(t *testing.T, text string) *admin.Network {
	t.Helper()
	c, err := admin.ParseRules([]byte(text))
	if err != nil {
		t.Fatalf("ParseRules(%q): %v", text, err)
	}
	return &admin.Network{ID: 0x8056c2e21c000001, NetworkSettings: c.NetworkSettings}
}

func TestRuleFilesAsEditorsSaveThem(t *testing.T) {
	for _, text := range []string{
		"\ufeff# all\r\naccept;\r\n", "# all\raccept;\r", "# all\u2028accept\u00a0;", "# f\xfcr alle\naccept;", "\xff\xfea\x00c\x00c\x00e\x00p\x00t\x00",
		"\ufeff[{\"type\": \"ACTION_ACCEPT\"}]", `{"config": {"rules": [{"type": "ACTION_ACCEPT"}]}}`,
		`{"config": {"private": true}, "rules": [{"type": "ACTION_ACCEPT"}]}`,
	} {
		if n := networkWithRules(t, text); len(n.Rules) != 1 || n.Rules[0].Type != vl2.ActionAccept {
			t.Errorf("ParseRules(%q) = %v, want one accept", text, n.Rules)
		}
	}
}

var unreadableRules = map[string]string{
	"":                                       "there are no rules",
	"# accept;":                              "there are no rules",
	"accept not;":                            "column 8: not needs a match after it",
	"accept dport 22 or;":                    "or needs a match after it",
	"cap a id 7 accept dport 22;\naccept;":   "line 1, column 1: cap has no end",
	"tag a id 1 default 1 default 2; drop;":  "has default twice",
	"\n[,]":                                  "line 2",
	`{"network": {"rules": []}}`:             `no list "rules"`,
	`[null, {"type": "ACTION_ACCEPT"}]`:      "rule 1",
	`[{"type": "MATCH_ETHERTYPE"}]`:          "etherType is missing",
	`[{"type": "MATCH_ICMP", "code": 8}]`:    `unknown field "code"`,
	`[{"type": "MATCH_RANDOM", "Not": 1}]`:   "write not",
	`[{"type": "MATCH_RANDOM", "not": "y"}]`: "not true or false",

	`{"rules": [], "tags": [{"id": 1, "default": "lab"}]}`:                      "entry 1 of tags: default",
	`{"rules": [], "capabilities": [{"id": 1, "rules": [{"type": "ACCEPT"}]}]}`: "entry 1 of capabilities: rule 1",
	`[{"type": "MATCH_ETHERTYPE", "etherType": "0x800"}]`:                       "not a decimal number",
	`[{"type": "MATCH_IP_DEST_PORT_RANGE", "start": 65558}]`:                    "from 0 to 65535",
	`[{"type": "MATCH_IP_DEST_PORT_RANGE", "start": 22.5}]`:                     "from 0 to 65535",
	`[{"type": "MATCH_IPV4_SOURCE", "ip": "10.0.0.1/32,10.0.0.2/32"}]`:          "not one IPv4 range",
	`[{"type": "MATCH_IPV4_DEST", "ip": "10.0.0.1"}, {"type": "ACTION_DROP"}]`:  "write 10.0.0.1/32",
}

func TestUnreadableRules(t *testing.T) {
	for text, want := range unreadableRules {
		if _, err := admin.ParseRules([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseRules(%q): %v, want %s", text, err, want)
		}
	}
}

// FuzzParseRules checks that the JSON which rootd shows for rules is read as the same rules.
func FuzzParseRules(f *testing.F) {
	for text := range unreadableRules {
		f.Add([]byte(text))
	}
	f.Add([]byte("tee -1 1122334455 icmp 8 -1 or iptos 3 1-2 and chr tcp_syn; accept ipsrc fd00::/8 and teq 0 0;"))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := admin.ParseRules(b)
		if err != nil || len(c.Rules) == 0 {
			return
		}
		again := networkWithRules(t, admin.RuleFile{Rules: c.Rules}.String())
		if string(vl2.AppendRules(nil, again.Rules)) != string(vl2.AppendRules(nil, c.Rules)) {
			t.Errorf("%v became %v", c.Rules, again.Rules)
		}
	})
}

func TestParseTag(t *testing.T) {
	n := networkWithRules(t, "tag Team id 5 enum 1 Shop enum 2 Lab enum 3 Admins; tag may id 6 flag 0 print flag 1 scan; accept;")
	for text, want := range map[string]uint32{"Team=Shop": 1, "5=LAB": 2, "team=010": 10, "team=0x10": 16, "may=print,Scan": 3, "may=1,4": 5} {
		if got, err := n.ParseTag(text); err != nil || got.Value != want {
			t.Errorf("ParseTag(%q) = %d, %v, want %d", text, got.Value, err, want)
		}
	}
	for _, text := range []string{"team=shop,lab", "team=1,2", "team=", "=1", "may=print,"} {
		if got, err := n.ParseTag(text); err == nil {
			t.Errorf("ParseTag(%q) = %d, want an error", text, got.Value)
		}
	}
}

func TestExplainFiltersAsClients(t *testing.T) {
	const role, tagless = "tag role id 1 enum 1 person enum 2 guest default person; ", "tag role id 1; "
	for _, c := range []struct {
		rules, frame, version string
		passes                bool
	}{
		{"accept ztdest 77aa00bb11;", "arp", "", false},
		{"accept ztdest 77aa00bb11;", "icmp", "", true},
		{"drop chr broadcast; accept;", "arp", "", false},
		{role + "break treq role guest; accept;", "arp", "", false},
		{role + "drop treq role guest; accept;", "arp", "1.14.0", true},
		{role + "drop treq role guest; accept;", "arp", "1.12.2", false},
		{tagless + "break treq role 2; accept;", "icmp", "", false},
		{tagless + "drop treq role 2; accept;", "icmp", "", true},
		{tagless + "accept treq role 2;", "icmp", "", false},
		{"drop not dport 22; accept;", "arp", "1.16.0", true},
		{"drop not dport 22; accept;", "arp", "1.10.6", false},
		{"redirect 1122334455; accept;", "icmp", "", false},
		{"redirect 77aa00bb11; accept;", "icmp", "", true},
		{"accept chr macauth;", "icmp", "", false},
		{"accept chr ipauth;", "icmp", "", true},
	} {
		ips := []netip.Prefix{netip.MustParsePrefix("10.0.0.1/24")}
		from, to := &admin.Device{Address: 0x8a1b2c3d4e, Version: c.version, IPs: ips}, &admin.Device{Address: 0x77aa00bb11, IPs: ips}
		got, err := networkWithRules(t, c.rules).ExplainRules(from, to, []string{c.frame})
		if err != nil || got[0].Passes != c.passes {
			t.Errorf("%s from version %q with %q: %v, %v, want passes = %v", c.frame, c.version, c.rules, got, err, c.passes)
		}
	}
}
