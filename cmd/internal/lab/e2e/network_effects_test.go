package e2e_test

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// TestRouteWithoutItsSubnet follows one mistake from its dry run to its fix.
func TestRouteWithoutItsSubnet(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a member")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootctl")}
	m := start(t, b.rootd())
	const lan, flaw = "192.168.7.0/24 via 10.5.0.1", "(home): pool 10.5.0.0-10.5.0.255 is in no subnet"
	for _, step := range []struct{ args, want, not string }{
		{"network|create|home|--subnet|10.5.0.0/24", "created", "warning"},
		{"network|device|set|home|aa00000001|--add-address|10.5.0.1", "once it is authorized", "warning"},
		{"network|device|authorize|home|aa00000001|--dry-run", "-> authorized, 10.5.0.1", "warning"},
		{"network|device|authorize|home|aa00000001", "authorized: 10.5.0.1", "already"},
		{"network|set|home|--route|" + lan + "|--dry-run", "warning: device aa00000001 loses 10.5.0.1", "nothing changed"},
		{"status", "ready", flaw},
		{"changes", "aa00000001", "preview"},
		{"network|set|home|--route|" + lan, "warning: device aa00000001 loses 10.5.0.1", "dry-run"},
		{"status", flaw, "NOT READY"},
		{"network|set|home|--add-route|10.5.0.0/24", "-> " + lan + ", 10.5.0.0/24", "warning"},
		{"network|set|home|--add-route|10.5.0.0/24", "nothing changed", "warning"},
		{"status", "ready", "(home)"},
	} {
		if out := b.ctl(t, m, strings.Split(step.args, "|")...); !strings.Contains(out, step.want) || strings.Contains(out, step.not) {
			t.Errorf("%s: want %q and not %q in\n%s", step.args, step.want, step.not, out)
		}
	}
}
