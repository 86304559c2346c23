package multicast

import (
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/bundle"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/vl1"
)

// This file brings subscriptions to the homes of their groups.

// likesPerMessage is the number of groups that fit into one message of a bundle.
const likesPerMessage = (bundle.MaxBody - vl1.AddressLen) / vl1.GroupLen

// likeOutbox holds the subscriptions for other members for up to a second, so that many devices share a datagram. That delays little: a
// client looks for its new groups only every five seconds.
type likeOutbox struct {
	mu     sync.Mutex // guards packer
	packer bundle.Packer
}

// homedGroup is a group with the members that keep it; 0: none.
type homedGroup struct {
	vl1.Group
	homes [2]table.MemberID
}

// Like stores the subscriptions of a MULTICAST_LIKE at their homes. It leaves out those that the log answers.
func (w *Worker) Like(peer vl1.Address, p vl1.Packet) {
	groups, err := vl1.DecodeMulticastLike(p)
	if err != nil {
		w.Inc(stats.BadPacket)
		return
	}
	state := w.View.State()
	var space [likesPerMessage]homedGroup
	remote := space[:0]
	for i := range groups.Len() {
		g := homedGroup{Group: groups.At(i)}
		holder, isAssigned := w.resolver(&g.Group, 0)
		switch {
		case isAssigned && holder == peer:
			w.Inc(stats.Likes)
			continue
		case w.Link == nil || len(state.Members) < 2: // it has no other home
		case isAssigned && isKeptEverywhere(state, &g.Group) && isAuthorized(state, g.Network, peer):
			w.likeEverywhere(state, peer, &g.Group)
		default:
			g.homes[0], g.homes[1] = homes(state, &g.Group)
			remote = append(remote, g)
		}
		isHome := slices.Contains(g.homes[:], w.Member) || slices.Contains(g.homes[:], 0)
		if !isHome || w.Subscribe(peer, g.Group) {
			w.Inc(stats.Likes)
		} else {
			w.Inc(stats.LikesRefused)
			w.LimitedPeer(w.Subscriptions.limitFor(peer), peer)
		}
		if len(remote) == cap(remote) {
			w.likeAtHomes(peer, remote)
			remote = remote[:0]
		}
	}
	w.likeAtHomes(peer, remote)
}

// likeAtHomes sends one message to each other member that is a home of some of the groups. It clears their homes.
func (w *Worker) likeAtHomes(peer vl1.Address, groups []homedGroup) {
	for i := range groups {
		for _, home := range groups[i].homes {
			if home == 0 || home == w.Member {
				continue
			}
			message := peer.Append(w.outgoing[:0])
			for j := i; j < len(groups); j++ {
				if place := slices.Index(groups[j].homes[:], home); place >= 0 {
					groups[j].homes[place] = 0
					message = groups[j].Append(message)
				}
			}
			w.queueLike(home, message)
		}
	}
}

// queueLike puts a [core.KindLike] into the outbox. A member with few devices sends it at once, because it would rarely share a datagram.
func (w *Worker) queueLike(home table.MemberID, message []byte) {
	if w.Sessions.Len() <= core.RestingSessions || w.View.State().Feature() < core.BundleLevel {
		w.Notify(home, core.KindLike, message)
		return
	}
	w.likes.mu.Lock()
	defer w.likes.mu.Unlock()
	w.likes.packer.Add(w, uint16(home), core.KindLike, message)
}

// SendBundle implements [bundle.Sender].
func (w *Worker) SendBundle(member uint16, b []byte) {
	w.Notify(table.MemberID(member), core.KindBundle, b)
}

// Maintain must be called once a second. It empties the outbox, and expires only one shard, so that the call is short.
func (w *Worker) Maintain() {
	w.followSharedLikes()
	w.Subscriptions.expireShard(int(w.Now/1000%groupShards), w.Now)
	w.likes.mu.Lock()
	defer w.likes.mu.Unlock()
	w.likes.packer.Flush(w)
}

// LikedAtMember stores the subscriptions of a [core.KindLike].
func (w *Worker) LikedAtMember(b []byte) {
	if len(b) < vl1.AddressLen {
		return
	}
	peer := vl1.AddressFrom(b)
	groups := vl1.GroupList(b[vl1.AddressLen:])
	for i := range groups.Len() {
		w.Subscribe(peer, groups.At(i))
	}
}

// Subscribe adds a multicast subscription. Own devices may use twice the room that strangers can fill. They have a limit, too, because
// anybody can become a device of a public network.
func (w *Worker) Subscribe(peer vl1.Address, g vl1.Group) bool {
	groups := w.Subscriptions
	if groups.Like(peer, g, w.Now) {
		return true
	}
	roomy := groups.limits
	roomy.PerNetwork, roomy.Total = 2*roomy.PerNetwork, 2*roomy.Total
	return w.View.State().IsOwn(peer) && groups.likeWithin(roomy, peer, g, w.Now)
}
