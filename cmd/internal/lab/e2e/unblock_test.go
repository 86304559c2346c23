package e2e_test

import (
	"testing"
	"time"
)

func TestUnblockOnlyUndoesABlock(t *testing.T) {
	t.Parallel()
	const laptop, prepared, unknown = "aa00000001", "aa00000002", "aa00000003"
	s := newSite(t, 1)
	device := func(command string, args ...string) []string {
		return append([]string{"network", "device", command, "home"}, args...)
	}
	s.ctl(device("authorize", laptop)...)
	s.ctl(device("name", prepared, "nas")...)
	s.says("blocked", device("block", laptop)...)
	s.refuses("cannot unblock nas: it is prepared, not blocked", device("unblock", laptop, "nas")...)
	s.refuses("it is unknown, not blocked", device("unblock", unknown)...)
	s.says("blocked", device("show", laptop)...)

	s.says(", until 20", device("unblock", laptop, "--for", time.Now().AddDate(0, 0, 7).Format(time.DateOnly))...)
	s.says("already authorized", device("unblock", laptop)...)
	s.says(laptop, "audit-log", "--since", "1 day")
}
