package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/link"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/wait"
)

const (
	callHeard Call[heardQuestion, heardAnswer] = "heard/1"
	callReach Call[heardQuestion, bool]        = "reach/1" // whether that member answers a call; since quietLevel

	detectEvery = 250 * time.Millisecond // while a member is silent
	// heardSlack is the tolerance for the silence that other members report. The link probes once a second.
	heardSlack = time.Second
	// missedAfter is how long a member may take to start after this one.
	missedAfter = 10 * time.Second
	// reachWithin is how long the leader waits for a member that calls a third one.
	reachWithin = 3 * time.Second
)

type heardQuestion struct {
	Member uint16 `json:"member"`
}

type heardAnswer struct {
	Silence time.Duration `json:"silence_ns"` // since the last packet of that member
	Ever    bool          `json:"ever"`
	// MayBeLoss means that the loss on the way to that member explains the silence. Members before quietLevel never say so.
	MayBeLoss bool `json:"may_be_loss,omitempty"`
}

// confirms reports whether a witness has lost the member, too.
func (a heardAnswer) confirms(lostAfter time.Duration) bool {
	return !a.Ever || a.Silence >= lostAfter-heardSlack && !a.MayBeLoss
}

// detector is the failure detector. The leader hears all members every second over the link, so it finds dead members long before their
// health reports are missed. It acts only if most of the others hear nothing either: the cause could also be a broken connection between
// two members. They probe a member as soon as the leader misses it. A silence does not count while the measured loss explains it.
type detector struct {
	self
	link  *link.Link
	began map[table.MemberID]seen
}

// seen records when this process first saw an epoch of a member. Packets from earlier epochs do not count.
type seen struct {
	epoch uint16
	since time.Time
}

func (d *detector) handleCalls() {
	callHeard.Handle(d.calls, func(_ context.Context, _ pki.Peer, q heardQuestion) (heardAnswer, error) {
		silence, ever := d.link.Silence(q.Member)
		return heardAnswer{silence, ever, d.link.MayBeLoss(q.Member)}, nil
	})
	callReach.Handle(d.calls, func(ctx context.Context, _ pki.Peer, q heardQuestion) (bool, error) {
		_, err := callStats.Ask(ctx, d.calls, table.MemberID(q.Member), None{})
		return err == nil, nil
	})
}

// othersReach reports whether a member answers the call of any other member.
func (d *detector) othersReach(ctx context.Context, id table.MemberID) bool {
	ctx, cancel := context.WithTimeout(ctx, reachWithin)
	defer cancel()
	replies := callReach.askOthers(ctx, d.calls, d.view.State(), id, heardQuestion{uint16(id)})
	return slices.ContainsFunc(replies, func(r reply[bool]) bool { return r.err == nil && r.answer })
}

func (d *detector) run(ctx context.Context) error {
	for wait.For(ctx, d.pause()) {
		state := d.view.State()
		after := state.Settings.MemberLostAfter
		maps.DeleteFunc(d.began, func(id table.MemberID, _ seen) bool { return state.IsRemoved(id) })
		for i := range state.Members {
			o := &state.Members[i]
			if o.ID == d.id || o.Status != fsm.StatusUp {
				delete(d.began, o.ID)
				continue
			}
			if d.began[o.ID].epoch != o.Epoch {
				d.began[o.ID] = seen{o.Epoch, time.Now()}
			}
			if after > 0 && time.Since(d.began[o.ID].since) > after && d.log.IsLeader() && d.silent(state, o, after) {
				d.declareDown(ctx, state, o, after)
			}
		}
	}
	return nil
}

// pause returns the time until the next look. While the others are heard, that is when the first of them could be lost.
func (d *detector) pause() time.Duration {
	pause, after := wait.UntilTick(wait.Rest), d.view.State().Settings.MemberLostAfter
	for id := range d.began {
		silence, ever := d.link.Silence(uint16(id))
		switch {
		case after == 0 || !ever:
		case silence < after:
			pause = min(pause, after-silence)
		default:
			pause = min(pause, detectEvery)
		}
	}
	return pause
}

// silent reports whether a member has been silent for the given time. After a restart of all members, this process may never have heard it.
// Then its health reports in the log count too, because only the link may be blocked.
func (d *detector) silent(state *fsm.State, o *fsm.Member, after time.Duration) bool {
	silence, ever := d.link.Silence(uint16(o.ID))
	if !ever {
		return time.Since(d.began[o.ID].since) > missedAfter && state.Silence(o) > missedAfter
	}
	return silence >= after && !d.link.MayBeLoss(uint16(o.ID))
}

// declareDown asks the other members, and declares the silent one down if most of them do not hear it either.
func (d *detector) declareDown(ctx context.Context, state *fsm.State, o *fsm.Member, after time.Duration) {
	asking, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	witnesses := []table.MemberID{d.id}
	others := callHeard.askOthers(asking, d.calls, state, o.ID, heardQuestion{uint16(o.ID)})
	for _, r := range others {
		if r.err == nil && r.answer.confirms(after) {
			witnesses = append(witnesses, r.member.ID)
		}
	}
	up := len(others) + 1
	if len(witnesses) <= up/2 {
		return
	}
	slices.Sort(witnesses)
	if _, err := d.log.Propose(ctx, &fsm.MemberDown{ID: o.ID, Epoch: o.Epoch, Cause: fsm.DownLost, Witnesses: witnesses}); err != nil {
		d.logger.Warn("lost member not declared down", "member", o.Name, "error", err)
		return
	}
	d.logger.Warn("member is lost", "member", o.Name, "witnesses", len(witnesses), "others", up)
}
