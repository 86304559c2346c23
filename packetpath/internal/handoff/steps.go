package handoff

import (
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/vl1"
)

// This file has the steps of one handoff, from its intent in the log to its end.

const (
	pushAgain   = 1_000 // ms between two self-redirects
	pushFirst   = 700   // ms from the NOP that takes a peer back to the first self-redirect; the peer sends HELLO before
	nopAgain    = 300   // ms between two NOPs to a peer that does not answer
	maxNops     = 4
	takeBackFor = 60_000 // ms after which this member stops taking a peer back
)

// step runs the next step of a handoff if it is due, and reports whether the handoff is over.
func (c *Manager) step(state *fsm.State, m *move) (over bool) {
	var rec table.Record
	if !state.PeerKeyless(m.s.ID.Address, &rec) {
		m.leaving().Until.Store(0)
		return true
	}
	switch m.phase {
	case offered:
		return c.offered(state, m, &rec)
	case sent:
		return c.sent(state, m, &rec)
	case gone:
		return c.gone(state, m, &rec)
	case back:
		return c.back(state, m, &rec)
	case cutOff:
		return c.cutOff(m)
	}
	if m.pushes > 0 && c.w.Now >= m.next {
		c.selfRedirect(state, m)
	}
	return m.pushes == 0
}

// offered waits until the log accepts the intent.
func (c *Manager) offered(state *fsm.State, m *move, rec *table.Record) (over bool) {
	h := &rec.Handoff
	switch {
	case m.target == 0 && h.Prio(m.v6) > m.prio && placement.EpochOf(rec, m.v6) == m.epoch:
		m.phase, m.next = level, c.w.Now
		m.pushes = int(h.Prio(m.v6)-m.prio+1) / 2
		if at := m.s.Freshest(m.v6, c.w.Now); at != nil {
			m.origin, m.port = at.Origin, c.w.ArrivedBy(at)
		}
		return false
	case m.target != 0 && accepted(state, m, h, c.w.Member) && placement.EpochOf(rec, m.v6) == m.epoch:
		return c.redirect(state, m, rec)
	case c.w.Now-m.began > offerTimeout:
		c.w.Inc(stats.HandoffsNotAccepted)
		c.waitFor(m.s)
		return true
	}
	return false
}

// accepted reports whether the log has the intent of m, and it has not expired.
func accepted(state *fsm.State, m *move, h *table.Handoff, self table.MemberID) bool {
	return h.Target == m.target && h.From == self && h.V6 == m.v6 && state.HandoffUnderWay(h)
}

// redirect sends the peer to the target, after it checked again that the target can take it.
func (c *Manager) redirect(state *fsm.State, m *move, rec *table.Record) (over bool) {
	w := c.w
	t, ok := state.Member(m.target)
	at := m.s.Freshest(m.v6, w.Now)
	isUp := ok && state.StatusOf(m.target) == fsm.StatusUp && !t.Draining() && w.Around.Hears(m.target)
	if !isUp || t.PlanetOf(m.v6) == 0 || fsm.ChecksPlanet(rec.Protocol) && t.PlanetOf(m.v6) > rec.Planet || at == nil {
		return c.cancel(m)
	}
	m.targetEpoch, m.origin, m.port = t.Epoch, at.Origin, w.ArrivedBy(at)
	to, ok := placement.EndpointFor(state, m.target, m.v6, m.port)
	if !ok {
		return c.cancel(m)
	}
	m.pushes = fsm.SelfRedirects(rec, m.v6)
	m.phase, m.began, m.sentAt = sent, w.Now, w.Now
	l := m.leaving()
	l.Arrived.Store(false)
	l.Origin.Store(&m.origin)
	l.To.Store(uint32(m.target))
	m.s.Marks.Set(session.MarkSentTwice, false)
	m.s.Recovery.SetFormers(0)
	w.Revoke(m.s.ID.Address)
	w.Inc(stats.HandoffsSent)
	if protocol := m.s.Protocol(); protocol != 0 && protocol <= session.Introduces {
		m.introduced, m.pushes = true, 0 // the client stays here unless the target answers
		r := vl1.Rendezvous{Peer: w.Self.Address, Endpoint: to}
		w.Seal(m.origin, m.s, vl1.AppendRendezvous(w.Packet(m.s.ID.Address, vl1.VerbRendezvous), r))
		return false
	}
	l.Until.Store(w.Now + targetSlow + 2*managerTick.Milliseconds())
	w.SendRedirect(m.origin, m.s, core.RedirectTo(to))
	return false
}

func (c *Manager) cancel(m *move) (over bool) {
	c.w.Inc(stats.HandoffsCancelled)
	c.propose(m, fsm.HandoffCancelled)
	return true
}

// serves reports whether the target is still up, in the epoch in which the peer was sent to it.
func serves(state *fsm.State, m *move) bool {
	t, ok := state.Member(m.target)
	return ok && t.Status == fsm.StatusUp && t.Epoch == m.targetEpoch
}

// sent waits until the peer arrives at the target.
func (c *Manager) sent(state *fsm.State, m *move, rec *table.Record) (over bool) {
	l := m.leaving()
	id, ok := state.Attached(rec, m.v6)
	switch {
	case l.Arrived.Load(), ok && id == m.target:
		c.w.Inc(stats.HandoffsConfirmed)
		l.Arrived.Store(true)
		if !m.introduced {
			l.Until.Store(m.sentAt + quietFor)
		}
		m.phase, m.began = gone, c.w.Now
		c.waitFor(m.s) // the other family may follow
	case ok && id != c.w.Member:
		l.Until.Store(0)
		return true // the client moved to a third member by itself
	case !serves(state, m), c.w.Now-m.sentAt >= targetSlow:
		c.takeBack(m)
	}
	return false
}

// gone leaves the peer to the target for a while, and takes it back if the target fails.
func (c *Manager) gone(state *fsm.State, m *move, rec *table.Record) (over bool) {
	l := m.leaving()
	id, ok := state.Attached(rec, m.v6)
	switch {
	case !serves(state, m) && c.isAtThirdMember(state, m, rec):
		l.Until.Store(0)
		return true
	case !serves(state, m):
		c.takeBack(m)
		return false
	case c.w.Around.IsWithdrawn && slices.Contains(c.w.Around.Lost, m.target):
		c.offerBack(m)
		return false
	case !m.introduced && l.Until.Load() == 0:
		return true // a worker has ended the silence, because the client needs this member again
	case ok && id == m.target:
		if m.s.Family(m.v6).Load() != nil {
			m.s.Forget(m.v6)
			c.w.Revoke(m.s.ID.Address)
		}
	case ok && id == c.w.Member && rec.Handoff.Target != m.target:
		l.Until.Store(0)
		return true // the client came back by itself
	}
	if c.w.Now-m.sentAt < quietFor {
		return false
	}
	// The log may show late that the target has the peer. Until it does, or the peer is back, this member is the only one that watches the
	// peer.
	at := m.s.Freshest(m.v6, c.w.Now)
	return !ok || id != c.w.Member || (at != nil && at.Heard.Load() > m.sentAt+quietFor)
}

// isAtThirdMember reports whether the failover from the target has brought the peer to another member. Its pins outrank the self-redirects
// of this one. These would only move the peer in the log, and then no member would watch the path that it uses.
func (c *Manager) isAtThirdMember(state *fsm.State, m *move, rec *table.Record) bool {
	id, ok := state.Attached(rec, m.v6)
	return ok && id != c.w.Member && id != m.target
}

// offerBack ends the silence, and lets the client choose. This member is cut off, so no log will tell it whether the target has failed,
// and the client may be cut off together with it.
func (c *Manager) offerBack(m *move) {
	l := m.leaving()
	l.Until.Store(0)
	l.To.Store(0)
	at := &session.Path{Origin: m.origin}
	at.Heard.Store(m.sentAt)
	c.w.Repairer.Offer(recovery.MemberLost, m.s, at)
	m.phase, m.began = cutOff, c.w.Now
}

// cutOff waits until this member is back. If the log has the client at the target, that member must reset it then.
func (c *Manager) cutOff(m *move) (over bool) {
	if c.w.Around.IsWithdrawn {
		return c.w.Now-m.began > takeBackFor
	}
	c.w.Repairer.PassOn(m.target, recovery.MemberBack, m.s.ID.Address)
	return true
}

// takeBack serves the peer again.
func (c *Manager) takeBack(m *move) {
	w := c.w
	l := m.leaving()
	l.Until.Store(0)
	l.To.Store(0)
	w.FindMain(m.s, m.origin.Addr)
	m.s.Recovery.NoteFormer(m.target) // after a failover, the self-redirects may be too few for the priority of that path
	w.Inc(stats.HandoffsRolledBack)
	m.phase, m.began, m.next = back, w.Now, w.Now+pushFirst
	c.nop(m)
	c.propose(m, fsm.HandoffFailed)
}

// nop sends a NOP with hops 0, so that the peer sends HELLO to this member.
func (c *Manager) nop(m *move) {
	m.nops++
	c.w.Seal(m.origin, m.s, c.w.Packet(m.s.ID.Address, vl1.VerbNop))
}

// back sends the self-redirects that keep the peer here.
func (c *Manager) back(state *fsm.State, m *move, rec *table.Record) (over bool) {
	w := c.w
	if c.isAtThirdMember(state, m, rec) {
		m.pushes, m.nops = 0, maxNops
	}
	if m.s.Heard.Load() < m.began && m.nops < maxNops && w.Now-m.began >= int64(m.nops)*nopAgain {
		c.nop(m)
	}

	if m.pushes > 0 && w.Now >= m.next {
		c.selfRedirect(state, m)
	}
	ended := rec.Handoff.Target != m.target && !state.LeftBehind(rec, m.v6, w.Member, m.target)
	if !ended && w.Now-m.asked >= offerAgain {
		c.propose(m, fsm.HandoffFailed)
	}
	return m.pushes == 0 && ended || w.Now-m.began > takeBackFor
}

// selfRedirect redirects a peer to this member. The client then drops paths of lower priority.
func (c *Manager) selfRedirect(state *fsm.State, m *move) {
	w := c.w
	m.pushes--
	m.next = w.Now + pushAgain
	if to, ok := placement.EndpointFor(state, w.Member, m.v6, m.port); ok && m.origin.Addr.IsValid() {
		w.SendRedirect(m.origin, m.s, core.RedirectTo(to)) // always on the same path: each redirect raises its priority
		w.Inc(stats.HandoffSelfRedirects)
	}
}
