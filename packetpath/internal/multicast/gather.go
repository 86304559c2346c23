// Package multicast keeps the subscriptions to multicast groups, and answers for them.
//
// A client sends MULTICAST_LIKE for every group that it is in, every one or two minutes. It sends MULTICAST_GATHER when it has a message for a
// group, and gets some members of it. The answers need not be complete, so the subscriptions are not in the log: after a restart the
// table fills again within two minutes.
//
// Each group has two home members. Every member sends the subscriptions that it receives to both (likes.go), and asks both when
// a client gathers. The group for ARP of an assigned address is an exception (arp.go).
package multicast

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Groups is the state that all workers share.
type Groups struct {
	shared        *core.Shared
	Subscriptions *GroupTable
	HasServices   bool // the root has addresses of its own in networks; set it before the workers start
	likes         likeOutbox
	sharedLikes   sharedLikes
}

// New returns the groups of a member.
func New(shared *core.Shared, subscriptions *GroupTable) *Groups {
	return &Groups{shared: shared, Subscriptions: subscriptions}
}

// Worker is the part of a goroutine's worker that deals with multicast.
type Worker struct {
	*core.Worker
	*Groups
	outgoing [gatheredHead + MaxGathered*vl1.AddressLen]byte // the message to another member that is being built
}

// gatheredHead is the length of a [core.KindGathered] without its members: the asker, the ID of its request, the group and its size.
const gatheredHead = vl1.AddressLen + 8 + vl1.GroupLen + 4

// Gather answers with members of a multicast group. It returns false if the request is malformed or beyond the limit.
func (w *Worker) Gather(s *session.Session, p vl1.Packet, from session.Origin) bool {
	g, err := vl1.DecodeMulticastGather(p)
	if err != nil {
		w.Inc(stats.BadPacket)
		return false
	}
	r := w.newRequest(s.ID.Address, &g, w.answersFor(s))
	if !w.takeGathers(s, 1) {
		return false
	}
	if w.Budget == core.Unlimited {
		w.gatherAtHome(&r, p.ID())
	}
	var space [MaxGathered]vl1.Address
	for answer := range maxAnswers {
		total, members := w.members(&r, answer, space[:0])
		if len(members) == 0 {
			break
		}
		w.chargeGathered(s, len(members))
		reply := vl1.AppendOKGather(w.Packet(s.ID.Address, vl1.VerbOK), p.ID(), g.Group, uint32(total), members)
		if !w.Answer(from, s, reply) {
			break
		}
		w.Inc(stats.GatherAnswered)
		if len(members) < w.answerSize() {
			break
		}
	}
	return true
}

// takeGathers takes n tokens of a peer's limit for GATHERs. With n = 0, it only checks that the peer has no debt.
func (w *Worker) takeGathers(s *session.Session, n int) bool {
	l := &w.Limits
	if s.Gathers.Take(w.Now, n, l.GatherRate, l.GatherBurst) {
		return true
	}
	w.Inc(stats.GatherLimited)
	w.LimitedPeer(limiter.LimitGathers, s.ID.Address)
	return false
}

// chargeGathered counts a long answer as several GATHERs. A scan needs thousands of answers with one address or none. Anybody can ask, so
// that rate must not hold for answers that are 24 times as large as the request.
func (w *Worker) chargeGathered(s *session.Session, addresses int) {
	s.Gathers.Charge(addresses/addressesPerGather, w.Limits.GatherRate)
}

// Gathered appends the members of a group that this member knows, as many as fit into one answer.
func (w *Worker) Gathered(asker vl1.Address, g *vl1.Gather, space []vl1.Address) (total int, members []vl1.Address) {
	r := w.newRequest(asker, g, 1)
	return w.members(&r, 0, space)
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
		h := placement.Mix(g.Network ^ uint64(m.ID)<<48)
		h = placement.Mix(h ^ uint64(binary.BigEndian.Uint32(g.MAC[:4]))<<32 ^ uint64(g.ADI))
		h = placement.Mix(h ^ uint64(binary.BigEndian.Uint16(g.MAC[4:])))
		switch {
		case h >= best:
			first, second, best, next = m.ID, first, h, best
		case h >= next:
			second, next = m.ID, h
		}
	}
	return first, second
}

// AskHomes asks the homes of a group for as many members as fit into one answer, on behalf of a device without a session.
func (w *Worker) AskHomes(asker vl1.Address, requestID uint64, g *vl1.Gather) {
	r := w.newRequest(asker, g, 1)
	w.gatherAtHome(&r, requestID)
}

// gatherAtHome asks the homes of the group. This member passes each of their answers to the client as one more OK.
func (w *Worker) gatherAtHome(r *request, requestID uint64) {
	state, g := w.View.State(), &r.group
	if w.Link == nil || len(state.Members) < 2 || w.knowsAllUsers(g) {
		return
	}
	first, second := homes(state, g)
	for _, m := range [2]table.MemberID{first, second} {
		if m == w.Member || m == 0 {
			continue
		}
		b := binary.BigEndian.AppendUint64(r.asker.Append(w.outgoing[:0]), requestID)
		w.Notify(m, core.KindGather, binary.BigEndian.AppendUint16(g.Append(b), uint16(r.limit)))
	}
}

// GatherForMember answers a [core.KindGather].
func (w *Worker) GatherForMember(from table.MemberID, b []byte) {
	if len(b) != vl1.AddressLen+8+vl1.GroupLen+2 {
		return
	}
	g := vl1.Gather{Group: vl1.GroupList(b[13:]).At(0), Limit: uint32(binary.BigEndian.Uint16(b[31:]))}
	r := w.newRequest(vl1.AddressFrom(b), &g, maxAnswers)
	var space [MaxGathered]vl1.Address
	for answer := range maxAnswers {
		total, members := w.subscribers(&r, answer, space[:0])
		if len(members) == 0 {
			return
		}
		reply := append(w.outgoing[:0], b[:13+vl1.GroupLen]...)
		reply = binary.BigEndian.AppendUint32(reply, uint32(total))
		for _, m := range members {
			reply = m.Append(reply)
		}
		w.Notify(from, core.KindGathered, reply)
		if len(members) < w.answerSize() {
			return
		}
	}
}

// Gathered is the content of a [core.KindGathered].
type Gathered struct {
	Asker     vl1.Address
	RequestID uint64
	Group     vl1.Group
	Total     uint32
	Members   []vl1.Address
}

// DecodeGathered reads a [core.KindGathered]. It appends at most [MaxGathered] members to space.
func DecodeGathered(b []byte, space []vl1.Address) (g Gathered, ok bool) {
	if len(b) < gatheredHead {
		return g, false
	}
	g = Gathered{
		Asker: vl1.AddressFrom(b), RequestID: binary.BigEndian.Uint64(b[5:]), Group: vl1.GroupList(b[13:]).At(0),
		Total: binary.BigEndian.Uint32(b[31:]), Members: space,
	}
	for m := b[gatheredHead:]; len(m) >= vl1.AddressLen && len(g.Members) < MaxGathered; m = m[vl1.AddressLen:] {
		g.Members = append(g.Members, vl1.AddressFrom(m))
	}
	return g, true
}

// GatheredAtMember passes a [core.KindGathered] on to the client that has asked.
func (w *Worker) GatheredAtMember(g *Gathered) {
	s := w.Sessions.Get(g.Asker)
	if s == nil {
		return
	}
	at := s.Route(w.Now)
	if at == nil {
		return
	}
	isAllowed := w.takeGathers(s, 0) // the peer may have sent many requests before the first answer was charged
	w.chargeGathered(s, len(g.Members))
	if !isAllowed {
		return
	}
	w.Seal(at.Origin, s, vl1.AppendOKGather(w.Packet(s.ID.Address, vl1.VerbOK), g.RequestID, g.Group, g.Total, g.Members))
	w.Inc(stats.GatherAnswered)
}

// resolver returns the owner of an IP address, if the group is the one for ARP or neighbour discovery of that address. The log has the
// owner up to five seconds before the device subscribes. For IPv6, it finds only the root.
func (w *Worker) resolver(g *vl1.Group, asks vl1.Address) (vl1.Address, bool) {
	state := w.View.State()
	nets, id := state.Networks, vl2.NetworkID(g.Network)
	if !isForARP(g) {
		return w.Self.Address, w.HasServices && g.ResolvesAddress() && solicits(nets, id, [3]byte(g.MAC[3:]))
	}
	ip := netip.AddrFrom4([4]byte{byte(g.ADI >> 24), byte(g.ADI >> 16), byte(g.ADI >> 8), byte(g.ADI)})
	a, ok := nets.Holder(id, ip)
	if !ok || a == asks {
		return 0, false
	}
	if a == 0 { // a service or a next hop has it
		return w.Self.Address, w.HasServices
	}
	return a, isAuthorized(state, g.Network, a)
}

// solicits reports whether the root answers for an IPv6 address that ends in these bytes, as they appear in a solicited-node group.
func solicits(nets *network.Set, id vl2.NetworkID, last [3]byte) bool {
	n, ok := nets.Network(id)
	if !ok {
		return false
	}
	matches := func(a netip.Addr) bool {
		b := a.As16()
		return a.Is6() && [3]byte(b[13:]) == last
	}
	for i := range n.GatewayRoutes {
		if target := n.GatewayRoutes[i].Target; target.Addr().Is6() {
			if _, link := n.Prober(target.Addr()); matches(link) || matches(n.NextHop(target)) {
				return true
			}
		}
	}
	return slices.ContainsFunc(n.Services, func(s network.Service) bool { return slices.ContainsFunc(s.Addresses, matches) })
}
