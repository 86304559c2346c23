package e2e_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// TestRestoreForgotten undoes a wrong clean-up, after which a stolen laptop was blocked and another network took the name.
func TestRestoreForgotten(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	const forgotten, stolen = "1000000001", "1000000002"
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootctl")}
	m, archive := start(t, b.rootd()), filepath.Join(t.TempDir(), "before")
	ctl := func(command string) string {
		t.Helper()
		return b.ctl(t, m, strings.Fields(strings.ReplaceAll(command, "ARCHIVE", archive))...)
	}
	want := func(network, device string, isIn bool) {
		t.Helper()
		shown := ctl("network device show " + network + " " + device + " -o json")
		if strings.Contains(shown, `"authorized": true`) != isIn {
			t.Errorf("device %s is authorized: %v\n%s", device, !isIn, shown)
		}
	}
	ctl("network create home")
	ctl("network device authorize home " + forgotten + " " + stolen)
	ctl("snapshot save --no-secrets ARCHIVE")
	for _, scope := range []string{" --network home", ""} {
		ctl("network device forget home " + forgotten)
		ctl("network device deauthorize home " + stolen)
		plan := ctl("restore ARCHIVE --forgotten --dry-run" + scope)
		if !strings.Contains(plan, "back in network home: "+forgotten+"\n") {
			t.Errorf("the plan%s does not name just the forgotten device:\n%s", scope, plan)
		}
		ctl("restore ARCHIVE --forgotten --yes" + scope)
		want("home", forgotten, true)
		want("home", stolen, false)
	}

	ctl("network set home --name former")
	ctl("network create home")
	if told := ctl("restore ARCHIVE --network home --yes"); !strings.Contains(told, "because home could mean another network") {
		t.Errorf("the restore does not tell of the name:\n%s", told)
	}
	if list := ctl("network list"); strings.Count(list, " home ") != 1 || !strings.Contains(list, " home-") {
		t.Errorf("after the restore of a name that another network has:\n%s", list)
	}
}
