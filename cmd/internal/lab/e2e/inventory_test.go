package e2e_test

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

// TestOwnersInEveryPlace moves owners, notes and watches through commands, a table and a file, and selects devices by them.
func TestOwnersInEveryPlace(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	s.ctl("network", "rules", "set", "home", saved(t, "tag role is server or guest\n"))
	table := saved(t, "address,name,owner,note,watch\n"+
		"aa00000001,nas,,in the basement,10 minutes\naa00000002,laptop,Ann,,\naa00000003,phone,,,\n")
	s.says("3 added", "network", "device", "import", "home", table)
	s.says("0 added, 0 changed, 3 unchanged", "network", "device", "import", "home", table)
	s.says("owner ben@example.net", "network", "device", "set", "home", "nas", "phone",
		"--owner", "Ben@example.net", "--add-tag", "role=server")
	s.says("role=server 1h", "network", "set", "home", "--add-watch", "server 1 hour")
	s.refuses("choose 3m or more", "network", "device", "set", "home", "nas", "--watch", "1m")
	s.refuses("did you mean laptop?", "network", "device", "show", "home", "lapotp")
	s.refuses("did you mean home?", "network", "device", "list", "hmoe")

	listed := func(want string, flags ...string) {
		t.Helper()
		var devices []admin.Device
		s.decode(&devices, append([]string{"network", "device", "list", "home"}, flags...)...)
		var all []string
		for _, d := range devices {
			all = append(all, strings.Join([]string{d.Name, d.Owner, d.Note, admin.SecondsText(d.WatchedSeconds)}, "/"))
		}
		if got := strings.Join(all, " "); got != want {
			t.Errorf("%q lists %q, want %q", flags, got, want)
		}
	}
	const all = "nas/ben@example.net/in the basement/10m laptop/ann// phone/ben@example.net//1h"
	listed(all)
	listed("phone/ben@example.net//1h nas/ben@example.net/in the basement/10m", "--tag", "server", "--sort=-name")
	t.Log(s.ctl("network", "device", "list", "home"))

	file, exported := s.ctl("network", "export", "home"), s.ctl("network", "device", "list", "home", "-o", "csv")
	s.ctl("network", "device", "set", "home", "nas", "laptop", "--owner", "nobody", "--note", "", "--watch", "never")
	s.ctl("network", "set", "home", "--remove-watch", "role=server")
	listed("nas/// laptop///", "--owner", "none")
	s.ctl("network", "apply", saved(t, file), "--yes")
	listed(all)
	s.says("0 added, 0 changed, 3 unchanged", "network", "device", "import", "home", saved(t, exported))

	s.says("nothing was forgotten", "network", "device", "forget", "home", "--offline-for", "1s", "--yes") // none has ever connected
	s.refuses("--yes forgets them", "network", "device", "forget", "home", "--owner", "ann")
	s.refuses("selects every device", "network", "device", "forget", "home", "--owner", "", "--yes")
	s.refuses("selects every device", "network", "device", "forget", "home", "--offline-for", "never", "--yes")
	s.says("(laptop) forgotten", "network", "device", "forget", "home", "--owner", "ann", "--yes")
	listed("", "--owner", "ann")
}
