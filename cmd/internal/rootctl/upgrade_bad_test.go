package rootctl

import (
	"context"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

// TestBadVersions upgrades to builds that crash, answer no HELLO, or lose their log. The upgrade must stop at the first member while the
// others keep serving. A rollback restores that member, even if the rollback is killed and run again.
func TestBadVersions(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	badVersions := map[variant]struct{ rootd, patience, why string }{
		crash:  {crash.build(t, "rootd"), "6s", "it did not come back within 6s: "},
		deaf:   {deaf.build(t, "rootd"), "20s", "it does not answer a HELLO at "}, // the start is slow on a busy machine
		forget: {forget.build(t, "rootd"), "60s", "it lost its log; use --rollback"},
	}
	h := startOperator(t, 0)
	h.grow()
	stop := h.watch()
	for v, how := range badVersions {
		if v == forget {
			h.leads("m2") // so that m1, which bootstrapped the log, is upgraded first
		}
		h.builds(how.rootd, h.Rootd)
		fleet := h.fleet("60s")
		h.waitHealthy(fleet)
		code, out := h.run(0, "upgrade", "--fleet", h.fleet(how.patience), "--yes", "--save", "")
		if code != 1 || !strings.Contains(out, "stopped at server ") || !strings.Contains(out, how.why) || !strings.Contains(out, "--rollback") {
			t.Fatalf("%s: exit code %d:\n%s", v, code, out)
		}
		t.Logf("%s: %s", v, out)
		if _, out = h.run(0, "fleet", "status", "--fleet", fleet); strings.Count(out, "  yes") != 2 {
			t.Errorf("%s: the others do not serve:\n%s", v, out)
		}
		back := []string{"upgrade", "--fleet", fleet, "--yes", "--rollback", "--save", ""}
		if v == forget {
			h.forgotten(back)
		}
		code, out = h.run(0, back...)
		if code != 0 || strings.Count(out, "devel -> devel")+strings.Count(out, string(v)+" -> devel") != 1 {
			t.Fatalf("%s: rollback: exit code %d:\n%s", v, code, out)
		}
		h.waitHealthy(fleet)
		h.equal("rolled back from " + string(v))
	}
	t.Logf("as seen by clients: %s", stop())
}

// forgotten checks a cluster in which one member has lost its log. The other members cannot be readmitted. That member waits for an
// explicit readmission, which a rollback performs. The rollback is killed right after that step.
func (h *operator) forgotten(back []string) {
	h.Helper()
	look := func(is func(*admin.Member) bool) *admin.Member {
		all, err := h.Admin(0).Members(h.ctx)
		if err != nil {
			all, err = h.Admin(1).Members(h.ctx)
		}
		if err != nil {
			h.Fatal(err)
		}
		if i := slices.IndexFunc(all.Members, func(m admin.Member) bool { return is(&m) }); i >= 0 {
			return &all.Members[i]
		}
		return nil
	}
	waiter := testenv.Waiter{Limit: time.Minute, Pause: 20 * time.Millisecond}
	var lost *admin.Member
	waiter.Until(h, "a voter has lost its log", func() bool {
		lost = look(func(m *admin.Member) bool { return m.LogGone && m.Role == admin.RoleVoter })
		return lost != nil
	})
	for _, m := range h.Members {
		if m.Args[1] != lost.Name {
			h.must(1, "it does not report its log as gone", "member", "readmit", m.Args[1], "--data-dir", m.DataDir)
		}
	}
	ctx, cancel := context.WithCancel(h.ctx)
	cmd := exec.CommandContext(ctx, h.rootctl, back...)
	if err := cmd.Start(); err != nil {
		h.Fatal(err)
	}
	defer func() {
		cancel()
		_ = cmd.Wait()
	}()
	// The member votes again after it has been stable for 10 s. The rollback waits for that.
	readmitted := func(m *admin.Member) bool { return m.Name == lost.Name && m.Role == admin.RoleNonvoter }
	waiter.Until(h, lost.Name+" is readmitted", func() bool { return look(readmitted) != nil })
}
