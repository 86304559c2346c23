package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/wait"
)

// A membership ends permanently in two ways: the cluster removes the member, or a restore starts a new epoch without it. A member that was
// down learns this from the first member that it reaches. It then stops, because its view of the peers gets no more updates.

const (
	contactTimeout = time.Second      // how long a starting member waits for the others before it serves without them
	notifyEvery    = 15 * time.Second // between attempts to reach members of the previous epoch

	// stayToAnswer is how long a member runs after it has removed itself. Its answer first waits for a log that it can no longer write.
	stayToAnswer = storeAnswerWithin + 2*time.Second
	refusalPoll  = 50 * time.Millisecond
)

// removedHint is how a removed member comes back.
const removedHint = "this server cannot rejoin: to bring the machine back, empty the data directory and join with a new token (on a server: rootctl token create)"

// expulsion records why this member must leave the cluster. Any goroutine may use it.
type expulsion struct {
	dir      *datadir.Dir
	keychain *pki.Keychain
	logger   *slog.Logger
	why      chan error // holds the first reason

	refused   atomic.Bool               // another member has refused this one as removed
	expecting atomic.Int32              // running commands that remove this member
	answered  atomic.Pointer[time.Time] // when the last of them ended; nil: there was none
}

// expect is for a command that removes this member. The member keeps running until the command has called finish and has sent its answer.
// The context ends when another member refuses this one.
func (e *expulsion) expect(ctx context.Context) (_ context.Context, finish func()) {
	e.expecting.Add(1)
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		defer cancel()
		wait.Until(ctx, refusalPoll, e.refused.Load)
	})
	return ctx, func() {
		cancel()
		watching.Wait()
		e.answered.Store(new(time.Now()))
		e.expecting.Add(-1)
	}
}

// mayStop reports whether all commands that remove this member have had the time to answer.
func (e *expulsion) mayStop() bool {
	if e.expecting.Load() > 0 {
		return false
	}
	answered := e.answered.Load()
	return answered == nil || time.Since(*answered) >= stayToAnswer
}

func (e *expulsion) note(err error) {
	select {
	case e.why <- err:
	default:
	}
}

// checkRefusal records the error of a call if it shows that this member was removed.
func (e *expulsion) checkRefusal(err error) {
	if r, ok := errors.AsType[*mux.Refusal](err); ok && r.Code == mux.NotAdmitted && errors.Is(err, pki.ErrNotAdmitted) {
		e.refused.Store(true)
		e.note(err)
	}
}

// superseded records that another member belongs to a newer epoch of the cluster.
func (e *expulsion) superseded(p pki.Peer) {
	own := e.keychain.Load().Credential.Self().Epoch
	e.note(fmt.Errorf("%w: this server belongs to epoch %v of the cluster; %v belongs to epoch %v, which does not include this server", datadir.ErrSuperseded, own, p, p.Epoch))
}

func (e *expulsion) run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case err := <-e.why:
		wait.Until(ctx, refusalPoll, e.mayStop)
		return e.end(err)
	}
}

// check makes the same check as run, but returns at once.
func (e *expulsion) check() error {
	select {
	case err := <-e.why:
		return e.end(err)
	default:
		return nil
	}
}

// end returns why the member stops, with a hint. If its epoch is over, later starts are refused, too.
func (e *expulsion) end(err error) error {
	if !errors.Is(err, datadir.ErrSuperseded) {
		return &Hinted{fmt.Errorf("%w: %w", replica.ErrRemoved, err), removedHint}
	}
	if err := e.dir.SetSuperseded(err.Error(), time.Now()); err != nil {
		e.logger.Error("cannot record the end of the epoch", "error", err)
	}
	return &Hinted{err, datadir.SupersededAdvice}
}

// checkEpoch refuses a log whose epoch differs from that of the certificate.
func (e *expulsion) checkEpoch(s *fsm.State) error {
	own := e.keychain.Load().Credential.Self().Epoch
	if s.Cluster.Bootstrapped() && s.Cluster.Epoch != own {
		return &Hinted{
			fmt.Errorf("the log in %s belongs to epoch %v of the cluster, the certificate of %v", e.dir.RaftDir(), s.Cluster.Epoch, own),
			"one of the two was replaced: put the right pair back from a backup, or join again in a new directory",
		}
	}
	return nil
}

// checkRemoved contacts the other members before this one serves, to learn whether it was removed. If they do not answer soon, it serves from its
// own log.
func (e *expulsion) checkRemoved(ctx context.Context, m *mux.Mux, s *fsm.State, self table.MemberID) error {
	ctx, cancel := context.WithTimeout(ctx, contactTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, o := range s.Members {
		if o.ID == self || o.Address == "" {
			continue
		}
		wg.Go(func() {
			if conn, err := m.Dial(ctx, mux.RPC, o.Address, pki.MemberID(o.ID)); err == nil {
				_ = conn.Close()
			}
		})
	}
	wg.Wait()
	return e.check()
}

// notifyFormer stops members of the previous epoch if they start again. Only the member that restored the cluster has their
// addresses. spares may be nil.
func (e *expulsion) notifyFormer(ctx context.Context, m *mux.Mux, view *fsm.View, spares func(*fsm.State) bool) error {
	waiting := slices.Clone(e.dir.Meta.Former)
	for len(waiting) > 0 {
		if spares == nil || !spares(view.State()) {
			waiting = slices.DeleteFunc(waiting, func(f datadir.Contact) bool { return e.notify(ctx, m, view.State(), f) })
		}
		if !wait.For(ctx, notifyEvery) {
			break
		}
	}
	return nil
}

// notify reports whether the former member got the message.
func (e *expulsion) notify(ctx context.Context, m *mux.Mux, s *fsm.State, f datadir.Contact) bool {
	if slices.ContainsFunc(s.Members, func(o fsm.Member) bool { return o.Address == f.Address }) {
		return false // another member has its address
	}
	ctx, cancel := context.WithTimeout(ctx, contactTimeout)
	defer cancel()
	err := m.NotifySuperseded(ctx, f.Address)
	if err == nil {
		e.logger.Warn("member of the previous epoch was running: stopped it", "member", f.Name, "address", f.Address)
		return true
	}
	if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" {
		e.logger.Debug("former member not notified", "member", f.Name, "error", err)
	}
	return false
}

// Hinted is an error with a hint: what to do about it.
type Hinted struct {
	Err  error
	Text string
}

func (h *Hinted) Error() string { return h.Err.Error() }
func (h *Hinted) Unwrap() error { return h.Err }
func (h *Hinted) Hint() string  { return h.Text }
