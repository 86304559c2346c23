package handoff

import (
	"context"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
)

// This file begins handoffs, and keeps those that are under way. steps.go carries each one out.

const (
	managerTick  = 50 * time.Millisecond
	maxMoving    = 32_768 // handoffs whose peers have not arrived yet
	maxFresh     = 65_536 // peers that are polled
	lateAfter    = 1_000  // ms in one step after which a handoff counts as late
	offerTimeout = 5_000  // ms to wait until the log accepts an intent
	offerAgain   = 2_000  // ms between two proposals of the result of a handoff
	targetSlow   = 3_000  // ms for the peer to arrive at the target
	quietFor     = 30_000 // ms after the redirect in which nothing is sent that could bring the peer back
	freshAgain   = 250    // ms between two checks of a peer that has just sent something
	freshFor     = 5_000  // ms for which it is checked
	behindFor    = 1_500  // ms by which this view may be behind that of another member

	// A peer that has arrived is watched for half a minute, so a drain has very many. A failover has as many fresh ones. Each tick checks
	// watchedPerTick or freshPerTick of them, or as many as it takes to check all in checkedWithin.
	watchedPerTick = 1_024
	freshPerTick   = 256
	checkedWithin  = time.Second
)

// shareOfTick returns how many of some peers a tick checks at most.
func shareOfTick(peers, usual int) int {
	return min(peers, max(usual, peers/int(checkedWithin/managerTick)))
}

// Manager runs the handoffs of this member, and the measurements that precede them (measure.go). One goroutine owns it.
type Manager struct {
	w       *Worker
	moves   map[session.PeerFamily]*move
	moving  []*move         // those of them that need each tick
	watched []*move         // the others, the next to be checked first
	fresh   []freshPeer     // ascending by due
	paths   []*session.Path // scratch space
	job     pace.Job        // that pays for the handoffs
	steps   []fsm.Handoff
	epoch   uint16 // of this member in the log

	runs map[session.PeerFamily]*measurementRun
}

type freshPeer struct {
	s   *session.Session
	due int64
}

// phase is the progress of a handoff.
type phase uint8

const (
	offered phase = iota // proposed to the log
	sent                 // redirected; the target has not reported it yet
	gone                 // the target has the peer; for a while, this member sends nothing that could bring it back
	back                 // taken back: self-redirects remove the path to the target from the client
	cutOff               // gone, but this member has lost the others, and has offered itself
	level                // self-redirects raise the priority of the path
)

// move is one handoff. With target 0 it only raises the priority of a path.
type move struct {
	s           *session.Session
	v6          bool
	target      table.MemberID
	epoch       uint16 // of this member, from the record
	targetEpoch uint16

	phase  phase
	began  int64 // ms, of the phase
	sentAt int64 // ms, of the redirect
	origin session.Origin
	port   uint16 // port of this member that the peer uses
	prio   uint8  // priority of the path before
	pushes int    // self-redirects left to send
	// introduced is set if a RENDEZVOUS moved the peer. Packets from here do not bring such a peer back.
	introduced bool
	next       int64 // ms, of the next self-redirect
	asked      int64 // ms, of the last proposal
	nops       int
}

func (m *move) leaving() *session.Leaving { return &m.s.Leaving[session.Index(m.v6)] }

// NewManager returns a manager that owns the worker.
func NewManager(w *Worker) *Manager {
	w.SendsToLeaving = true
	return &Manager{w: w, moves: map[session.PeerFamily]*move{}, runs: map[session.PeerFamily]*measurementRun{}}
}

// Run moves peers until ctx ends.
func (c *Manager) Run(ctx context.Context) {
	tick := time.NewTicker(managerTick)
	defer tick.Stop()
	for {
		if c.idle() {
			tick.Stop()
			select {
			case <-ctx.Done():
				return
			case <-c.w.wake:
			}
			tick.Reset(managerTick)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		c.w.Begin()
		c.work(c.w.View.State())
		c.w.End()
		c.w.Propose(c.steps)
		c.steps = c.steps[:0]
	}
}

// idle reports whether there is nothing to do. The ticker stops then, because it is the largest CPU cost of an idle process.
func (c *Manager) idle() bool {
	return len(c.moves)+len(c.runs)+len(c.fresh)+len(c.w.hinted)+len(c.w.arrivals) == 0
}

// work runs all steps that are due.
func (c *Manager) work(state *fsm.State) {
	w := c.w
	if m, ok := state.Member(w.Member); ok && m.Epoch != c.epoch {
		c.abandon() // these handoffs belong to an earlier epoch
		c.epoch = m.Epoch
	}
	if w.Fenced.Load() {
		c.abandon()
	}
	c.job = pace.Moves
	if placement.Drains(state, w.Member) {
		c.job = pace.Drain
	}
	w.Pacer.Limit(c.job, placement.RateIfSet(state, "steering_moves_per_second", state.Settings.Steering.MovesPerSecond))
	c.advanceMoves(state)
	c.advanceMeasurements(state)
	c.begin(state)
}

// advanceMoves runs the steps of the handoffs. If many are late, the log or the targets do not keep up, and fewer may begin.
func (c *Manager) advanceMoves(state *fsm.State) {
	const leastLate, lateOneIn = 64, 4
	watched := c.watched[:shareOfTick(len(c.watched), watchedPerTick)]
	due := slices.Concat(c.moving, watched)
	clear(watched)
	c.moving, c.watched = nil, c.watched[len(watched):]
	late := 0
	for _, m := range due {
		key := session.PeerFamily{Peer: m.s.ID.Address, V6: m.v6}
		switch {
		case c.moves[key] != m: // a later handoff has replaced it
		case c.step(state, m):
			delete(c.moves, key)
			m.leaving().To.Store(0)
		case m.phase == gone, m.phase == cutOff:
			c.watched = append(c.watched, m)
		default:
			c.moving = append(c.moving, m)
			if m.phase <= sent && c.w.Now-m.began > lateAfter {
				late++
			}
		}
	}
	if late >= leastLate && late*lateOneIn >= len(c.moving) {
		c.w.Pacer.BackOff(c.job, c.w.Now)
	}
}

func (c *Manager) abandon() {
	for _, m := range c.moves {
		m.leaving().To.Store(0)
		m.leaving().Until.Store(0)
	}
	clear(c.moves)
	c.moving, c.watched = nil, nil
	for key := range c.runs {
		c.endRun(key)
	}
}

// begin starts handoffs. It checks all peers that arrive, and moves as many others as the rate allows.
func (c *Manager) begin(state *fsm.State) {
	for range len(c.w.arrivals) { // no other goroutine receives from it
		c.wait(<-c.w.arrivals)
	}
	for left := shareOfTick(len(c.fresh), freshPerTick); left > 0 && c.fresh[0].due <= c.w.Now; left-- {
		s := c.fresh[0].s
		c.fresh = c.fresh[1:]
		coming := c.checkArrival(state, s)
		here := c.mayBegin() && c.consider(state, s)
		if ago := c.w.Now - s.Spoke.Load(); ago < behindFor || ago < freshFor && (coming || !here) {
			c.wait(s)
			continue
		}
		s.Marks.Set(session.MarkWaits, false)
		if c.w.Now-s.Spoke.Load() < behindFor { // a packet came in the meantime
			c.waitFor(s)
		}
	}
	for len(c.w.hinted) > 0 && c.mayBegin() {
		c.consider(state, <-c.w.hinted)
	}
}

func (c *Manager) mayBegin() bool {
	return len(c.moving) < maxMoving && c.w.Pacer.Allows(c.job, c.w.Now)
}

// checkArrival checks a peer that sent something to this member recently. Another member may have sent it here, and this view may not show that
// yet. It reports whether the peer still has to prove that it receives.
func (c *Manager) checkArrival(state *fsm.State, s *session.Session) (coming bool) {
	w := c.w
	paths := s.AllPaths(c.paths[:0])
	for _, at := range paths {
		if w.Now-at.Heard.Load() > session.ProveFor {
			continue
		}
		switch w.Arrives(s, state, at) {
		case arrived:
			w.Observe(s, at)
		case awaited:
			coming = true
		case NotSent:
			if w.Now <= s.Awaited[session.Family(at.Addr.Addr())].Load() {
				coming = true
				w.RepeatChallenge(s, at)
			}
		}
	}
	clear(paths)
	c.paths = paths[:0]
	return coming
}

// wait checks a peer again soon.
func (c *Manager) wait(s *session.Session) {
	if len(c.fresh) < maxFresh {
		c.fresh = append(c.fresh, freshPeer{s: s, due: c.w.Now + freshAgain})
	} else {
		s.Marks.Set(session.MarkWaits, false)
	}
}

// waitFor polls a peer for a while.
func (c *Manager) waitFor(s *session.Session) {
	s.Spoke.Store(c.w.Now)
	if s.Marks.SetNew(session.MarkWaits) {
		c.wait(s)
	}
}

// consider starts the handoff of a peer if it is due. It reports whether the peer is attached here in the log, so that there was a
// decision.
func (c *Manager) consider(state *fsm.State, s *session.Session) (here bool) {
	var rec table.Record
	w := c.w
	if len(state.Members) < 2 || !state.PeerKeyless(s.ID.Address, &rec) {
		return false
	}
	for _, v6 := range [2]bool{false, true} {
		id, ok := state.Attached(&rec, v6)
		if !ok || id != w.Member || !s.Movable(v6, w.Now) {
			continue
		}
		if c.busy(s) || state.HandoffUnderWay(&rec.Handoff) {
			return false
		}
		here = true
		if w.keepsForRelay(s, v6) && !placement.Drains(state, id) {
			continue
		}
		var measured placement.Measurement // without it, the log's rows and positions decide
		if guess := c.measureIfDue(state, s, &rec, v6); !guess {
			measured = w.measurementOf(state, s, v6)
		}
		to := w.target(state, &rec, v6, measured)
		if to != 0 && wasJustTakenFrom(s, to, w.Now) {
			s.ConsiderSoon(w.Now)
		} else if to != 0 && w.portFits(state, s.Freshest(v6, w.Now), to) {
			c.offer(s, &rec, v6, to)
			return true
		}
		if w.levelDue(state, &rec, v6) {
			c.offer(s, &rec, v6, 0)
			return true
		}
	}
	return here
}

// wasJustTakenFrom reports whether an offer has brought the peer here from a member a moment ago. The log may not show yet that the other
// member has failed, and a handoff to it would leave the peer without a path.
func wasJustTakenFrom(s *session.Session, member table.MemberID, now int64) bool {
	return s.Recovery.HasFormer(member) && s.Recovery.SinceCalled(now) < core.FailureInLog
}

// busy reports whether there is a step for the peer that may not be in the log yet.
func (c *Manager) busy(s *session.Session) bool {
	for _, v6 := range [2]bool{false, true} {
		if m := c.moves[session.PeerFamily{Peer: s.ID.Address, V6: v6}]; m != nil && m.phase != gone {
			return true
		}
	}
	return false
}

// offer proposes the intent to move a peer, or to raise the priority of its path if to is 0.
func (c *Manager) offer(s *session.Session, rec *table.Record, v6 bool, to table.MemberID) {
	c.w.Pacer.Spend(c.job)
	m := &move{s: s, v6: v6, target: to, epoch: placement.EpochOf(rec, v6), began: c.w.Now, prio: rec.Handoff.Prio(v6)}
	if to == 0 {
		m.pushes = fsm.LevelRedirects(rec, v6)
		c.propose(m, fsm.HandoffLevel)
	} else {
		c.propose(m, fsm.HandoffBegin)
	}
	c.moves[session.PeerFamily{Peer: s.ID.Address, V6: v6}] = m
	c.moving = append(c.moving, m)
}

func (c *Manager) propose(m *move, step fsm.HandoffStep) {
	m.asked = c.w.Now
	c.steps = append(c.steps, fsm.Handoff{Address: m.s.ID.Address, Step: step, V6: m.v6, From: c.w.Member, Epoch: m.epoch, Target: m.target})
}
