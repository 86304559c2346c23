package multicast

import (
	"cmp"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	// LikeLifetime is how long a MULTICAST_LIKE counts, in milliseconds.
	LikeLifetime = timing.LikeLifetime

	MaxGathered = 256 // members in one answer; one datagram holds no more
	groupShards = 64

	addressesPerGather = 8 // so many addresses in an answer count as one more GATHER
)

// GroupLimits bound a [GroupTable]. Zero values mean the defaults.
type GroupLimits struct {
	PerPeer    int // default 1024
	PerNetwork int // subscriptions; default 262,144, or a quarter of Total if that is more
	Total      int // subscriptions; default 1,048,576
}

// GroupStats describe a [GroupTable]. Expired subscriptions count until they are removed.
type GroupStats struct {
	Networks, Groups, Peers, Pairs int
}

// GroupTable holds multicast subscriptions, which are pairs of a peer and a group, and picks members of a group at random. Any goroutine may
// use it. It holds a lock for one subscription or one answer only; [GroupTable.Expire] locks one of 64 shards at a time. At a
// limit it refuses new subscriptions, and still refreshes old ones. A subscription takes about 60 bytes, and the first of
// a group 120.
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
	mu       sync.Mutex           // guards the following
	groups   map[vl1.Group]*group // none is empty
	networks map[uint64]int32     // subscriptions in a network
	_        [64 - 8 - 2*8]byte   // a cache line per shard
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
	l.PerPeer, l.Total = cmp.Or(l.PerPeer, 1024), cmp.Or(l.Total, 1<<20)
	l.PerNetwork = cmp.Or(l.PerNetwork, max(1<<18, l.Total/4))
	t := &GroupTable{limits: l}
	for i := range t.shards {
		t.shards[i].groups = make(map[vl1.Group]*group)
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
	gr := s.groups[g]
	if i, ok := gr.find(peer); ok {
		gr.touch(i, now)
		return true
	}
	if !t.admit(limits, s, peer, g.Network) {
		return false
	}
	if gr == nil {
		gr = &group{head: noIndex, tail: noIndex}
		s.groups[g] = gr
	}
	gr.add(peer, now)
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
func (t *GroupTable) limitFor(peer vl1.Address) limiter.Limit {
	c := t.count(peer)
	c.mu.Lock()
	defer c.mu.Unlock()
	if int(c.groups[peer]) >= t.limits.PerPeer {
		return limiter.LimitGroups
	}
	return limiter.LimitSubscriptions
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
	total, all := t.othersIn(s, g, asker, now)
	// Floyd's sampling: step j picks one of 0 to j, or j itself if that one is chosen already. It needs no memory but the answer, which is
	// short enough to search.
	for j := max(0, all.count-min(max(limit, 0), MaxGathered)); j < all.count; j++ {
		pick := all.at(int(below(&rnd, uint64(j)+1)))
		if slices.Contains(out, pick) {
			pick = all.at(j)
		}
		out = append(out, pick)
	}
	return total, out
}

// gatherRange is [GroupTable.Gather] for a choice that needs several calls. It counts the members from one that rnd picks, and returns
// those with the numbers from to to-1. With the same rnd, no two ranges share a member, unless the group changes between the calls.
func (t *GroupTable) gatherRange(g vl1.Group, asker vl1.Address, from, to int, now int64, rnd uint64, out []vl1.Address) (
	total int, members []vl1.Address,
) {
	out = out[:0]
	s := t.shard(g.Network)
	s.mu.Lock()
	defer s.mu.Unlock()
	total, all := t.othersIn(s, g, asker, now)
	first := int(below(&rnd, uint64(all.count)))
	for i := from; i < min(to, all.count); i++ {
		out = append(out, all.at((first+i)%all.count))
	}
	return total, out
}

// others are the members of a group without one peer. They have the numbers 0 to count-1.
type others struct {
	members []subscriber
	count   int
	gap     int // the index of that peer in members
}

func (o others) at(i int) vl1.Address {
	if i >= o.gap {
		i++
	}
	return o.members[i].peer
}

// othersIn returns the size of a group, and its members without the asker. They are valid while s stays locked.
func (t *GroupTable) othersIn(s *groupShard, g vl1.Group, asker vl1.Address, now int64) (total int, all others) {
	gr := s.groups[g]
	if gr == nil {
		return 0, others{}
	}
	t.expire(s, g, gr, now)
	total = len(gr.members)
	if i, ok := gr.find(asker); ok {
		return total, others{members: gr.members, count: total - 1, gap: int(i)}
	}
	return total, others{members: gr.members, count: total, gap: total}
}

// below returns a number from 0 to n-1 and advances the state (splitmix64; the bias of the product is below 2^-40).
func below(state *uint64, n uint64) uint64 {
	*state += 0x9e3779b97f4a7c15
	hi, _ := bits.Mul64(placement.Mix(*state), n)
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
		gr.removeOldest()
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
	st := GroupStats{Pairs: int(t.pairs.Load())}
	for i := range t.shards {
		s, c := &t.shards[i], &t.counts[i]
		s.mu.Lock()
		st.Networks += len(s.networks)
		st.Groups += len(s.groups)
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
	// indexes finds a member. It is nil while a search is as fast, because most groups have one member.
	indexes map[vl1.Address]int32
}

// searchedMembers is the number of members up to which a group has no indexes.
const searchedMembers = 16

// find returns the index of a member. g may be nil.
func (g *group) find(peer vl1.Address) (int32, bool) {
	switch {
	case g == nil:
		return 0, false
	case g.indexes != nil:
		i, ok := g.indexes[peer]
		return i, ok
	}
	i := slices.IndexFunc(g.members, func(m subscriber) bool { return m.peer == peer })
	return int32(i), i >= 0
}

type subscriber struct {
	peer       vl1.Address
	seen       int64 // ms, last LIKE
	prev, next int32 // in the list
}

// oldest returns the member with the oldest LIKE. The group must not be empty.
func (g *group) oldest() *subscriber { return &g.members[g.head] }

// add appends a new member.
func (g *group) add(peer vl1.Address, now int64) {
	i := int32(len(g.members))
	g.members = append(g.members, subscriber{peer: peer})
	g.push(i, now)
	switch {
	case g.indexes != nil:
		g.indexes[peer] = i
	case len(g.members) > searchedMembers:
		g.indexes = make(map[vl1.Address]int32, len(g.members))
		for i, m := range g.members {
			g.indexes[m.peer] = int32(i)
		}
	}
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

// removeOldest removes the member with the oldest LIKE. The last member of the array takes its index.
func (g *group) removeOldest() {
	to := g.head
	delete(g.indexes, g.members[to].peer)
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
		if g.indexes != nil {
			g.indexes[m.peer] = to
		}
	}
	g.members = g.members[:last]
}

// Each calls f for each subscription, the oldest of each group first.
func (t *GroupTable) Each(f func(peer vl1.Address, group vl1.Group, seenMs int64)) {
	for i := range t.shards {
		for _, l := range t.shards[i].likes() {
			f(l.peer, l.group, l.seen)
		}
	}
}

// datedLike is a subscription with the time of its last LIKE.
type datedLike struct {
	subscription
	seen int64
}

// likes returns the subscriptions of a shard, the oldest of each group first.
func (s *groupShard) likes() []datedLike {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []datedLike
	for g, gr := range s.groups {
		for i := gr.head; i != noIndex; i = gr.members[i].next {
			all = append(all, datedLike{subscription{g, gr.members[i].peer}, gr.members[i].seen})
		}
	}
	return all
}
