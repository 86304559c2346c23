package admin

import (
	"os"
	"strings"
	"testing"
)

func withoutSource(t *testing.T, text string) *NetworkSettings {
	t.Helper()
	c, err := ParseRules([]byte(text))
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	c.RulesSource = ""
	return &c.NetworkSettings
}

func TestRulesTextIsInTheLanguage(t *testing.T) {
	for _, text := range []string{
		"drop\n  not ethertype ipv4\n  and not ethertype arp\n  or ethertype 4660\n;\n\naccept;\n",
		"tag role\n  id 1\n  enum 2 printer\n  flag 3,4 guest\n  default printer\n;\n\naccept treq role printer;\n\nbreak tdiff 7 1;\n",
		"cap admin\n  id 9\n  default\n  accept\n    ipprotocol icmp\n    or dport 22-23\n  ;\n  drop;\n;\n",
		"tee 128 aa00000001 random 0.25;\n", "watch 0 aa00000001 random 1;\n", "redirect aa00000001 not ztsrc bb00000002;\n",
		"accept ipsrc 10.1.0.0/16;\n", "accept ipdest fd00::/8;\n", "accept macdest aa:bb:cc:dd:ee:ff;\n", "accept vlan 7;\n",
		"accept icmp 8 -1;\n", "accept icmp 3 4;\n", "accept iptos 0xfc 8-16;\n", "drop chr tcp_syn,20,inbound;\n", "drop framesize 9;\n",
	} {
		if got := withoutSource(t, text).RulesText(); got != text {
			t.Errorf("RulesText() = %q, want %q", got, text)
		}
	}
	office, err := os.ReadFile("../vl2/rules/testdata/office.rules")
	if err != nil {
		t.Fatal(err)
	}
	if got := withoutSource(t, string(office)).RulesText(); strings.HasPrefix(got, "{") {
		t.Errorf("the rules of the office are shown as JSON:\n%s", got)
	}
}

// TestRulesTextLosesNothing: saving the text must not change rules that the language cannot express.
func TestRulesTextLosesNothing(t *testing.T) {
	const accept = `{"type": "ACTION_ACCEPT"}`
	for _, file := range []string{
		`[]`,
		`[{"type": "ACTION_PRIORITY"}]`,
		`[` + accept + `, {"type": "MATCH_VLAN_ID", "vlanId": 1}]`,
		`[{"type": "MATCH_VLAN_ID", "vlanId": 1, "or": true}, ` + accept + `]`,
		`[{"type": "ACTION_REDIRECT", "address": "aa00000001", "flags": 1}]`,
		`{"rules": [` + accept + `], "tags": [{"id": 1}]}`,
		`{"rules": [` + accept + `], "tags": [{"id": 1, "name": "Role"}]}`,
		`{"rules": [` + accept + `], "capabilities": [{"id": 1, "name": "a id 2 ; drop ; cap b", "rules": []}]}`,
	} {
		n := withoutSource(t, file)
		text := n.RulesText()
		if !strings.HasPrefix(text, "{") {
			t.Errorf("%s is shown as\n%s", file, text)
		}
	}
}
