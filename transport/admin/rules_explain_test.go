package admin_test

import (
	"encoding/json"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

// TestExplainAgreesWithClients replays what real clients did with random rules. make long NAME=rules records the file, and describes its fields.
func TestExplainAgreesWithClients(t *testing.T) {
	b, err := os.ReadFile("testdata/verdicts.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		var c struct {
			Rules, First, Later  string
			FromTags             []string `json:"from_tags"`
			ToTags               []string `json:"to_tags"`
			Capabilities, Frames []string
			IPv6                 bool
			NoMulticast          bool `json:"no_multicast"`
		}
		if err := json.Unmarshal([]byte(line), &c); err != nil {
			t.Fatal(err)
		}
		from, to, id := &admin.Device{Address: 0x8a1b2c3d4e}, &admin.Device{Address: 0x77aa00bb11}, networkWithRules(t, "accept;").ID
		n := networkWithRules(t, strings.NewReplacer("FROMMAC", id.MAC(from.Address).String(), "TOMAC", id.MAC(to.Address).String(),
			"FROM", from.Address.String(), "TO", to.Address.String()).Replace(c.Rules))
		if n.Revision = 1; !c.NoMulticast {
			n.MulticastLimit = 32
		}
		subnet := map[bool]string{false: "10.9.0.", true: "fd00::"}[c.IPv6]
		from.IPs, to.IPs = []netip.Prefix{netip.MustParsePrefix(subnet + "1/24")}, []netip.Prefix{netip.MustParsePrefix(subnet + "2/24")}
		from.Tags, to.Tags = readAll(t, c.FromTags, n.ParseTag), readAll(t, c.ToTags, n.ParseTag)
		from.Capabilities = readAll(t, c.Capabilities, n.ParseCapability)
		verdicts, err := n.ExplainRules(from, to, c.Frames)
		if err != nil {
			t.Fatal(err)
		}
		for i, v := range verdicts {
			if first := v.Passes != v.FirstDiffers; first != (c.First[i] == '1') || v.Passes != (c.Later[i] == '1') {
				t.Errorf("ExplainRules = %+v, but clients did this with frame %d: %s", v, i+1, line)
			}
		}
	}
}

func readAll[T any](t *testing.T, texts []string, read func(string) (T, error)) []T {
	t.Helper()
	all, err := admin.ReadAll(texts, read)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestExplainNamesWhatItDependsOn(t *testing.T) {
	for rules, want := range map[string]string{
		"accept random 0.5;": "receiver: accept in line 1; it is dropped if a random or integer match turns out differently " +
			"(sender: no rule accepts it)",
		"accept random 1;": "receiver: accept in line 1",
		"tag role id 1 default 0;\nbreak treq role 2;\naccept;": "receiver: accept in line 3; " +
			"it is dropped until the receiver has sent a frame to the sender (sender: no rule accepts it before the break in line 2)",
	} {
		got, err := networkWithRules(t, rules).ExplainRules(&admin.Device{Address: 1}, &admin.Device{Address: 2}, []string{"icmp"})
		if err != nil || !got[0].Passes || got[0].Why != want {
			t.Errorf("ExplainRules for %q = %+v, %v; want it to pass with %q", rules, got, err, want)
		}
	}
}
