package netadmin

import (
	"encoding/json"
	"net/http"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// withoutLength has addresses without a prefix length, which ZeroTier's controller stores with /0. In IPv6, clients match nothing then.
const withoutLength = `{"sent": [{"type": "MATCH_IPV6_SOURCE", "ip": "fd00::1"}, {"type": "ACTION_ACCEPT"}], ` +
	`"reference": [{"type": "MATCH_IPV6_SOURCE", "ip": "fd00::1/0"}, {"type": "ACTION_ACCEPT"}]}
{"sent": [{"type": "MATCH_IPV4_SOURCE", "ip": "10.9.0.1"}, {"type": "ACTION_ACCEPT"}], ` +
	`"reference": [{"type": "MATCH_IPV4_SOURCE", "ip": "10.9.0.1/0"}, {"type": "ACTION_ACCEPT"}]}`

// TestDamagedRulesNeverPassMore sends rules with a mistake. They are refused, or let no frame pass that is dropped under the rules that
// ZeroTier's controller stored for them. make long NAME=rules records the file.
func TestDamagedRulesNeverPassMore(t *testing.T) {
	b, err := os.ReadFile("testdata/damaged.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	_, s := newFrontEndAPI(t)
	for line := range strings.Lines(string(b) + withoutLength) {
		var c struct {
			Sent      json.RawMessage
			Reference []vl2.Rule
		}
		if err := json.Unmarshal([]byte(line), &c); err != nil {
			t.Fatal(err)
		}
		request(t, s, http.MethodPost, frontEndNetwork, `{"rules": []}`)
		status, why := request(t, s, http.MethodPost, frontEndNetwork, `{"rules": `+string(c.Sent)+"}")
		if status != http.StatusOK && (status != http.StatusBadRequest || !strings.Contains(why, "rule ")) {
			t.Errorf("POST %s: %d %s, want the number of the rule", c.Sent, status, why)
		}
		var stored struct{ Rules []vl2.Rule }
		if _, record := request(t, s, http.MethodGet, frontEndNetwork, ""); json.Unmarshal([]byte(record), &stored) != nil {
			t.Fatalf("GET after %s: %s", c.Sent, record)
		}
		if len(stored.Rules) == 0 || reflect.DeepEqual(stored.Rules, c.Reference) {
			continue
		}
		ours, theirs := passingFrames(t, stored.Rules), passingFrames(t, c.Reference)
		for frame := range ours {
			if !theirs[frame] {
				t.Errorf("%s passes only here: %s", frame, line)
			}
		}
	}
}

// passingFrames tries common frames inside and outside of the ranges that the rules name.
func passingFrames(t *testing.T, rules []vl2.Rule) map[string]bool {
	t.Helper()
	n, passing := &admin.Network{Rules: rules}, map[string]bool{}
	for i, subnet := range []string{"10.9.0.", "10.8.0.", "192.0.2.", "fd00::", "fd01::", "2001:db8::"} {
		device := func(host string, tag int) *admin.Device {
			d := &admin.Device{IPs: []netip.Prefix{netip.MustParsePrefix(subnet + host + "/24")}}
			d.Tags = []admin.DeviceTag{{ID: 1, Value: uint32(tag % 3)}, {ID: 2, Value: uint32(tag / 3)}}
			return d
		}
		from, to := device("1", i), device("2", i+i/2)
		from.Address, to.Address = 0x8a1b2c3d4e, 0x77aa00bb11
		verdicts, err := n.ExplainRules(from, to, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range verdicts {
			if v.Passes {
				passing[v.Frame+" in "+subnet] = true
			}
		}
	}
	return passing
}

// TestRuleTypesThatTheReferenceSkips: a front end cannot add them, but can send back those that an operator has set.
func TestRuleTypesThatTheReferenceSkips(t *testing.T) {
	l, s := newFrontEndAPI(t)
	const priority = `{"rules": [{"type": "ACTION_PRIORITY"}]}`
	for _, body := range []string{priority, `{"capabilities": [{"id": 1, "rules": [{"type": "INTEGER_RANGE", "not": true}]}]}`} {
		if status, why := request(t, s, http.MethodPost, frontEndNetwork, body); status != http.StatusBadRequest {
			t.Errorf("POST %s: %d %s, want a refusal", body, status, why)
		}
	}
	request(t, s, http.MethodPost, frontEndNetwork, "{}")
	c := newService(t, l)
	change := &admin.Change{ID: vl2.MakeNetworkID(c.self.Address, 1), Set: []string{"rules"}}
	change.Rules = []vl2.Rule{{Type: vl2.ActionPriority}}
	if _, err := c.ChangeNetwork(t.Context(), change); err != nil {
		t.Fatal(err)
	}
	if status, why := request(t, s, http.MethodPost, frontEndNetwork, priority); status != http.StatusOK {
		t.Errorf("POST of the stored rules: %d %s", status, why)
	}
}
