package world

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// lists reports whether each member lists a peer in one of the states.
func (w *world) lists(peer vl1.Address, states ...string) bool {
	return !slices.ContainsFunc(w.hosts, func(h *host) bool {
		p, err := h.running().API().Peer(w.Context(), peer)
		return err != nil || !slices.Contains(states, p.State)
	})
}

// A device loses Bob, and keeps Alice.
func TestOnlyAPeerThatAnswersIsListedAsServed(t *testing.T) {
	inFleet(t, 1, []int{0, 1}, []int{0}, 1, func(f *twoRoots) {
		f.addClients(1, []string{"1.14"}, 1, func(int) bool { return true })
		peer := f.clients[0].record(f.world).Address
		stays := func(w *world, d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); wait.For(f.Context(), time.Second) {
				if !w.lists(peer, admin.PeerConfirmed, admin.PeerElsewhere) {
					t.Fatal("an idle peer is not listed as served")
				}
			}
		}
		stays(f.bob, 2*time.Minute)
		lost := f.bob.hosts[0].endpoints()
		source := f.clients[0].record(f.bob).V4.Addr()
		f.setFirewall(func(from, to netip.AddrPort, _ bool) bool { return from.Addr() == source && slices.Contains(lost, to) })
		f.until("Bob lists it as silent", 42*time.Second, func() bool { return f.bob.lists(peer, admin.PeerSilent) })
		stays(f.world, 2*time.Minute)
	})
}
