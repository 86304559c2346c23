package rootctl

import (
	"context"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

func TestGainIsPrintedOnceInThePolicysWords(t *testing.T) {
	gain := &admin.ReachChange{Gain: true, Summary: "guests (3 devices) can now reach nas"}
	gain.From = admin.ReachSide{Devices: 3, Names: []string{"visitor1", "visitor2"}}
	s := &previewingRootd{recordingRootd{effect: admin.Effect{Text: "a long list", Reach: gain}}}
	network := networkCommands(t, s)
	for _, c := range []struct{ flags, warning, want string }{
		{"--dry-run", "", "--show-devices lists"},
		{"--dry-run|--show-devices", "", "from: visitor1, visitor2 and 1 more"},
		{"--yes", "", "has a policy"},
		{"--yes", "these are cut off", "warning: these are cut off"},
	} {
		gain.Warning = c.warning
		var told strings.Builder
		code, out := network("policy|set|home|-|"+c.flags, strings.NewReader("guests reach nas"), &told)
		out += told.String()
		isRight := strings.Count(out, "gain: "+gain.Summary) == 1 && strings.Contains(out, c.want) && !strings.Contains(out, s.effect.Text)
		if code != exitOK || !isRight || strings.Contains(out, "warning") != (c.warning != "") {
			t.Errorf("%+v: exit code %d\n%s", c, code, out)
		}
	}
}

// policyRootd has a network with a policy, and repeats the text of its effect in the answer to a change of devices.
type policyRootd struct{ previewingRootd }

func (s *policyRootd) Networks(context.Context) ([]admin.Network, error) {
	n := s.home()
	n.Policy = "guests reach nas"
	return []admin.Network{*n}, nil
}

func (s *policyRootd) ShowNetwork(ctx context.Context, _ vl2.NetworkID) (*admin.Network, error) {
	all, err := s.Networks(ctx)
	return &all[0], err
}

func (s *policyRootd) ChangeDevices(_ context.Context, c *admin.DeviceChanges) ([]admin.Device, error) {
	return []admin.Device{{Address: c.Devices[0].Address, Warnings: []string{s.effect.Text}}}, nil
}

func TestGainOfADeviceIsNoWarning(t *testing.T) {
	s := new(policyRootd)
	s.effect = admin.Effect{Text: "a long list", Reach: &admin.ReachChange{Gain: true, Summary: "laptop can now reach nas"}}
	network := networkCommands(t, s)
	for _, flag := range []string{"--tag|role=1", "--add-tag|role=1", "--remove-tag|role", "--owner|ann@example.net"} {
		code, out := network("device|set|home|aa00000001|--yes|"+flag, nil, nil)
		if code != exitOK || strings.Count(out, "gain: laptop can now reach nas") != 1 || strings.Contains(out, "warning") {
			t.Errorf("%s: exit code %d\n%s", flag, code, out)
		}
	}
}
