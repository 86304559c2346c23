package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/rpc"
	"github.com/rootd/rootd/transport/wait"
)

// Readmission brings back a member whose log is gone.
//
// Such a member has lost the record of its votes and of the entries that it confirmed. As a voter it would break Raft's guarantees, so it
// does not start Raft. It asks the others until it is a non-voter in the log. Then it begins with an empty log, like a member that has
// just joined. It gets its vote back once it has been stable for a while.
//
// An operator must make it a non-voter (rootctl member readmit, upgrade --rollback). Otherwise a faulty version could lose the logs of all
// members, one by one, without being noticed. If the member is gone for long, a standby gets its vote.
type Readmission struct {
	self
	members *Membership
	votes   *Votes
	servers *replica.Membership
	lost    *lostLogs
}

const (
	// callReadmit comes from a member whose log is gone. If the answer is not an error, the member may begin an empty log.
	callReadmit Call[readmission, None] = "readmit/1"

	// askEvery is how often the member asks. The others report its log as gone until it may begin, or has not asked for lostFor.
	askEvery = time.Second
	lostFor  = 8 * time.Second

	readmitHint = "rootctl member readmit %s, where another member runs; upgrade --rollback does that, too"
)

type readmission struct {
	Member table.MemberID `json:"member,omitempty"` // whose log is gone; 0: the caller's
}

// lostLogs are the members that report their log as gone. Any goroutine may use it.
type lostLogs struct {
	mu  sync.Mutex
	all map[table.MemberID]lostLog
}

// lostLog is the last report of a member.
type lostLog struct {
	at    time.Time
	epoch uint16 // of the member at that time; a newer epoch means that it has a log again
}

func (l *lostLogs) note(id table.MemberID, s *fsm.State) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m, ok := s.Member(id); ok {
		l.all[id] = lostLog{time.Now(), m.Epoch}
	}
}

func (l *lostLogs) forget(id table.MemberID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.all, id)
}

func (l *lostLogs) has(id table.MemberID, s *fsm.State) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	lost, ok := l.all[id]
	m, member := s.Member(id)
	return ok && member && m.Epoch == lost.epoch && time.Since(lost.at) < lostFor
}

// waitReadmitted returns when this member, whose log is gone, may begin an empty one. waiting reports to the service manager.
func waitReadmitted(ctx context.Context, s self, dir *datadir.Dir, n *Network, waiting func(why string) error) error {
	hint := fmt.Sprintf(readmitHint, s.name)
	if s.calls == nil {
		return &Hinted{fmt.Errorf("the log in %s is gone, and without a cluster port no other member can be asked", dir.RaftDir()), "set cluster.listen"}
	}
	caller := rpc.NewCaller(rpc.CallerOptions{Mux: n.Mux})
	stop := startCaller(ctx, caller)
	defer stop()
	for logged := ""; ; {
		why, ok := askReadmission(ctx, s.calls, caller, dir.Meta.Contacts)
		if ok {
			s.logger.Warn("the log is gone: this member begins with an empty one", "path", dir.RaftDir())
			return nil
		}
		if err := s.calls.expulsion.check(); err != nil {
			return err
		}
		if why != logged {
			s.logger.Error("the log is gone: this member waits to be readmitted", "path", dir.RaftDir(), "reason", why)
			logged = why
		}
		if err := waiting("its log is gone; " + hint); err != nil {
			return err
		}
		if !wait.For(ctx, askEvery) {
			return &Hinted{fmt.Errorf("stopped before it was readmitted: the log in %s is gone: %s", dir.RaftDir(), why), hint}
		}
	}
}

// askReadmission asks all other members, so that all of them report the log as gone. ok reports that this member may begin.
func askReadmission(ctx context.Context, calls *Calls, caller *rpc.Caller, contacts []datadir.Contact) (why string, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, 3*askEvery)
	defer cancel()
	errs := make([]error, len(contacts))
	var wg sync.WaitGroup
	for i, o := range contacts {
		wg.Go(func() {
			at := o.Address
			if known, ok := calls.presence.addressOf(calls.view.State(), table.MemberID(o.Member)); ok {
				at = known
			}
			_, errs[i] = callReadmit.askWith(ctx, calls, caller, rpc.Target{ID: o.Member, Address: at}, readmission{})
		})
	}
	wg.Wait()
	var silent []string
	for i, err := range errs {
		if err == nil {
			return "", true
		}
		if e, refused := errors.AsType[*rpc.Error](err); refused && e.Code == rpc.CodeRefused {
			return e.Text, false
		}
		silent = append(silent, contacts[i].Name)
	}
	return "no leader answers: asked " + strings.Join(silent, ", "), false
}

// voteless reports whether the leader has taken this member's vote. Then it does not matter that its log lacks entries.
func (r *Readmission) voteless(ctx context.Context, others []*other) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*presenceEvery)
	defer cancel()
	for _, o := range others {
		if !o.answered {
			continue
		}
		if _, err := callReadmit.Ask(ctx, r.calls, o.id, readmission{}); err == nil {
			return true
		} else if !errors.Is(err, replica.ErrNotLeader) {
			r.logger.Debug("not readmitted", "member", o.name, "error", err)
		}
	}
	return false
}

func (r *Readmission) handleCalls() {
	callReadmit.Handle(r.calls, func(ctx context.Context, from pki.Peer, q readmission) (None, error) {
		if q.Member == 0 {
			q.Member = table.MemberID(from.ID)
		}
		r.lost.note(q.Member, r.view.State())
		err := r.mayBegin(ctx, q)
		if err == nil {
			r.lost.forget(q.Member)
		}
		return None{}, err
	})
}

// mayBegin returns nil if a member that lost its log may begin an empty one, because it is not a voter. The leader decides.
func (r *Readmission) mayBegin(ctx context.Context, q readmission) error {
	if !r.log.IsLeader() {
		_, err := callReadmit.AskLeader(ctx, r.calls, q)
		if e, ok := errors.AsType[*rpc.Error](err); ok {
			return e // as the leader returned it
		}
		return err
	}
	refusal := &rpc.Error{Code: rpc.CodeRefused, Text: "it is still a voter, but has lost the record of its votes: " + fmt.Sprintf(readmitHint, r.view.State().MemberName(q.Member))}
	if votes(r.view.State(), q.Member) {
		return refusal
	}
	// This member may have lost the leadership, and the new leader may have made the member a voter.
	if err := r.log.replica.Barrier(ctx); err != nil {
		return err
	}
	if votes(r.view.State(), q.Member) {
		return refusal
	}
	return nil
}

// votes reports whether a member votes, by the last committed configuration that is known here.
func votes(s *fsm.State, id table.MemberID) bool {
	voter, _, _ := quorumWithout(s, id)
	return voter
}

// takeVote takes the vote of a member whose log is gone, at the leader. It can be repeated.
func (r *Readmission) takeVote(ctx context.Context, id table.MemberID) error {
	if r.servers == nil || !r.lost.has(id, r.view.State()) {
		return &rpc.Error{Code: rpc.CodeRefused, Text: "it does not report its log as gone"}
	}
	server := pki.MemberID(id).String()
	if err := r.servers.CheckRemove(server); err != nil {
		return &rpc.Error{Code: rpc.CodeRefused, Text: err.Error()}
	}
	if err := r.log.replica.Demote(ctx, server); err != nil {
		return err
	}
	r.logger.Warn("member may begin with an empty log", "member", r.view.State().MemberName(id))
	return nil
}

func (r *Readmission) ReadmitMember(ctx context.Context, name string) (*admin.Member, error) {
	const what = "readmit member"
	_, o, err := r.members.Find(what, name)
	if err != nil {
		return nil, err
	}
	if !r.log.WaitLeader(ctx) {
		return nil, noQuorum(what)
	}
	err = r.votes.change(ctx, changeReadmit, o.ID)
	if e, ok := errors.AsType[*rpc.Error](err); ok && e.Code == rpc.CodeRefused {
		return nil, admin.Refuse(what, o.Name+": "+e.Text, "see rootctl member list")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return r.members.get(o.ID)
}
