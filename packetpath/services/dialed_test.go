package services

import (
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

func TestPortsOfMembers(t *testing.T) {
	state := new(fsm.State)
	for _, id := range []table.MemberID{1, 4, 5, 9, 300, 301, 4000} {
		if port := randomPort(state, id); port != 0 {
			t.Errorf("member %d has port %d before it has joined", id, port)
		}
		state.Members = append(state.Members, fsm.Member{ID: id})
		for i := range state.Members {
			for range 1000 {
				want := state.Members[i].ID
				if port := randomPort(state, want); port < firstDialPort || ownerOfPort(state, port).member != want {
					t.Fatalf("%d members: port %d is not one of member %d", len(state.Members), port, want)
				}
			}
		}
	}
}
