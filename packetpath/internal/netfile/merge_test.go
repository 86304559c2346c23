package netfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

const (
	homeID   = 1<<24 | 1
	homeHead = "name = 'home'\nroutes = ['10.1.0.0/24']\n"
	laptop   = "[devices.8a1b2c3d4e]\n"
)

// applied merges a file into a network, and returns the result with its differences.
func applied(text string, n *admin.Network, devices []*admin.Device, prune bool) (*Merged, string, error) {
	file, err := Parse([]byte(text), 1)
	if err != nil {
		return nil, "", err
	}
	m, err := file.Merge(n, slices.Values(devices), prune)
	if err != nil {
		return nil, "", err
	}
	c := Compare(n, m.Network)
	for _, d := range devices {
		if slices.Contains(m.Forget, d.Address) {
			c.Device(d, nil)
		}
	}
	for _, d := range m.Devices {
		var before *admin.Device
		if i := slices.IndexFunc(devices, func(old *admin.Device) bool { return old.Address == d.Address }); i >= 0 {
			before = devices[i]
		}
		c.Device(before, &d.Device)
	}
	var all []string
	for _, d := range c.Differences {
		text := fmt.Sprint(d.Action, " ", d.Kind)
		for _, s := range d.Settings {
			text += fmt.Sprintf(" %s=%v", s.Key, s.To)
		}
		all = append(all, text)
	}
	return m, strings.Join(all, "; "), nil
}

// networkOf returns the network that a file creates, and its devices.
func networkOf(t *testing.T, text string) (*admin.Network, []*admin.Device) {
	t.Helper()
	empty := defaults()
	empty.ID = homeID
	m, _, err := applied(text, empty, nil, false)
	if err != nil {
		t.Fatal(err)
	}
	var devices []*admin.Device
	for _, d := range m.Devices {
		devices = append(devices, &d.Device)
	}
	return m.Network, devices
}

func TestMergeAndPrune(t *testing.T) {
	const (
		records    = "records = ['nas A 10.1.0.7', 'tv A 10.1.0.8']\n"
		web        = "[services.web]\nforwards = '10.0.0.5:443'\n"
		authorized = laptop + "authorized = true\n"
	)
	for _, c := range []struct {
		name, before, file string
		merged, pruned     string // the differences, or the error
	}{
		{"the same file", records + web + authorized, records + web + authorized, "", ""},
		{"a setting changes", "", "mtu = 1400", "change network mtu=1400", "change network mtu=1400"},
		{"a setting is left out", "mtu = 1400", "", "", "change network mtu=2800"},
		{"public is left out", "public = true", "", "", "change network public=false"},
		{"yes is true", "", "public = 'yes'", "change network public=true", "change network public=true"},
		{
			"a record replaces those of its name", records, "records = ['nas A 10.1.0.9']",
			"change network records=[nas A 10.1.0.9 tv A 10.1.0.8]", "change network records=[nas A 10.1.0.9]",
		},
		{"a service is left out", web, "", "", "remove service"},
		{"a device is left out", authorized, "", "", "remove device"},
		{"a device without the key authorized stays in", authorized, laptop, "", ""},
		{"a note is left out", authorized + "note = 'desk'", authorized, "", "change device note="},
		{"an owner is never pruned", authorized + "owner = 'ann'", authorized, "", ""},
		{
			"a device is blocked", authorized, laptop + "authorized = false",
			"change device authorized=false", "change device authorized=false",
		},
		{"a new device gets no access by itself", "", laptop, "add device prepared=true", "add device prepared=true"},
		{"a blocked device is not prepared again", laptop + "authorized = false", laptop + "prepared = true", "", ""},
		{"the rules are left out", "rules = 'drop;'", "", "", "error: the file has no rules, so pruning would open the network"},
		{
			"the policy is left out", "policy = 'everybody reaches everybody on icmp'", "",
			"", "error: the file has no policy, so pruning would open the network",
		},
	} {
		for prune, want := range map[bool]string{false: c.merged, true: c.pruned} {
			n, devices := networkOf(t, homeHead+c.before)
			_, got, err := applied(homeHead+c.file, n, devices, prune)
			if err != nil {
				got, _, _ = strings.Cut(err.Error(), ":")
				got = "error: " + got
			}
			if got != want {
				t.Errorf("%s, prune %t: %q, want %q", c.name, prune, got, want)
			}
		}
	}
}

func TestPruneLeavesWaitingDevices(t *testing.T) {
	n, _ := networkOf(t, homeHead)
	m, _, err := applied(homeHead, n, []*admin.Device{{Address: 1, Waiting: true}, {Address: 2}}, true)
	if err != nil || len(m.Forget) != 1 || m.Forget[0] != 2 {
		t.Errorf("want to forget only device 2, got %+v, %v", m, err)
	}
}

func TestMistakesHaveTheirLine(t *testing.T) {
	for file, want := range map[string]string{
		"mtu = 100":                     "line 3|is not a whole number from 1280 to 10000",
		"multicast_limit = 1.000":       "line 3|a number with a point",
		"public = 'maybe'":              `line 3|"maybe" is not true or false`,
		"relays = [5]":                  "line 3|write each item as a text in quotes",
		"extra = '{'":                   "line 3|not a JSON object",
		"mtuu = 1400":                   "line 3|mtuu",
		"rules = 'drop;'\npolicy = ''":  "line 4|a policy or rules",
		"[services.web]":                "line 3|it does nothing",
		laptop + "note = 5":             "line 4|is not a text",
		laptop + "addresses = '10.1.0'": "line 4|10.1.0",
	} {
		n, _ := networkOf(t, homeHead)
		_, _, err := applied(homeHead+file, n, nil, false)
		for part := range strings.SplitSeq(want, "|") {
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Errorf("%q: %v, want %q", file, err, part)
			}
		}
	}
}
