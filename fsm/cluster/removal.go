package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/rpc"
)

// The entry that removes a member revokes its certificate. A voter that cannot connect would still count for the quorum, so it loses its
// vote first. A removal has four steps:
//
//  1. The log marks the member as a permanent non-voter, so that no leader promotes it again.
//  2. If it leads, it transfers the leadership.
//  3. The leader takes its vote.
//  4. The log removes it, unless the voters have changed since step 3. The remaining voters commit this entry, which proves their quorum.
//
// The cluster works after each step, and running the command again continues it.

const whatRemove = "remove server"

// callRemoval is answered by members that never promote a removed member. The previous release lacks the call. As leader, it can give the
// vote back in the two seconds after step 4.
const callRemoval Call[None, None] = "removal/1"

func (m *Membership) handleCalls() {
	callRemoval.Handle(m.calls, func(context.Context, pki.Peer, None) (None, error) { return None{}, nil })
}

// RemoveMember implements [admin.Membership].
func (m *Membership) RemoveMember(ctx context.Context, name string, o admin.RemoveOptions) (*admin.Removal, error) {
	state, gone, err := m.Find(whatRemove, name)
	if errors.Is(err, admin.ErrNotFound) {
		return nil, explainNotFound(m.view.State(), name, err)
	}
	if err != nil {
		return nil, err
	}
	removal := &admin.Removal{
		Member: m.describe(state, gone, m.log.leaderID()), Peers: Attached(ctx, state, gone.ID), Self: gone.ID == m.id,
		Stranded: FindStranded(ctx, state, WorkingEndpoints(state, gone.ID)),
	}
	if !m.log.WaitLeader(ctx) {
		return nil, m.log.explainNoQuorum(whatRemove)
	}
	if err := m.checkRemoval(ctx, removal, o); err != nil {
		return nil, err
	}
	if o.DryRun {
		return removal, nil
	}
	undrain := func() {}
	if m.DrainBeforeRemoval != nil {
		undrain = m.DrainBeforeRemoval(ctx, gone)
	}
	if err := m.remove(ctx, gone, removal, o); err != nil {
		undrain()
		return nil, err
	}
	return removal, nil
}

// explainNotFound returns a clearer error for a second removal of a member, else notFound.
func explainNotFound(state *fsm.State, name string, notFound error) error {
	for _, r := range slices.Backward(state.Removed) {
		if r.Name == name || strconv.Itoa(int(r.ID)) == name {
			why := fmt.Sprintf("server %s was already removed at %s", r.Name, millis(r.At).Format(time.RFC3339))
			return &admin.Error{Status: http.StatusNotFound, What: whatRemove, Why: why, Hint: "see rootctl server list"}
		}
	}
	return notFound
}

// checkRemoval returns why the removal is refused, and updates its forecast. A dry run lists the reasons that an option overrides.
func (m *Membership) checkRemoval(ctx context.Context, removal *admin.Removal, o admin.RemoveOptions) error {
	state, id := m.view.State(), table.MemberID(removal.Member.ID)
	others := m.countOtherVoters(ctx, state, id)
	var older []string
	if others.needsMember() {
		older = m.olderMembers(ctx, state, others.answering)
	}
	problems, err := judgeRemoval(state, id, others, older)
	if err != nil {
		return err
	}
	removal.Problems, removal.VotersLeft, removal.VotersNeeded = problems, len(others.answering), others.needed()
	outage := m.roots.Serve(ctx, whatRemove, o.Alone)
	if o.DryRun {
		if e, ok := errors.AsType[*admin.Error](outage); ok {
			removal.Problems = append(removal.Problems, e.Why+" (--allow-outage overrides this)")
		}
		return nil
	}
	if len(problems) > 0 && !o.Force {
		return admin.Refuse(whatRemove, strings.Join(problems, "; "), "use --force to remove it while it runs")
	}
	if err := m.operations.Undisturbed(whatRemove, "", o.Force); err != nil {
		return err
	}
	return outage
}

// judgeRemoval returns the problems that --force overrides, or an error that it does not. older names voters of the previous release.
func judgeRemoval(state *fsm.State, id table.MemberID, others voterCount, older []string) (problems []string, err error) {
	if err := checkQuorumWithout(whatRemove, state, others); err != nil {
		return nil, err
	}
	status := state.StatusOf(id)
	switch {
	case status != fsm.StatusUp && status != fsm.StatusSuspect:
		return nil, nil
	case others.needsMember() && len(older) > 0:
		names := strings.Join(older, ", ")
		why := fmt.Sprintf("the older rootd on %s could give the vote back to the removed server, and lose the quorum", names)
		hint := fmt.Sprintf("finish the upgrade first; or run rootctl server demote %s --force, stop its rootd, wait 10 seconds, "+
			"and run rootctl server remove %[1]s on another server", state.MemberName(id))
		return nil, admin.Refuse(whatRemove, why, hint)
	case others.needsMember() && votes(state, id):
		problem := fmt.Sprintf("it is %v and serves devices; do not stop it, because the quorum needs it until it is removed", status)
		return []string{problem}, nil
	}
	return []string{fmt.Sprintf("it is %v and serves devices; leave it running, and drain it first", status)}, nil
}

// olderMembers returns the names of those members that lack [callRemoval].
func (m *Membership) olderMembers(ctx context.Context, state *fsm.State, members []table.MemberID) (older []string) {
	ctx, cancel := context.WithTimeout(ctx, voteStepWithin)
	defer cancel()
	for _, id := range members {
		if id == m.id {
			continue
		}
		_, err := callRemoval.Ask(ctx, m.calls, id, None{})
		if rpc.CodeOf(err) == rpc.CodeUnknownCall {
			older = append(older, state.MemberName(id))
		}
	}
	return older
}

// remove takes all steps of a removal that was checked. After a failure, it gives the member its former choice of a vote back.
func (m *Membership) remove(ctx context.Context, gone *fsm.Member, removal *admin.Removal, o admin.RemoveOptions) error {
	if removal.Self {
		var finish func()
		ctx, finish = m.calls.expulsion.expect(ctx)
		defer finish()
	}
	removal.Done = true
	recheck := func() error { return m.checkRemoval(ctx, removal, o) }
	err := repeatVoteChange(ctx, recheck, func() error {
		if err := m.voting.withdraw(ctx, whatRemove, gone.ID); err != nil {
			return err
		}
		return m.revoke(ctx, removal, o.Force)
	})
	if err != nil && !m.hasLeft(gone.ID) {
		m.voting.restoreVote(ctx, gone)
		return err
	}
	attempt := admin.AttemptOf(ctx)
	if attempt != nil && removal.Self {
		attempt.Made, attempt.Recorded = true, true // the entry has the record, and this member can write no other
	}
	return nil
}

// hasLeft reports whether a member is removed and has no vote. The others may refuse this member before it gets the entry of its own
// removal. Then the refusal is the only confirmation.
func (m *Membership) hasLeft(id table.MemberID) bool {
	if id == m.id && m.calls.expulsion.refused.Load() {
		return true
	}
	state := m.view.State()
	return state.IsRemoved(id) && !votes(state, id)
}

// revoke is the last step. It needs a state in which the member has no vote and cannot get one.
func (m *Membership) revoke(ctx context.Context, removal *admin.Removal, force bool) error {
	state, id := m.view.State(), table.MemberID(removal.Member.ID)
	member, ok := state.Member(id)
	if !ok {
		return nil // a concurrent removal was faster
	}
	if member.Vote != fsm.VoteStandby || votes(state, id) {
		return interrupted(whatRemove, fsm.ErrRolesChanged)
	}
	admin.Expect(ctx, removal)
	outdated, err := m.log.ChangeMember(ctx, whatRemove, state, &fsm.MemberRemove{ID: id, Force: force})
	if outdated {
		return interrupted(whatRemove, fsm.ErrRolesChanged)
	}
	return err
}
