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
	return &admin.Enforcement{Settled: true, Online: 3, Unreached: 1, Devices: []admin.UnreachedDevice{silent}}, nil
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
	if code != exitOK || !strings.Contains(out, "holds at 2 of 3 devices") || !strings.Contains(out, "not confirmed by nas") {
		t.Errorf("exit code %d\n%s", code, out)
	}
}
