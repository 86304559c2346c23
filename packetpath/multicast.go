package packetpath

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// A client sends MULTICAST_LIKE for every group that it is in, every one or two minutes. It sends MULTICAST_GATHER when it has a message for a
// group, and gets some members of it. The answers need not be complete, so the subscriptions are not in the log: after a restart the
// table fills again within two minutes.
//
// Each group has two home members. Every member sends the subscriptions that it receives to both, and asks both when a client gathers.

// like stores multicast subscriptions.
func (w *worker) like(peer vl1.Address, p vl1.Packet) {
	groups, err := vl1.DecodeMulticastLike(p)
	if err != nil {
		w.inc(BadPacket)
		return
	}
	for i := range groups.Len() {
		g := groups.At(i)
		if !w.likeAtHome(peer, &g) || w.subscribe(peer, g) {
			w.inc(Likes)
		} else {
			w.inc(LikesRefused)
			w.limitedPeer(w.root.groups.limitFor(peer), peer)
		}
	}
}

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

// likeAtHome sends a subscription to the homes of its group. It reports whether this member is one of them.
func (w *worker) likeAtHome(peer vl1.Address, g *vl1.Group) (here bool) {
	state := w.root.view.State()
	if w.link == nil || len(state.Members) < 2 {
		return true
	}
	first, second := homes(state, g)
	for _, m := range [2]table.MemberID{first, second} {
		if m == w.root.member || m == 0 {
			here = true
			continue
		}
		var space [32]byte
		w.notify(m, kindLike, g.Append(peer.Append(space[:0])))
	}
	return here
}

func (w *worker) likedAtMember(b []byte) {
	if len(b) < vl1.AddressLen {
		return
	}
	peer := vl1.AddressFrom(b)
	groups := vl1.GroupList(b[vl1.AddressLen:])
	for i := range groups.Len() {
		w.subscribe(peer, groups.At(i))
	}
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

const (
	// LikeLifetime is how long a MULTICAST_LIKE counts, in milliseconds.
	LikeLifetime = 600_000

	maxGathered = 256 // members in one answer; one datagram holds no more
	groupShards = 64

	addressesPerGather = 8 // so many addresses in an answer count as one more GATHER
)

// GroupLimits bound a [GroupTable]. Zero values mean the defaults.
type GroupLimits struct {
	PerPeer    int // default 1024
	PerNetwork int // subscriptions; default 262,144
	Total      int // subscriptions; default 1,048,576
}

// GroupStats describe a [GroupTable]. Expired subscriptions count until they are removed.
type GroupStats struct {
	Networks, Groups, Peers, Pairs int
}

// GroupTable holds multicast subscriptions, which are pairs of a peer and a group, and picks members of a group at random. Any goroutine may
// use it. It holds a lock for one subscription or one answer only; [GroupTable.Expire] locks one of 64 shards at a time. At a
// limit it refuses new subscriptions, and still refreshes old ones. A subscription takes about 150 bytes.
//
// All groups of a network are in one shard. Only the number of groups of each peer is counted across shards, under locks of its own. The lock of
// a shard is taken before that of a count.
type GroupTable struct {
	limits GroupLimits
	pairs  atomic.Int64 // in all shards; above Total only while a subscription is refused
	shards [groupShards]groupShard
	counts [groupShards]groupCount
}

type groupShard struct {
	mu       sync.Mutex             // guards the following
	groups   map[vl1.Group]*group   // none is empty
	at       map[subscription]int32 // index of the peer in the members of its group
	networks map[uint64]int32       // subscriptions in a network
	_        [64 - 8 - 3*8]byte     // a cache line per shard
}

type subscription struct {
	group vl1.Group
	peer  vl1.Address
}

// groupCount holds how many groups some peers have.
type groupCount struct {
	mu     sync.Mutex // guards groups; taken after the lock of a shard, never before
	groups map[vl1.Address]int32
	_      [64 - 8 - 8]byte
}

// NewGroupTable returns an empty table.
func NewGroupTable(l GroupLimits) *GroupTable {
	t := &GroupTable{limits: GroupLimits{PerPeer: cmp.Or(l.PerPeer, 1024), PerNetwork: cmp.Or(l.PerNetwork, 1<<18), Total: cmp.Or(l.Total, 1<<20)}}
	for i := range t.shards {
		t.shards[i].groups = make(map[vl1.Group]*group)
		t.shards[i].at = make(map[subscription]int32)
		t.shards[i].networks = make(map[uint64]int32)
		t.counts[i].groups = make(map[vl1.Address]int32)
	}
	return t
}

// groupShardOf returns the number of the shard that has a key.
func groupShardOf(key uint64) uint64 { return key * 0x9e3779b97f4a7c15 >> (64 - 6) }

func (t *GroupTable) shard(network uint64) *groupShard { return &t.shards[groupShardOf(network)] }

func (t *GroupTable) count(peer vl1.Address) *groupCount {
	return &t.counts[groupShardOf(uint64(peer))]
}

// Like subscribes a peer to a group at the time now, in milliseconds. It returns false for a new subscription beyond a limit. It does not
// allocate for a known one.
func (t *GroupTable) Like(peer vl1.Address, g vl1.Group, now int64) bool {
	return t.likeWithin(t.limits, peer, g, now)
}

func (t *GroupTable) likeWithin(limits GroupLimits, peer vl1.Address, g vl1.Group, now int64) bool {
	s := t.shard(g.Network)
	s.mu.Lock()
	defer s.mu.Unlock()
	if i, ok := s.at[subscription{g, peer}]; ok {
		s.groups[g].touch(i, now)
		return true
	}
	if !t.admit(limits, s, peer, g.Network) {
		return false
	}
	gr := s.groups[g]
	if gr == nil {
		gr = &group{head: noIndex, tail: noIndex}
		s.groups[g] = gr
	}
	s.at[subscription{g, peer}] = gr.add(peer, now)
	s.networks[g.Network]++
	return true
}

// admit checks the limits for one more subscription, and adds it to the counts that all shards share. It is called with s locked.
func (t *GroupTable) admit(limits GroupLimits, s *groupShard, peer vl1.Address, network uint64) bool {
	if int(s.networks[network]) >= limits.PerNetwork {
		return false
	}
	if t.pairs.Add(1) > int64(limits.Total) {
		t.pairs.Add(-1)
		return false
	}
	c := t.count(peer)
	c.mu.Lock()
	defer c.mu.Unlock()
	if int(c.groups[peer]) >= limits.PerPeer {
		t.pairs.Add(-1)
		return false
	}
	c.groups[peer]++
	return true
}

// limitFor returns the limit that has refused a subscription of a peer: its own, or one that it shares with others.
func (t *GroupTable) limitFor(peer vl1.Address) Limit {
	c := t.count(peer)
	c.mu.Lock()
	defer c.mu.Unlock()
	if int(c.groups[peer]) >= t.limits.PerPeer {
		return LimitGroups
	}
	return LimitSubscriptions
}

// Gather picks up to limit members of g at random, excluding the asker. rnd seeds the choice; every set of that size is equally likely.
// total counts all members, including the asker. The result overwrites out, and needs no allocation if it fits.
func (t *GroupTable) Gather(g vl1.Group, asker vl1.Address, limit int, now int64, rnd uint64, out []vl1.Address) (
	total int, members []vl1.Address,
) {
	out = out[:0]
	s := t.shard(g.Network)
	s.mu.Lock()
	defer s.mu.Unlock()
	gr := s.groups[g]
	if gr == nil {
		return 0, out
	}
	t.expire(s, g, gr, now)
	total = len(gr.members)

	// The members without the asker have the numbers 0 to n-1: those after the asker move up by one.
	n, gap := total, total
	if i, ok := s.at[subscription{g, asker}]; ok {
		n, gap = total-1, int(i)
	}
	member := func(i int) vl1.Address {
		if i >= gap {
			i++
		}
		return gr.members[i].peer
	}
	// Floyd's sampling: step j picks one of 0 to j, or j itself if that one is chosen already. It needs no memory but the answer, which is
	// short enough to search.
	for j := max(0, n-min(max(limit, 0), maxGathered)); j < n; j++ {
		pick := member(int(below(&rnd, uint64(j)+1)))
		if slices.Contains(out, pick) {
			pick = member(j)
		}
		out = append(out, pick)
	}
	return total, out
}

// below returns a number from 0 to n-1 and advances the state (splitmix64; the bias of the product is below 2^-40).
func below(state *uint64, n uint64) uint64 {
	*state += 0x9e3779b97f4a7c15
	hi, _ := bits.Mul64(mix(*state), n)
	return hi
}

// Expire removes all subscriptions older than [LikeLifetime] and returns their number. It only frees their room, because
// no answer has an expired one.
func (t *GroupTable) Expire(now int64) int {
	removed := 0
	for shard := range t.shards {
		removed += t.expireShard(shard, now)
	}
	return removed
}

// expireShard is Expire for one shard. It reads each group, and a device has two of its own.
func (t *GroupTable) expireShard(shard int, now int64) (removed int) {
	s := &t.shards[shard]
	s.mu.Lock()
	defer s.mu.Unlock()
	for g, gr := range s.groups {
		removed += t.expire(s, g, gr, now)
	}
	return removed
}

// expire removes the expired members of one group, and the group if it is empty then. It is called with s locked.
func (t *GroupTable) expire(s *groupShard, g vl1.Group, gr *group, now int64) (removed int) {
	for len(gr.members) > 0 && gr.oldest().seen <= now-LikeLifetime {
		peer := gr.oldest().peer
		delete(s.at, subscription{g, peer})
		if moved, to, ok := gr.removeOldest(); ok {
			s.at[subscription{g, moved}] = to
		}
		decrement(s.networks, g.Network)
		c := t.count(peer)
		c.mu.Lock()
		decrement(c.groups, peer)
		c.mu.Unlock()
		t.pairs.Add(-1)
		removed++
	}
	if len(gr.members) == 0 {
		delete(s.groups, g)
	}
	return removed
}

// decrement counts down, and deletes a count of zero.
func decrement[K comparable](m map[K]int32, k K) {
	if m[k]--; m[k] <= 0 {
		delete(m, k)
	}
}

// Stats counts what is in the table.
func (t *GroupTable) Stats() GroupStats {
	var st GroupStats
	for i := range t.shards {
		s, c := &t.shards[i], &t.counts[i]
		s.mu.Lock()
		st.Networks += len(s.networks)
		st.Groups += len(s.groups)
		st.Pairs += len(s.at)
		s.mu.Unlock()
		c.mu.Lock()
		st.Peers += len(c.groups)
		c.mu.Unlock()
	}
	return st
}

// noIndex ends the list of a group.
const noIndex = int32(-1)

// group is the members of one group. They are a dense array, so that one index finds a random member, and also a linked list in the order of
// their last LIKE, so that the expired ones are at its head. Times never decrease along the list.
type group struct {
	members    []subscriber
	head, tail int32 // the oldest and the latest LIKE
}

type subscriber struct {
	peer       vl1.Address
	seen       int64 // ms, last LIKE
	prev, next int32 // in the list
}

// oldest returns the member with the oldest LIKE. The group must not be empty.
func (g *group) oldest() *subscriber { return &g.members[g.head] }

// add appends a new member and returns its index.
func (g *group) add(peer vl1.Address, now int64) int32 {
	i := int32(len(g.members))
	g.members = append(g.members, subscriber{peer: peer})
	g.push(i, now)
	return i
}

// touch moves member i to the end of the list.
func (g *group) touch(i int32, now int64) {
	g.unlink(i)
	g.push(i, now)
}

// push puts member i at the end of the list. The clocks of two callers may differ a little. So a time before that of the previous LIKE counts as
// that time, which keeps the list in order.
func (g *group) push(i int32, now int64) {
	m := &g.members[i]
	m.seen, m.prev, m.next = now, g.tail, noIndex
	if g.tail == noIndex {
		g.head = i
	} else {
		before := &g.members[g.tail]
		m.seen = max(now, before.seen)
		before.next = i
	}
	g.tail = i
}

func (g *group) unlink(i int32) {
	m := &g.members[i]
	if m.prev == noIndex {
		g.head = m.next
	} else {
		g.members[m.prev].next = m.next
	}
	if m.next == noIndex {
		g.tail = m.prev
	} else {
		g.members[m.next].prev = m.prev
	}
}

// removeOldest removes the member with the oldest LIKE. The last member of the array takes its index; if there is one, removeOldest returns it and
// the index.
func (g *group) removeOldest() (moved vl1.Address, to int32, ok bool) {
	to = g.head
	g.unlink(to)
	last := int32(len(g.members)) - 1
	if to != last {
		m := g.members[last]
		g.members[to] = m
		if m.prev == noIndex {
			g.head = to
		} else {
			g.members[m.prev].next = to
		}
		if m.next == noIndex {
			g.tail = to
		} else {
			g.members[m.next].prev = to
		}
		moved, ok = m.peer, true
	}
	g.members = g.members[:last]
	return moved, to, ok
}
