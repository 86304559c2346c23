package rootctl

import (
	"context"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// rootdWithOldDevices has an authorized and a blocked device. Both have been offline for a week.
type rootdWithOldDevices struct{ recordingRootd }

func (*rootdWithOldDevices) Devices(_ context.Context, _ vl2.NetworkID, _ string, yield func(*admin.Device) error) error {
	const week = 7 * 24 * 3600
	authorized := admin.DeviceSettings{Authorized: true}
	if err := yield(&admin.Device{Address: 0xaa00000001, OfflineSeconds: week, DeviceSettings: authorized}); err != nil {
		return err
	}
	return yield(&admin.Device{Address: 0xbb00000002, OfflineSeconds: week})
}

func TestForgetLeavesOutBlockedDevices(t *testing.T) {
	const authorized, blocked = "aa00000001", "bb00000002"
	s := new(rootdWithOldDevices)
	network := networkCommands(t, s)
	for _, c := range []struct {
		args, forgotten, stays string
		saysLeftOut            bool
	}{
		{"--offline-for|1d", authorized, blocked, true},
		{"--owner|none", authorized, blocked, true},
		{"--offline-for|1d|--state|offline", authorized, blocked, false},
		{"--offline-for|1d|--state|blocked", blocked, authorized, false},
		{blocked, blocked, authorized, false},
	} {
		s.made = nil
		code, out := network("device|forget|home|--yes|"+c.args, nil, nil)
		sent := strings.Join(s.made, "")
		if code != exitOK || !strings.Contains(sent, c.forgotten) || strings.Contains(sent, c.stays) {
			t.Errorf("%+v: exit code %d, sent %s\n%s", c, code, sent, out)
		}
		if strings.Contains(out, "left out 1 blocked device") != c.saysLeftOut {
			t.Errorf("%+v: the output is\n%s", c, out)
		}
	}
}
