package console

import (
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

func TestOneOfTwoVotersHasNoRemoveButton(t *testing.T) {
	for _, c := range []struct {
		thirdRole string
		canRemove bool
	}{
		{admin.RoleVoter, true},
		{admin.RoleNonvoter, false},
	} {
		members := &admin.Members{Members: []admin.Member{
			{Name: "m1", Role: admin.RoleLeader, Status: admin.StatusUp},
			{Name: "m2", Role: admin.RoleVoter, Status: admin.StatusDown},
			{Name: "m3", Role: c.thirdRole, Status: admin.StatusUp},
		}}
		all := banners(&admin.Status{ProblemList: problem.MemberDown.If("m2", "member m2 is down")}, members)
		if canRemove := all[0].Do == "remove"; canRemove != c.canRemove {
			t.Errorf("%+v: button %v", c, canRemove)
		}
	}
}
