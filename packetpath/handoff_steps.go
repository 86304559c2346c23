package packetpath

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/vl1"
)

// This file has the steps of one handoff, from its intent in the log to its end.

const (
	pushAgain   = 1_000 // ms between two self-redirects
	pushFirst   = 700   // ms from the NOP that takes a peer back to the first self-redirect; the peer sends HELLO before
	nopAgain    = 300   // ms between two NOPs to a peer that does not answer
	maxNops     = 4
	takeBackFor = 60_000 // ms after which this member stops taking a peer back

	// introduces is the last protocol version whose clients do not know redirects. They move with a RENDEZVOUS that names the root.
	introduces = 4
)

// step runs the next step of a handoff if it is due, and reports whether the handoff is over.
func (c *handoffManager) step(state *fsm.State, m *move) (over bool) {
	var rec table.Record
	if !state.PeerKeyless(m.s.id.Address, &rec) {
		m.leaving().until.Store(0)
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
	if m.pushes > 0 && c.w.now >= m.next {
		c.selfRedirect(state, m)
	}
	return m.pushes == 0
}

// offered waits until the log accepts the intent.
func (c *handoffManager) offered(state *fsm.State, m *move, rec *table.Record) (over bool) {
	h := &rec.Handoff
	switch {
	case m.target == 0 && h.Prio(m.v6) > m.prio && epochOf(rec, m.v6) == m.epoch:
		m.phase, m.next = level, c.w.now
		m.pushes = int(h.Prio(m.v6)-m.prio+1) / 2
		if at := m.s.freshest(m.v6, c.w.now); at != nil {
			m.origin, m.port = at.origin, c.w.root.arrivedBy(at)
		}
		return false
	case m.target != 0 && accepted(state, m, h, c.w.root.member) && epochOf(rec, m.v6) == m.epoch:
		return c.redirect(state, m, rec)
	case c.w.now-m.began > offerTimeout:
		c.w.inc(HandoffsNotAccepted)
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
func (c *handoffManager) redirect(state *fsm.State, m *move, rec *table.Record) (over bool) {
	w := c.w
	t, ok := state.Member(m.target)
	at := m.s.freshest(m.v6, w.now)
	isUp := ok && state.StatusOf(m.target) == fsm.StatusUp && !t.Draining() && w.around.hears(m.target)
	if !isUp || t.PlanetOf(m.v6) == 0 || fsm.ChecksPlanet(rec.Protocol) && t.PlanetOf(m.v6) > rec.Planet || at == nil {
		return c.cancel(m)
	}
	m.targetEpoch, m.origin, m.port = t.Epoch, at.origin, w.root.arrivedBy(at)
	to, ok := endpointFor(state, m.target, m.v6, m.port)
	if !ok {
		return c.cancel(m)
	}
	m.pushes = fsm.SelfRedirects(rec, m.v6)
	m.phase, m.began, m.sentAt = sent, w.now, w.now
	l := m.leaving()
	l.arrived.Store(false)
	l.origin.Store(&m.origin)
	l.to.Store(uint32(m.target))
	m.s.marks.set(markSentTwice, false)
	m.s.reach.SetFormers(0)
	w.revoke(m.s.id.Address)
	w.inc(HandoffsSent)
	if protocol := m.s.protocol(); protocol != 0 && protocol <= introduces {
		m.introduced, m.pushes = true, 0 // the client stays here unless the target answers
		r := vl1.Rendezvous{Peer: w.root.self.Address, Endpoint: to}
		w.seal(m.origin, m.s, vl1.AppendRendezvous(w.packet(m.s.id.Address, vl1.VerbRendezvous), r))
		return false
	}
	l.until.Store(w.now + targetSlow + 2*managerTick.Milliseconds())
	w.sendRedirect(m.origin, m.s, redirectPath(to))
	return false
}

func redirectPath(to netip.AddrPort) vl1.DirectPath {
	return vl1.DirectPath{Flags: vl1.PathRedirect, Endpoint: to}
}

func (w *worker) sendRedirect(on origin, s *session, paths ...vl1.DirectPath) {
	w.seal(on, s, w.redirectPacket(s, paths...))
	s.reach.NoteCalled(w.now)
}

func (w *worker) redirectPacket(s *session, paths ...vl1.DirectPath) vl1.Packet {
	p := vl1.AppendPushDirectPaths(w.packet(s.id.Address, vl1.VerbPushDirectPaths), paths...)
	p.SetHops(1) // with hops 0, the peer would send HELLO to this member again
	return p
}

func (c *handoffManager) cancel(m *move) (over bool) {
	c.w.inc(HandoffsCancelled)
	c.propose(m, fsm.HandoffCancelled)
	return true
}

// serves reports whether the target is still up, in the epoch in which the peer was sent to it.
func serves(state *fsm.State, m *move) bool {
	t, ok := state.Member(m.target)
	return ok && t.Status == fsm.StatusUp && t.Epoch == m.targetEpoch
}

// sent waits until the peer arrives at the target.
func (c *handoffManager) sent(state *fsm.State, m *move, rec *table.Record) (over bool) {
	l := m.leaving()
	id, ok := state.Attached(rec, m.v6)
	switch {
	case l.arrived.Load(), ok && id == m.target:
		c.w.inc(HandoffsConfirmed)
		l.arrived.Store(true)
		if !m.introduced {
			l.until.Store(m.sentAt + quietFor)
		}
		m.phase, m.began = gone, c.w.now
		c.waitFor(m.s) // the other family may follow
	case ok && id != c.w.root.member:
		l.until.Store(0)
		return true // the client moved to a third member by itself
	case !serves(state, m), c.w.now-m.sentAt >= targetSlow:
		c.takeBack(m)
	}
	return false
}

// gone sends nothing to the peer for a while, and takes it back if the target fails.
func (c *handoffManager) gone(state *fsm.State, m *move, rec *table.Record) (over bool) {
	l := m.leaving()
	id, ok := state.Attached(rec, m.v6)
	switch {
	case !serves(state, m):
		c.takeBack(m)
		return false
	case c.w.around.isWithdrawn && slices.Contains(c.w.around.lost, m.target):
		c.offerBack(m)
		return false
	case !m.introduced && l.until.Load() == 0:
		return true // a worker has ended the silence, because the client needs this member again
	case ok && id == m.target:
		if m.s.family(m.v6).Load() != nil {
			m.s.forget(m.v6)
			c.w.revoke(m.s.id.Address)
		}
	case ok && id == c.w.root.member && rec.Handoff.Target != m.target:
		l.until.Store(0)
		return true // the client came back by itself
	}
	if c.w.now-m.sentAt < quietFor {
		return false
	}
	// The log may show late that the target has the peer. Until it does, or the peer is back, this member is the only one that watches the
	// peer.
	at := m.s.freshest(m.v6, c.w.now)
	return !ok || id != c.w.root.member || at != nil && at.heard.Load() > m.sentAt+quietFor
}

// offerBack ends the silence, and lets the client choose. This member is cut off, so no log will tell it whether the target has failed,
// and the client may be cut off together with it.
func (c *handoffManager) offerBack(m *move) {
	l := m.leaving()
	l.until.Store(0)
	l.to.Store(0)
	at := &path{origin: m.origin}
	at.heard.Store(m.sentAt)
	c.w.root.reportSign(reset.MemberLost, m.s, at)
	m.phase, m.began = cutOff, c.w.now
}

// cutOff waits until this member is back. Its sweep then leaves the client out if the log has it at the target.
func (c *handoffManager) cutOff(m *move) (over bool) {
	if c.w.around.isWithdrawn {
		return c.w.now-m.began > takeBackFor
	}
	c.w.sendSign(m.target, reset.Sign{Device: m.s.id.Address, Reason: reset.PassedOn})
	return true
}

// takeBack serves the peer again.
func (c *handoffManager) takeBack(m *move) {
	w := c.w
	l := m.leaving()
	l.until.Store(0)
	l.to.Store(0)
	w.findMain(m.s, m.origin.addr)
	w.inc(HandoffsRolledBack)
	m.phase, m.began, m.next = back, w.now, w.now+pushFirst
	c.nop(m)
	c.propose(m, fsm.HandoffFailed)
}

// nop sends a NOP with hops 0, so that the peer sends HELLO to this member.
func (c *handoffManager) nop(m *move) {
	m.nops++
	c.w.seal(m.origin, m.s, c.w.packet(m.s.id.Address, vl1.VerbNop))
}

// back sends the self-redirects that keep the peer here.
func (c *handoffManager) back(state *fsm.State, m *move, rec *table.Record) (over bool) {
	w := c.w
	if m.s.heard.Load() < m.began && m.nops < maxNops && w.now-m.began >= int64(m.nops)*nopAgain {
		c.nop(m)
	}
	c.resetOnReturn(state, m)
	if m.pushes > 0 && w.now >= m.next {
		c.selfRedirect(state, m)
	}
	ended := rec.Handoff.Target != m.target && !state.LeftBehind(rec, m.v6, w.root.member, m.target)
	if !ended && w.now-m.asked >= offerAgain {
		c.propose(m, fsm.HandoffFailed)
	}
	return m.pushes == 0 && ended || w.now-m.began > takeBackFor
}

// resetOnReturn resets a client that was taken back, as soon as it answers. The self-redirects alone may be too few: after a failover, the
// log can have a lower priority for its path than the client has.
func (c *handoffManager) resetOnReturn(state *fsm.State, m *move) {
	if m.wasReset || m.introduced || !m.s.settled() || state.Settings.RescueRate == 0 {
		return
	}
	if at := m.s.heardSince(m.v6, m.began); at != nil {
		m.wasReset = true
		c.w.root.reportSign(reset.HandoffFailed, m.s, at)
	}
}

// selfRedirect redirects a peer to this member. The client then drops paths of lower priority.
func (c *handoffManager) selfRedirect(state *fsm.State, m *move) {
	w := c.w
	m.pushes--
	m.next = w.now + pushAgain
	if to, ok := endpointFor(state, w.root.member, m.v6, m.port); ok && m.origin.addr.IsValid() {
		w.sendRedirect(m.origin, m.s, redirectPath(to)) // always on the same path: each redirect raises its priority
		w.inc(HandoffSelfRedirects)
	}
}
