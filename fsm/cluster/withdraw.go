package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/rpc"
	"github.com/rootd/rootd/transport/wait"
)

const (
	voteStepWithin = 10 * time.Second // limits a call to a leader that has died without closing its connections
	restoreWithin  = 3 * time.Second
)

// withdraw makes a member a permanent non-voter, and returns when the view shows it without a vote. Demotions and removals share it. Its
// entries only prepare the operator's change, so they are not recorded.
func (v *Votes) withdraw(ctx context.Context, what string, id table.MemberID) error {
	ctx = admin.WithAttempt(ctx, nil)
	if err := v.set(ctx, what, id, fsm.VoteStandby); err != nil {
		return err
	}
	isServer := func(s fsm.Server) bool { return fsm.ServerMember(s.ID) == id }
	if v.calls == nil || !slices.ContainsFunc(v.view.State().Voters.Servers, isServer) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, voteStepWithin)
	defer cancel()
	if fsm.ServerMember(v.log.leaderID()) == id {
		if _, err := v.TransferLeadership(ctx, ""); err != nil {
			return interrupted(what, err)
		}
	}
	// This call is needed for a non-voter, too: it waits for a promotion that the leader has begun.
	err := v.change(ctx, changeDemote, id)
	if refusal := voteRefusal(what, err); refusal != nil {
		return refusal
	}
	if err != nil {
		return interrupted(what, err)
	}
	if err := v.log.Sync(ctx); err != nil {
		return interrupted(what, err)
	}
	if votes(v.view.State(), id) {
		return interrupted(what, errors.New("the server still has its vote"))
	}
	return nil
}

// restoreVote undoes the first step of a change that failed. Otherwise the leader would finish the change later, although the operator
// got an error. before is the member as it was.
func (v *Votes) restoreVote(ctx context.Context, before *fsm.Member) {
	now, ok := v.view.State().Member(before.ID)
	if !ok || now.Vote != fsm.VoteStandby {
		return
	}
	ctx = admin.WithAttempt(context.WithoutCancel(ctx), nil)
	ctx, cancel := context.WithTimeout(ctx, restoreWithin)
	defer cancel()
	if err := v.set(ctx, "restore the vote", before.ID, before.Vote); err != nil {
		v.logger.Warn("member may remain a permanent nonvoter; rootctl member auto undoes that", "member", before.Name, "error", err)
	}
}

// refusesVote reports whether the leader has refused a change of a vote.
func refusesVote(err error) bool {
	return errors.Is(err, replica.ErrQuorum) || errors.Is(err, replica.ErrLastVoter) || errors.Is(err, replica.ErrStandby)
}

// voteRefusal returns the leader's refusal for the operator, or nil if err is not a refusal.
func voteRefusal(what string, err error) error {
	const hint = "a server has failed, or another command has changed the voters: see rootctl server list"
	if refusesVote(err) {
		return admin.Refuse(what, err.Error(), hint)
	}
	if e, ok := errors.AsType[*rpc.Error](err); ok && e.Code == rpc.CodeRefused {
		return admin.Refuse(what, e.Text, hint)
	}
	return nil
}

// errInterrupted marks a step that an election or a concurrent change has interrupted.
var errInterrupted = errors.New("interrupted; run the command again")

func interrupted(what string, cause error) error {
	// The cause is not wrapped, because its type would decide the status of the answer.
	return fmt.Errorf("%s: %w: %s: %w", what, admin.ErrUnavailable, cause.Error(), errInterrupted)
}

// repeatVoteChange calls change again while it is interrupted, for as long as an election may take. The interruption may have made the
// change unsafe, so check runs before each repetition.
func repeatVoteChange(ctx context.Context, check, change func() error) error {
	until := time.Now().Add(replica.LeaderWithin)
	for {
		err := change()
		if !errors.Is(err, errInterrupted) || time.Now().After(until) {
			return err
		}
		if !wait.For(ctx, confirmEvery) {
			return err
		}
		if err := check(); err != nil {
			return err
		}
	}
}
