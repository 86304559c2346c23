package packetpath

import (
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/bundle"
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

// like stores the subscriptions of a MULTICAST_LIKE at their homes. It leaves out those that the log answers.
func (w *worker) like(peer vl1.Address, p vl1.Packet) {
	groups, err := vl1.DecodeMulticastLike(p)
	if err != nil {
		w.inc(BadPacket)
		return
	}
	state := w.root.view.State()
	var space [likesPerMessage]homedGroup
	remote := space[:0]
	for i := range groups.Len() {
		g := homedGroup{Group: groups.At(i)}
		if holder, ok := w.resolver(&g.Group, 0); ok && holder == peer {
			w.inc(Likes)
			continue
		}
		if w.link != nil && len(state.Members) > 1 {
			g.homes[0], g.homes[1] = homes(state, &g.Group)
			remote = append(remote, g)
		}
		isHome := slices.Contains(g.homes[:], w.root.member) || slices.Contains(g.homes[:], 0)
		if !isHome || w.subscribe(peer, g.Group) {
			w.inc(Likes)
		} else {
			w.inc(LikesRefused)
			w.limitedPeer(w.root.groups.limitFor(peer), peer)
		}
		if len(remote) == cap(remote) {
			w.likeAtHomes(peer, remote)
			remote = remote[:0]
		}
	}
	w.likeAtHomes(peer, remote)
}

// likeAtHomes sends one message to each other member that is a home of some of the groups. It clears their homes.
func (w *worker) likeAtHomes(peer vl1.Address, groups []homedGroup) {
	for i := range groups {
		for _, home := range groups[i].homes {
			if home == 0 || home == w.root.member {
				continue
			}
			message := peer.Append(w.likeMessage[:0])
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

// queueLike puts a kindLike into the outbox. A member with few devices sends it at once, because it would rarely share a datagram.
func (w *worker) queueLike(home table.MemberID, message []byte) {
	r := w.root
	if r.sessions.len() <= restingSessions || r.view.State().Feature() < bundleLevel {
		w.notify(home, kindLike, message)
		return
	}
	r.likes.mu.Lock()
	defer r.likes.mu.Unlock()
	r.likes.packer.Add(w.link, uint16(home), kindLike, message)
}

// sendLikes empties the outbox.
func (w *worker) sendLikes() {
	w.root.likes.mu.Lock()
	defer w.root.likes.mu.Unlock()
	w.root.likes.packer.Flush(w.link)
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
