package world

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
)

func (w *world) term() uint64 { return w.leader().Cluster.Replica.Stats().Term }

// isLedFrom reports whether the member in a city leads, and so many members vote.
func (w *world) isLedFrom(city, voters int) func() bool {
	return func() bool {
		l := w.leads()
		return l != nil && l.host.city == city && len(voterNames(l.Cluster.View().State())) == voters
	}
}

// The cluster begins at its edge, and the best placed member joins when five vote already.
func TestClusterPlacesItself(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inWorld(t, *worldSeed, 6, []int{johannesburg, singapore, saoPaulo, amsterdam, sanFrancisco, newYork}, func(w *world) {
		w.until("New York leads", 3*time.Minute, w.isLedFrom(newYork, 5))
		w.logEvent("the voters are %v", voterNames(w.leader().Cluster.View().State()))
		time.Sleep(2 * time.Minute) // Raft may restart for new timeouts
		w.until("New York still leads", time.Minute, w.isLedFrom(newYork, 5))
		term, voters := w.term(), w.leader().Cluster.View().State().Voters.Index
		time.Sleep(30 * time.Minute)
		if w.term() != term || w.leader().Cluster.View().State().Voters.Index != voters {
			t.Errorf("the placement has changed without a cause: term %d, was %d", w.term(), term)
		}

		best, edge := w.leader().host, w.hosts[1]
		if _, err := best.running().Cluster.TransferLeadership(w.Context(), ""); err != nil {
			t.Fatal(err)
		}
		if w.leader().host == edge || w.leader().host == w.hosts[0] {
			t.Errorf("%s has taken over, although others are better placed", w.leader().host.name)
		}
		time.Sleep(8 * time.Minute)
		if w.leader().host == best {
			t.Error("the operator's transfer was undone at once")
		}
		w.until("New York leads again", 4*time.Minute, w.isLedFrom(newYork, 5))

		if _, err := best.running().Cluster.PreferLeaders(w.Context(), []string{edge.name}); err != nil {
			t.Fatal(err)
		}
		w.until("the operator's choice leads", 12*time.Minute, w.isLedFrom(edge.city, 5))
		term = w.term()
		time.Sleep(15 * time.Minute)
		if w.term() != term {
			t.Errorf("the operator's choice has not lasted: %s leads", w.leader().host.name)
		}
	})
}

func TestVotersSurviveTheLossOfARegion(t *testing.T) {
	inWorld(t, *worldSeed, 3, []int{amsterdam, paris, amsterdam}, func(w *world) {
		w.commit(&fsm.Set{Key: "voters", Value: "3"})
		far := []*host{w.addMember(newYork), w.addMember(sanFrancisco)}
		w.until("the far members vote", 3*time.Minute, func() bool {
			l := w.leads()
			if l == nil {
				return false
			}
			voters := voterNames(l.Cluster.View().State())
			return len(voters) == 3 && slices.Contains(voters, far[0].name) && slices.Contains(voters, far[1].name)
		})
		for _, h := range w.hosts[:3] {
			h.kill()
		}
		w.commit(&fsm.Health{})
	})
}

func TestLeaderThatNobodyReachesGivesWay(t *testing.T) {
	inWorld(t, *worldSeed, 3, []int{amsterdam, amsterdam, amsterdam}, func(w *world) {
		closed := w.leader().host
		others := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h == closed })
		epochs := []uint16{others[0].running().Cluster.Incarnation.Epoch(), others[1].running().Cluster.Incarnation.Epoch()}
		w.tcp.Block(closed.v4)
		w.tcp.Block(closed.v6)
		w.until("another member leads", 20*time.Second, func() bool { l := w.leads(); return l != nil && l.host != closed })
		time.Sleep(2 * time.Minute)
		for i, h := range others {
			ctx, cancel := context.WithTimeout(w.Context(), 2*time.Second)
			_, err := h.running().Cluster.Propose(ctx, &fsm.Health{})
			cancel()
			if now := h.running().Cluster.Incarnation.Epoch(); err != nil || now != epochs[i] {
				t.Errorf("%s has epoch %d, was %d; its write: %v", h.name, now, epochs[i], err)
			}
		}
	})
}
