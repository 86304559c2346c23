package doctor_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm/doctor"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

// stopped is a member that does not run.
type stopped struct{}

var errStopped = &admin.Error{What: "ask", Why: "there is no such socket"}

func (stopped) Status(context.Context) (*admin.Status, error)   { return nil, errStopped }
func (stopped) Members(context.Context) (*admin.Members, error) { return nil, errStopped }
func (stopped) Backups(context.Context) (*admin.Backups, error) { return nil, errStopped }

// member answers like a healthy one, unless a test changes that.
type member struct {
	status  admin.Status
	members admin.Members
	backups admin.Backups
	machine doctor.Machine
}

func (m *member) Status(context.Context) (*admin.Status, error)   { return &m.status, nil }
func (m *member) Members(context.Context) (*admin.Members, error) { return &m.members, nil }
func (m *member) Backups(context.Context) (*admin.Backups, error) { return &m.backups, nil }

// A member of feature level 5 sends no list of problems.
func TestMember(t *testing.T) {
	full := filepath.Join(t.TempDir(), "meminfo")
	if err := os.WriteFile(full, []byte("MemTotal:        4096000 kB\nMemFree:           50000 kB\nMemAvailable:     102400 kB\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for kind, ill := range map[string]func(*member){
		"":           func(*member) {},
		"backup":     func(m *member) { m.backups.Last = nil },
		"planet-key": func(m *member) { m.backups.KeySafe = false },
		"machine": func(m *member) {
			m.status.Warnings = []string{"udp.receive_buffer is 8MiB, but the kernel grants less"}
		},
		"member":   func(m *member) { m.status.Problems = []string{"this member's certificate expired"} },
		"disk":     func(m *member) { m.members.Members[1].Health.DiskFree = 50 << 20 },
		"down":     func(m *member) { m.members.Members[1].Status = admin.StatusDown },
		"quorum":   func(m *member) { m.members.Quorum = false },
		"log-gone": func(m *member) { m.members.Members[1].LogGone = true },
		"drained":  func(m *member) { m.members.Members[1].Drain = admin.DrainDraining },
	} {
		if kind != "" && !slices.Contains(doctor.Kinds, kind) {
			t.Errorf("%s is missing in Kinds", kind)
		}
		up := func(name string) admin.Member {
			return admin.Member{Name: name, Status: admin.StatusUp, Health: &admin.Health{DiskFree: 50 << 30}}
		}
		m := &member{
			status:  admin.Status{Name: "m1", Ready: true, Express: "on eth0 (native)"},
			members: admin.Members{Leader: "m1", Quorum: true, Members: []admin.Member{up("m1"), up("m2")}},
			backups: admin.Backups{Last: &admin.Backup{}, PlanetKey: "ab", KeySafe: true},
		}
		ill(m)
		// Without a planet, only the member is examined.
		r, err := doctor.Examine(t.Context(), doctor.Options{Member: m, Machine: m.machine, Ignore: []string{"nat"}})
		switch {
		case err != nil:
			t.Errorf("%q: %v", kind, err)
		case r.Express != m.status.Express:
			t.Errorf("%q: relay.express is %q", kind, r.Express)
		case kind == "" && len(r.Findings) > 0, kind != "" && (len(r.Findings) != 1 || r.Findings[0].Kind != kind || !strings.HasSuffix(r.Findings[0].Text, ".")):
			t.Errorf("%q: found %+v", kind, r.Findings)
		}
		r, err = doctor.Examine(t.Context(), doctor.Options{Member: m, Machine: m.machine, Ignore: []string{kind}})
		if err != nil || len(r.Findings) > 0 {
			t.Errorf("%q is ignored: found %+v, %v", kind, r, err)
		}
	}
}

func TestListOfProblems(t *testing.T) {
	m := &member{status: admin.Status{ProblemList: problem.Fold([]problem.Problem{
		problem.UpgradeRunning.New("", "an upgrade runs"),
		problem.BackupsOff.New("", "backups are off"),
		problem.LinkBlocked.New("m2", "UDP to m2 is blocked"),
		problem.MemberDown.New("m2", "member m2 is down"),
	})}}
	for _, c := range []struct {
		ignore []string
		worst  doctor.Severity
		want   string
	}{
		{nil, doctor.Problem, "down/member-down backup/backups-off upgrade-running/upgrade-running"},
		{[]string{"member-down"}, doctor.Warning, "backup/backups-off upgrade-running/upgrade-running"},
		{[]string{"down", "backup"}, doctor.Note, "upgrade-running/upgrade-running"},
	} {
		r, err := doctor.Examine(t.Context(), doctor.Options{Member: m, Ignore: c.ignore})
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, f := range r.Findings {
			names = append(names, f.Kind+"/"+f.Code)
		}
		if got := strings.Join(names, " "); got != c.want || r.Worst() != c.worst {
			t.Errorf("ignoring %q: %s, the worst is %q; want %s, %q", c.ignore, got, r.Worst(), c.want, c.worst)
		}
	}
}
