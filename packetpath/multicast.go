package packetpath

import (
	"encoding/binary"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// A client sends MULTICAST_LIKE for every group that it is in, every one or two minutes. It sends MULTICAST_GATHER when it has a message for a
// group, and gets some members of it. The answers need not be complete, so the subscriptions are not in the log: after a restart the
// table fills again within two minutes.
//
// Each group has two home members. Every member sends the subscriptions that it receives to both (multicast_likes.go), and asks both when
// a client gathers.

// gather answers with members of a multicast group.
func (w *worker) gather(s *session, p vl1.Packet, from origin) {
	g, err := vl1.DecodeMulticastGather(p)
	if err != nil {
		w.inc(BadPacket)
		return
	}
	l := &w.root.limits
	if !w.takeGathers(s, 1) {
		return
	}
	if w.budget == unlimited {
		w.gatherAtHome(s.id.Address, p.ID(), &g.Group, l.gatherLimit(&g))
	}
	var space [maxGathered]vl1.Address
	total, members := w.gathered(s.id.Address, &g, space[:0])
	if len(members) == 0 {
		return
	}
	w.chargeGathered(s, len(members))
	reply := vl1.AppendOKGather(w.packet(s.id.Address, vl1.VerbOK), p.ID(), g.Group, uint32(total), members)
	if w.answer(from, s, reply) {
		w.inc(GatherAnswered)
	}
}

// takeGathers takes n tokens of a peer's limit for GATHERs. With n = 0, it only checks that the peer has no debt.
func (w *worker) takeGathers(s *session, n int) bool {
	l := &w.root.limits
	if s.gathers.Take(w.now, n, l.GatherRate, l.GatherBurst) {
		return true
	}
	w.inc(GatherLimited)
	w.limitedPeer(LimitGathers, s.id.Address)
	return false
}

// chargeGathered counts a long answer as several GATHERs. A scan needs thousands of answers with one address or none. Anybody can ask, so
// that rate must not hold for answers that are 24 times as large as the request.
func (w *worker) chargeGathered(s *session, addresses int) {
	s.gathers.charge(addresses/addressesPerGather, w.root.limits.GatherRate)
}

// gathered appends the members of a group that this member knows.
func (w *worker) gathered(asker vl1.Address, g *vl1.Gather, space []vl1.Address) (total int, members []vl1.Address) {
	want := w.root.limits.gatherLimit(g)
	total, members = w.root.groups.Gather(g.Group, asker, want, w.now, w.random.Uint64(), space)
	if a, ok := w.resolver(&g.Group, asker); ok && !slices.Contains(members, a) {
		total, members = total+1, append(members[:min(len(members), max(want, 1)-1)], a)
	}
	return total, members
}

// gatherLimit returns how many members an answer may have.
func (l *Limits) gatherLimit(g *vl1.Gather) int {
	return min(int(min(g.Limit, maxGathered)), l.GatherMax) // a limit of 2^31 or more is negative as an int of 32 bits
}

// homes returns the members that keep a multicast group: the two that win rendezvous hashing over all members that are up. When a member
// comes or goes, one of the two homes stays the same, so no subscription is missed.
func homes(state *fsm.State, g *vl1.Group) (first, second table.MemberID) {
	var best, next uint64
	for i := range state.Members {
		m := &state.Members[i]
		if m.Status != fsm.StatusUp {
			continue
		}
		h := mix(g.Network ^ uint64(m.ID)<<48)
		h = mix(h ^ uint64(binary.BigEndian.Uint32(g.MAC[:4]))<<32 ^ uint64(g.ADI))
		h = mix(h ^ uint64(binary.BigEndian.Uint16(g.MAC[4:])))
		switch {
		case h >= best:
			first, second, best, next = m.ID, first, h, best
		case h >= next:
			second, next = m.ID, h
		}
	}
	return first, second
}

// mix is the finalizer of splitmix64. It has no seed, because all members must compute the same value.
func mix(x uint64) uint64 {
	x ^= x >> 30
	x *= 0xbf58476d1ce4e5b9
	x ^= x >> 27
	x *= 0x94d049bb133111eb
	return x ^ x>>31
}

// gatherAtHome asks the homes of the group. This member passes each of their answers to the client as one more OK.
func (w *worker) gatherAtHome(asker vl1.Address, requestID uint64, g *vl1.Group, limit int) {
	state := w.root.view.State()
	if w.link == nil || len(state.Members) < 2 {
		return
	}
	first, second := homes(state, g)
	for _, m := range [2]table.MemberID{first, second} {
		if m == w.root.member || m == 0 {
			continue
		}
		var space [64]byte
		b := binary.BigEndian.AppendUint64(asker.Append(space[:0]), requestID)
		w.notify(m, kindGather, binary.BigEndian.AppendUint16(g.Append(b), uint16(limit)))
	}
}

func (w *worker) gatherForMember(from table.MemberID, b []byte) {
	if len(b) != vl1.AddressLen+8+vl1.GroupLen+2 {
		return
	}
	g := vl1.GroupList(b[13:]).At(0)
	var space [maxGathered]vl1.Address
	limit := min(int(binary.BigEndian.Uint16(b[31:])), w.root.limits.GatherMax, len(space))
	total, members := w.root.groups.Gather(g, vl1.AddressFrom(b), limit, w.now, w.random.Uint64(), space[:0])
	if len(members) == 0 {
		return
	}
	var body [1400]byte
	reply := append(body[:0], b[:13+vl1.GroupLen]...)
	reply = binary.BigEndian.AppendUint32(reply, uint32(total))
	for _, m := range members {
		reply = m.Append(reply)
	}
	w.notify(from, kindGathered, reply)
}

func (w *worker) gatheredAtMember(b []byte) {
	const head = vl1.AddressLen + 8 + vl1.GroupLen + 4
	if len(b) < head {
		return
	}
	s := w.root.sessions.get(vl1.AddressFrom(b))
	if s == nil {
		return
	}
	at := s.route(w.now)
	if at == nil {
		return
	}
	var space [maxGathered]vl1.Address
	members := space[:0]
	for m := b[head:]; len(m) >= vl1.AddressLen && len(members) < len(space); m = m[vl1.AddressLen:] {
		members = append(members, vl1.AddressFrom(m))
	}
	isAllowed := w.takeGathers(s, 0) // the peer may have sent many requests before the first answer was charged
	w.chargeGathered(s, len(members))
	if !isAllowed {
		return
	}
	p := w.packet(s.id.Address, vl1.VerbOK)
	p = vl1.AppendOKGather(p, binary.BigEndian.Uint64(b[5:]), vl1.GroupList(b[13:]).At(0), binary.BigEndian.Uint32(b[31:]), members)
	w.seal(at.origin, s, p)
	w.inc(GatherAnswered)
}
