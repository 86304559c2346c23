package multicast

import "github.com/rootd/rootd/transport/vl1"

// Subscription is a multicast group that a device has announced. Members exchange it in JSON.
type Subscription struct {
	Group vl1.Group   `json:"group"`
	Peer  vl1.Address `json:"peer"`
	AgeMS int64       `json:"age_ms"` // of the last announcement
}

// List returns the subscriptions of a network that this member keeps. It keeps none for ARP of an address that the network has assigned to
// the device. Any goroutine may call it.
func (r *Groups) List(network uint64, isWanted func(*Subscription) bool) (all []Subscription) {
	now := r.shared.Clock()
	for _, like := range r.Subscriptions.shard(network).likes() {
		s := Subscription{like.group, like.peer, now - like.seen}
		if s.Group.Network == network && s.AgeMS < LikeLifetime && isWanted(&s) {
			all = append(all, s)
		}
	}
	return all
}
