package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/rpc"
	"github.com/rootd/rootd/transport/wait"
)

// Votes changes who votes and who leads. The desired state is in the log. The leader changes Raft's configuration to
// match it.
type Votes struct {
	self
	members *Membership
	readmit func(context.Context, table.MemberID) error
}

// changeKind is a change of Raft's configuration, at the leader.
type changeKind string

const (
	callChange Call[changeRequest, None] = "change/1" // for the leader

	changePromote  changeKind = "promote"
	changeDemote   changeKind = "demote"
	changeTransfer changeKind = "transfer" // transfers the leadership; member 0: to the best candidate
	changeReadmit  changeKind = "readmit"  // takes the vote of a member whose log is gone

	topPriority    = 100             // priority of the first preferred leader; each further one gets less
	handOverWithin = 5 * time.Second // how long a member that stops tries to hand the leadership over
)

type changeRequest struct {
	Kind   changeKind     `json:"kind"`
	Member table.MemberID `json:"member"`
}

func (v *Votes) handleCalls() {
	callChange.Handle(v.calls, func(ctx context.Context, _ pki.Peer, r changeRequest) (None, error) {
		err := v.changeHere(ctx, r)
		switch {
		case errors.Is(err, replica.ErrNotLeader):
			err = &rpc.Error{Code: rpc.CodeUnavailable, Text: err.Error()}
		case refusesVote(err):
			err = &rpc.Error{Code: rpc.CodeRefused, Text: err.Error()}
		}
		return None{}, err
	})
}

// change changes Raft's configuration wherever the leader is. During an election it retries for a while. A transfer is not retried,
// because the election already changes the leader.
func (v *Votes) change(ctx context.Context, kind changeKind, id table.MemberID) error {
	r := changeRequest{kind, id}
	_, err := DuringElection(ctx, 100*time.Millisecond, func(err error) bool { return notLeader(err) && kind != changeTransfer }, func() (None, error) {
		if v.calls == nil || v.log.IsLeader() {
			return None{}, v.changeHere(ctx, r)
		}
		return callChange.AskLeader(ctx, v.calls, r)
	})
	return err
}

// notLeader reports whether a change failed because it was sent to a member that is not the leader.
func notLeader(err error) bool {
	return errors.Is(err, replica.ErrNotLeader) || rpc.CodeOf(err) == rpc.CodeUnavailable
}

func (v *Votes) changeHere(ctx context.Context, r changeRequest) error {
	server := strconv.Itoa(int(r.Member))
	switch r.Kind {
	case changePromote:
		if v.members.servers == nil { // this root is alone, and has the only vote
			return v.log.replica.Promote(ctx, server)
		}
		return v.members.servers.Promote(ctx, server)
	case changeDemote:
		return v.members.servers.Demote(ctx, server)
	case changeTransfer:
		if r.Member == 0 {
			server = ""
		}
		_, err := v.log.replica.TransferLeadership(ctx, server)
		return err
	case changeReadmit:
		return v.readmit(ctx, r.Member)
	}
	return &rpc.Error{Code: rpc.CodeUnknownCall, Text: fmt.Sprintf("unknown change %q", r.Kind)}
}

func (v *Votes) PromoteMember(ctx context.Context, name string, force bool) (*admin.Member, error) {
	const what = "promote server"
	state, o, err := v.members.Find(what, name)
	if err != nil {
		return nil, err
	}
	if st := state.StatusOf(o.ID); st != fsm.StatusUp && !force {
		return nil, admin.Refuse(what, fmt.Sprintf("server %s is %v: a voter that is not up makes the quorum harder to reach", o.Name, st), "start it, or use --force")
	}
	wanted := 1
	for i := range state.Members {
		if x := &state.Members[i]; x.ID != o.ID && x.Vote == fsm.VoteAlways {
			wanted++
		}
	}
	if most := state.Settings.Voters; wanted > most {
		return nil, admin.Refuse(what, fmt.Sprintf("the limit of %d voters is reached", most), "rootctl config set voters, or let the cluster demote another server: rootctl server auto")
	}
	if err := v.checkPromotion(ctx, what, state, o); err != nil {
		return nil, err
	}
	if err := v.set(ctx, what, o.ID, fsm.VoteAlways); err != nil {
		return nil, err
	}
	err = v.change(ctx, changePromote, o.ID)
	if refusal := voteRefusal(what, err); refusal != nil {
		return nil, refusal
	}
	if err != nil {
		return nil, unavailable(what, err)
	}
	v.log.CatchUp(ctx) // the answer shows the new role
	return v.members.get(o.ID)
}

// checkPromotion refuses a vote for a member that does not answer, if the quorum would need it. Nothing overrides this.
func (v *Votes) checkPromotion(ctx context.Context, what string, state *fsm.State, o *fsm.Member) error {
	if votes(state, o.ID) || !v.members.countOtherVoters(ctx, state, o.ID).needsMember() {
		return nil
	}
	server := fsm.Server{ID: strconv.Itoa(int(o.ID)), Address: o.Address}
	if len(v.members.answering(ctx, []fsm.Server{server})) > 0 {
		return nil
	}
	why := fmt.Sprintf("server %s does not follow the leader, and the quorum would need its vote; --force cannot help", o.Name)
	return admin.Refuse(what, why, "start it, and wait until rootctl server list shows it as up")
}

func (v *Votes) DemoteMember(ctx context.Context, name string, force bool) (*admin.Member, error) {
	const what = "demote server"
	_, o, err := v.members.Find(what, name)
	if err != nil {
		return nil, err
	}
	if attempt := admin.AttemptOf(ctx); attempt != nil && attempt.Repeated {
		return v.members.get(o.ID)
	}
	check := func() error {
		state := v.view.State()
		return judgeDemotion(what, state, v.members.countOtherVoters(ctx, state, o.ID), force)
	}
	if err := check(); err != nil {
		return nil, err
	}
	if err := repeatVoteChange(ctx, check, func() error { return v.withdraw(ctx, what, o.ID) }); err != nil {
		v.restoreVote(ctx, o)
		return nil, err
	}
	if o.Vote != fsm.VoteStandby { // this entry changes nothing: it carries the record and the idempotency key
		if _, err := v.log.Change(ctx, what, &fsm.MemberSet{ID: o.ID, SetVote: true, Vote: fsm.VoteStandby}); err != nil {
			return nil, err
		}
	}
	return v.members.get(o.ID)
}

// judgeDemotion returns why a demotion is refused.
func judgeDemotion(what string, state *fsm.State, others voterCount, force bool) error {
	if err := checkQuorumWithout(what, state, others); err != nil {
		return err
	}
	up := len(others.answering)
	if up == others.needed() && up > 1 && !force {
		why := fmt.Sprintf("all of the %d voters that would be up would be needed for a quorum", up)
		return admin.Refuse(what, why, "promote another server first, or use --force")
	}
	return nil
}

func (v *Votes) LeaveVote(ctx context.Context, name string) (*admin.Member, error) {
	const what = "leave the vote of a server to the cluster"
	_, o, err := v.members.Find(what, name)
	if err != nil {
		return nil, err
	}
	if err := v.set(ctx, what, o.ID, fsm.VoteAuto); err != nil {
		return nil, err
	}
	return v.members.get(o.ID)
}

func (v *Votes) set(ctx context.Context, what string, id table.MemberID, vote fsm.Vote) error {
	if o, ok := v.view.State().Member(id); ok && o.Vote == vote {
		return nil
	}
	_, err := v.log.Change(ctx, what, &fsm.MemberSet{ID: id, SetVote: true, Vote: vote})
	return err
}

// PreferLeaders implements [admin.Membership].
func (v *Votes) PreferLeaders(ctx context.Context, names []string) (*admin.Members, error) {
	const what = "prefer leaders"
	if len(names) > topPriority {
		return nil, admin.Refuse(what, fmt.Sprintf("more than %d servers", topPriority), "")
	}
	var order []table.MemberID
	for _, name := range names {
		_, o, err := v.members.Find(what, name)
		switch {
		case err != nil:
			return nil, err
		case slices.Contains(order, o.ID):
			return nil, admin.Refuse(what, "server "+o.Name+" is named twice", "")
		case o.Vote == fsm.VoteStandby:
			return nil, admin.Refuse(what, "server "+o.Name+" is a permanent nonvoter, so it cannot lead", "rootctl server promote, or rootctl server auto")
		}
		order = append(order, o.ID)
	}
	batch, differs := new(fsm.Batch), false
	for _, o := range v.view.State().Members {
		var p uint8
		if i := slices.Index(order, o.ID); i >= 0 {
			p = uint8(topPriority - i)
		}
		differs = differs || o.Priority != p
		batch.Commands = append(batch.Commands, &fsm.MemberSet{ID: o.ID, SetPriority: true, Priority: p})
	}
	if differs {
		if _, err := v.log.Change(ctx, what, batch); err != nil {
			return nil, err
		}
	}
	return v.members.Members(ctx)
}

func (v *Votes) TransferLeadership(ctx context.Context, to string) (*admin.Member, error) {
	const what = "transfer leadership"
	var id table.MemberID
	if to != "" {
		_, o, err := v.members.Find(what, to)
		if err != nil {
			return nil, err
		}
		id = o.ID
	}
	before := v.log.leaderID()
	if id != 0 && fsm.ServerMember(before) == id {
		return v.members.get(id)
	}
	// Without a target, it is not an error if the leadership has moved already: another command, or the cluster itself, was faster.
	if err := v.change(ctx, changeTransfer, id); err != nil && (to != "" || before == "" || !notLeader(err)) {
		return nil, unavailable(what, err)
	}
	var now string
	if !wait.Until(ctx, 50*time.Millisecond, func() bool {
		now = v.log.leaderID()
		return now != "" && now != before
	}) {
		return nil, unavailable(what, ctx.Err())
	}
	return v.members.get(fsm.ServerMember(now))
}

// HandOver hands the leadership to the best placed voter that is up before this member stops. That avoids an election.
func (v *Votes) HandOver(ctx context.Context) {
	if !v.log.IsLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handOverWithin)
	defer cancel()
	to, err := v.log.replica.TransferLeadership(ctx, "")
	if err != nil {
		v.logger.Warn("leadership not handed over", "error", err)
		return
	}
	v.logger.Info("leadership handed over", "to", v.view.State().ServerName(to))
}
