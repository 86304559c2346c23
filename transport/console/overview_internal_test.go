package console

import (
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestOneOfTwoVotersHasNoRemoveButton(t *testing.T) {
	for _, c := range []struct {
		thirdRole        string
		warns, canRemove bool
	}{
		{admin.RoleVoter, false, true},
		{admin.RoleNonvoter, true, false},
	} {
		members := &admin.Members{Members: []admin.Member{
			{Name: "m1", Role: admin.RoleLeader, Status: admin.StatusUp},
			{Name: "m2", Role: admin.RoleVoter, Status: admin.StatusDown},
			{Name: "m3", Role: c.thirdRole, Status: admin.StatusUp},
		}}
		all := problems(&overviewData{Status: new(admin.Status), Members: members}, new(admin.Backups))
		warns := slices.ContainsFunc(all, func(p problem) bool { return p.ID == "two-voters" })
		canRemove := slices.ContainsFunc(all, func(p problem) bool { return p.Do == "remove" })
		if warns != c.warns || canRemove != c.canRemove {
			t.Errorf("%+v: warning %v, button %v", c, warns, canRemove)
		}
	}
}
