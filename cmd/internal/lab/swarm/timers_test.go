package swarm

import (
	"math/rand/v2"
	"testing"
)

func TestAgendaIsInOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 2))
	var a agenda
	want := make(map[*member]int64)
	for range 500 {
		m := &member{}
		want[m] = r.Int64N(1000)
		a.push(m, want[m])
	}
	for range 2_000 {
		least := int64(1 << 62)
		for _, due := range want {
			least = min(least, due)
		}
		top := a[0]
		if top.due != least || want[top.m] != least {
			t.Fatalf("the first is due at %d (%d), want %d", top.due, want[top.m], least)
		}
		if r.IntN(10) == 0 && len(a) > 1 {
			delete(want, top.m)
			a.pop()
			continue
		}
		want[top.m] = top.due + r.Int64N(1000)
		a.postpone(want[top.m])
	}
}
