package fsm_test

import (
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// prio is the priority of a path as the model reads and writes it.
func prio(h *table.Handoff, v6 bool) *uint8 {
	if v6 {
		return &h.Prio6
	}
	return &h.Prio4
}

// isOldClient reports whether the client is known to be older than 1.2.6.
func isOldClient(r *table.Record) bool {
	return r.Protocol != 0 && slices.Compare([]int{int(r.Major), int(r.Minor), int(r.Revision)}, []int{1, 2, 6}) < 0
}

// pushesToTakeBack returns how many pushes take back a peer whose path has the given priority.
func pushesToTakeBack(r *table.Record, priority int) int {
	if isOldClient(r) {
		return 1
	}
	return min((max(1, priority)+3)/2, 7)
}

// handoff applies one step by these rules, which are part of the log's format. The model's cluster stays below feature level 6.
//
// Clients accept 8 pushes in a row, which ends after 35 s without one. Before 1.2.6 these are 5 pushes and 65 s, and the priority of a
// path stays 1. A step that does not fit the peer's record is refused.
//
//   - Begin needs a peer that is attached to the member in its current epoch, and has no handoff younger than 30 s. The target must be up,
//     not suspect, not draining, and in the peer's planet. After n failures in a row, 60 * 2^(n-1) s must have passed since the last push,
//     five times that for the target that failed, and at most 6 h. With both families attached, the priority must be below 14, unless
//     the member drains. The row must be new, or follow a handoff of the other family and have room for this push and for taking it back.
//   - The change that attaches the peer to the target ends the handoff. The priority rises by 2, a move is counted, and failures are
//     forgotten. One move is forgotten every 20 minutes.
//   - Failed ends the handoff, and counts the pushes that take the peer back. It is also accepted once after the target took the peer
//     and died. Cancelled ends it, and takes its push off the count.
//   - Level needs a path of the other family with a higher priority, and room in the row for half of the difference.
//   - Rescued needs an attached peer without a handoff under way. It counts six pushes, and the path gets priority 9.
//   - When the priority of a path exceeds that of the other family's, the other one becomes 1, because the client forgets that path.
func (m *model) handoff(c fsm.Handoff, now uint32) {
	r, ok := m.peers[c.Address]
	if !ok {
		return
	}
	h := &r.Handoff
	member, epoch := r.V4Member, r.V4Epoch
	if c.V6 {
		member, epoch = r.V6Member, r.V6Epoch
	}
	here := member == c.From && epoch == c.Epoch && m.members[c.From].epoch == c.Epoch
	since := max(0, int64(now)-int64(h.At))
	under := h.Target != 0 && since < 30
	room, rowEndsAfter := 8, int64(35)
	if isOldClient(&r) {
		room, rowEndsAfter = 5, 65
	}
	newRow := h.At == 0 || since >= rowEndsAfter
	if !newRow {
		room -= int(h.Pushes)
	}
	back := pushesToTakeBack(&r, int(*prio(h, c.V6)))
	faded := h.Moves - uint8(min(since/1200, int64(h.Moves)))
	switch c.Step {
	case fsm.HandoffBegin:
		to := m.members[c.Target]
		hold := int64(60)
		for i := uint8(1); i < h.Fails; i++ {
			hold = min(2*hold, 1<<20)
		}
		if h.Failed == c.Target {
			hold *= 5
		}
		switch {
		case !here, under, to.status != fsm.StatusUp, to.drain != 0, m.silence(to) >= 10_000, !to.listed, m.planet == 0, r.Planet < m.planet,
			h.Fails > 0 && since < min(hold, 21_600),
			!isOldClient(&r) && *prio(h, c.V6) > 13 && m.members[c.From].drain == 0 && m.attachedIn(r, !c.V6),
			!newRow && (h.V6 == c.V6 || h.Fails > 0 || room < 1+back):
			return
		}
		if h.Pushes++; newRow {
			h.Pushes = 1
		}
		h.Target, h.From, h.V6, h.At, h.Moves = c.Target, c.From, c.V6, now, faded
	case fsm.HandoffRescued:
		if !here || under {
			return
		}
		if newRow {
			h.Pushes = 0
		}
		h.Pushes, h.At, h.Moves = uint8(min(int(h.Pushes)+6, 255)), now, faded
		m.redirected(&r, c.V6, 9)
	case fsm.HandoffLevel:
		mine, other := max(1, *prio(h, c.V6)), max(1, *prio(h, !c.V6))
		n := min((int(other)-int(mine)+1)/2, 7)
		if !here || under || isOldClient(&r) || other <= mine || n > room {
			return
		}
		if newRow {
			h.Pushes = 0
		}
		h.Pushes, h.At, h.Moves = h.Pushes+uint8(n), now+uint32(n)-1, faded
		*prio(h, c.V6) = min(other, mine+uint8(2*n))
	default:
		late := c.Step == fsm.HandoffFailed && h.Target == 0 && h.From == c.From && h.V6 == c.V6 && member == c.Target &&
			h.Failed != c.Target && (epoch != m.members[member].epoch || len(m.members) == 0 || m.members[member].status == 0)
		if m.members[c.From].epoch != c.Epoch || !late && (h.Target != c.Target || h.From != c.From || h.V6 != c.V6) {
			return
		}
		if late {
			back = pushesToTakeBack(&r, int(*prio(h, c.V6))-2)
		}
		h.Target = 0
		if c.Step == fsm.HandoffCancelled {
			h.Pushes -= min(1, h.Pushes)
			break
		}
		m.redirected(&r, c.V6, uint8(2*back+1))
		h.Pushes, h.At, h.Moves, h.Fails, h.Failed = h.Pushes+uint8(back), now+uint32(back), faded, h.Fails+1, c.Target
	}
	m.peers[c.Address] = r
}

// attachedIn reports whether a peer is attached in a family, in the member's current epoch.
func (m *model) attachedIn(r table.Record, v6 bool) bool {
	member, epoch, ok := r.V4Member, r.V4Epoch, r.V4.IsValid()
	if v6 {
		member, epoch, ok = r.V6Member, r.V6Epoch, r.V6.IsValid()
	}
	return ok && m.members[member].status != 0 && m.members[member].epoch == epoch
}

// redirected sets the priority of a path, and resets that of the other family if it is lower.
func (m *model) redirected(r *table.Record, v6 bool, priority uint8) {
	if isOldClient(r) {
		return
	}
	h := &r.Handoff
	*prio(h, v6) = priority
	if *prio(h, !v6) < *prio(h, v6) {
		*prio(h, !v6) = 0
	}
}

// attached updates the handoff state after an attachment.
func (m *model) attached(r *table.Record, before table.MemberID, epoch uint16, c fsm.Change, v6 bool, now uint32) {
	h := &r.Handoff
	arrived := h.Target == c.Member && h.V6 == v6
	if arrived && (c.Member != before || c.Epoch != epoch) {
		m.redirected(r, v6, max(1, *prio(h, v6))+2)
		h.Moves = h.MovesAt(now) + 1
		h.Target, h.Fails, h.Failed = 0, 0, 0
	} else if h.V6 == v6 && (c.Member != before || c.Epoch != epoch) {
		h.Target = 0
	}
	if before == 0 || before == c.Member {
		return
	}
	if *prio(h, v6) > 1 && !arrived && h.Failed != before {
		*prio(h, v6) = 0
	}
	if v6 {
		h.Since6 = now
	} else {
		h.Since4 = now
	}
}
