package rootctl

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

// allOffline is the part of a rootd that has no device to wait for.
type allOffline struct{}

func (allOffline) Enforcement(context.Context, *admin.EnforcementQuery) (*admin.Enforcement, error) {
	return &admin.Enforcement{Settled: true, Holds: true}, nil
}

// slowRootd has three devices. One confirms a change at each question, but the last one never does.
type slowRootd struct {
	previewingRootd
	asked atomic.Int32
}

func (s *slowRootd) Enforcement(context.Context, *admin.EnforcementQuery) (*admin.Enforcement, error) {
	if waiting := 4 - int(s.asked.Add(1)); waiting > 1 {
		return &admin.Enforcement{Online: 3, Waiting: waiting}, nil
	}
	silent := admin.UnreachedDevice{Name: "nas", Lacks: admin.LacksConfiguration}
	return &admin.Enforcement{Settled: true, Online: 3, Unreached: 1, Exposed: 1, Devices: []admin.UnreachedDevice{silent}}, nil
}

func TestCommandWaitsForTheDevices(t *testing.T) {
	s := new(slowRootd)
	network := networkCommands(t, s)
	for _, flag := range []string{"--no-wait", "--dry-run"} {
		if code, out := network("policy|set|home|-|--yes|"+flag, nil, nil); code != exitOK || s.asked.Load() != 0 {
			t.Errorf("%s: exit code %d after %d questions\n%s", flag, code, s.asked.Load(), out)
		}
	}
	code, out := network("policy|set|home|-|--yes", nil, nil)
	if code != exitUnconfirmed || !strings.Contains(out, "holds at 2 of 3 devices") || !strings.Contains(out, "not confirmed by nas") {
		t.Errorf("exit code %d\n%s", code, out)
	}
}

// reportingRootd gives the same answer to each question about its devices.
type reportingRootd struct {
	previewingRootd
	state admin.Enforcement
}

func (r *reportingRootd) Enforcement(context.Context, *admin.EnforcementQuery) (*admin.Enforcement, error) {
	return &r.state, nil
}

func TestExitCodeAfterTheWait(t *testing.T) {
	down := []string{"server m2 is down"}
	for name, c := range map[string]struct {
		state admin.Enforcement
		want  int
	}{
		"all have confirmed":                    {admin.Enforcement{Holds: true, Online: 3}, exitOK},
		"all are offline":                       {admin.Enforcement{Holds: true}, exitOK},
		"a device is silent":                    {admin.Enforcement{Online: 3, Unreached: 1, Exposed: 1}, exitUnconfirmed},
		"only the blocked one is silent":        {admin.Enforcement{Online: 3, Unreached: 1}, exitOK},
		"the same, and the others may lack it":  {admin.Enforcement{Online: 3, Unreached: 1, Revoking: true}, exitUnconfirmed},
		"a server without devices is down":      {admin.Enforcement{Online: 3, Unchecked: down}, exitOK},
		"a server with a device is unreachable": {admin.Enforcement{Online: 3, Unreached: 1, Exposed: 1, Unchecked: down}, exitUnconfirmed},
	} {
		c.state.Settled = true
		if code, out := networkCommands(t, &reportingRootd{state: c.state})("policy|set|home|-|--yes", nil, nil); code != c.want {
			t.Errorf("%s: exit code %d, want %d\n%s", name, code, c.want, out)
		}
	}
}

// Scripts from before the wait must not fail because of a silent device, if their change forbids nothing.
func TestOnlyALossOfAccessMustBeConfirmed(t *testing.T) {
	for line, mustBeConfirmed := range map[string]bool{
		"network set --mtu 1400 --yes":                      false,
		"network set --add-dns 10.20.0.5":                   false,
		"network device set --address 10.20.0.9 --note nas": false,
		"network set --mtu 1400 --public=false":             true,
		"network set --remove-route 10.20.0.0/16":           true,
		"network device set --remove-tag role":              true,
		"network device forget --yes":                       true,
		"network policy set --yes":                          true,
	} {
		cmd, flags, err := newRoot(&env{getenv: func(string) string { return "" }}).Find(strings.Fields(line))
		if err == nil {
			err = cmd.ParseFlags(flags)
		}
		if err != nil || takesNoAccess(cmd) == mustBeConfirmed {
			t.Errorf("%s: takes no access: %t, %v", line, takesNoAccess(cmd), err)
		}
	}
}
