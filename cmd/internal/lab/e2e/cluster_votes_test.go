package e2e_test

import (
	"errors"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// votes: a demoted leader transfers leadership and stops voting. It votes again after it is promoted and set back to automatic. Package
// replica tests, in virtual time, that it does not regain the vote by itself.
func (f *fleet) votes(*vl1.World, *device) {
	ctx := deadline(f.T)
	leader := f.leader(0, "")
	other, third := (leader+1)%3, (leader+2)%3
	if _, err := f.Admin(other).DemoteMember(ctx, f.name(leader), false); !errors.Is(err, admin.ErrRefused) {
		f.Errorf("demote one of three voters: %v", err)
	}
	if _, err := f.Admin(other).PreferLeaders(ctx, []string{f.name(third), "m9"}); !errors.Is(err, admin.ErrNotFound) {
		f.Errorf("prefer an unknown member: %v", err)
	}
	all, err := f.Admin(other).PreferLeaders(ctx, []string{f.name(third), f.name(other)})
	if err != nil || all.Members[third].Priority <= all.Members[other].Priority || all.Members[other].Priority == 0 || all.Members[leader].Priority != 0 {
		f.Errorf("prefer: %+v, %v", all, err)
	}
	moved := make(chan error)
	go func() { // two commands at once
		_, err := f.Admin(third).TransferLeadership(ctx, "")
		moved <- err
	}()
	var m *admin.Member
	eventually(f.T, "the others are up, so the leader can be demoted", func() bool {
		m, err = f.Admin(other).DemoteMember(ctx, f.name(leader), true)
		return !errors.Is(err, admin.ErrRefused)
	})
	if err := <-moved; err != nil {
		f.Error(err)
	}
	if err != nil || m.Vote != admin.VoteStandby {
		f.Fatalf("%+v, %v", m, err)
	}
	eventually(f.T, "the demoted member is a non-voter, and another one leads", func() bool {
		all, err := f.Admin(other).Members(ctx)
		return err == nil && all.Members[leader].Role == admin.RoleNonvoter && all.Leader != "" && all.Leader != f.name(leader)
	})
	if _, err := f.Admin(leader).PreferLeaders(ctx, []string{f.name(leader)}); !errors.Is(err, admin.ErrRefused) {
		f.Errorf("prefer a demoted member: %v", err)
	}
	if m, err = f.Admin(leader).PromoteMember(ctx, f.name(leader), false); err != nil || m.Vote != admin.VoteVoter {
		f.Errorf("%+v, %v", m, err)
	}
	if m, err = f.Admin(leader).LeaveVote(ctx, f.name(leader)); err != nil || m.Vote != admin.VoteAuto {
		f.Errorf("%+v, %v", m, err)
	}
	for _, percent := range []int{250, 250, 100} {
		if m, err = f.Admin(other).SetWeight(ctx, f.name(third), percent); err != nil || m.Weight != percent {
			f.Errorf("SetWeight(%d) = %+v, %v", percent, m, err)
		}
	}
	for _, percent := range []int{0, admin.MaxWeight + 1} {
		if _, err = f.Admin(other).SetWeight(ctx, f.name(third), percent); !errors.Is(err, admin.ErrRefused) {
			f.Errorf("SetWeight(%d) = %v, want a refusal", percent, err)
		}
	}
	if _, err := f.Admin(other).PreferLeaders(ctx, nil); err != nil {
		f.Error(err)
	}
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
}
