package reset

import (
	"slices"
	"testing"
)

func TestAttempt(t *testing.T) {
	const tick = 100
	answersAll := Path{ProvedMs: start, HasAnswered: true}
	for _, c := range []struct {
		name     string
		reason   Reason
		path     Path
		want     []Step
		stayOwed bool
	}{
		{"an offer is answered", MemberLost, answersAll, []Step{Send, Finish}, false},
		{"an offer is not answered", MemberLost, Path{}, []Step{Send, SendAgain, SendAgain, Finish}, false},
		{"an offer from a closed endpoint", MemberLost, Path{MayBeClosed: true}, []Step{Ask, AskAgain, AskAgain, GiveUp}, false},
		{"a sweep is answered", RootBack, answersAll, []Step{Ask, Send, Finish}, false},
		{"no ECHO is answered", RootBack, Path{}, []Step{Ask, AskAgain, AskAgain, GiveUp}, true},
		{"no HELLO is answered", RootBack, Path{ProvedMs: start}, []Step{Ask, Send, SendAgain, SendAgain, Finish}, true},
	} {
		var a Attempt
		var r Record
		steps := []Step{a.Begin(&r, c.reason, c.path, start)}
		for now := int64(start + tick); a.IsRunning(); now += tick {
			if step := a.Advance(&r, c.path, now); step != Wait {
				steps = append(steps, step)
			}
		}
		if isOwed := r.Owed(start) != 0; !slices.Equal(steps, c.want) || isOwed != c.stayOwed {
			t.Errorf("%s: steps %v and owed %t, want %v and %t", c.name, steps, isOwed, c.want, c.stayOwed)
		}
	}
}

func TestResetSoonAfterAnotherIsRepeatedForPeers(t *testing.T) {
	for hasPeers, want := range map[bool]Step{false: Finish, true: SendAgain} {
		var a Attempt
		var r Record
		path := Path{HasAnswered: true, HasPeers: hasPeers}
		a.Begin(&r, Roamed, path, start)
		a.Begin(&r, TCPChanged, path, start+echoGap-1)
		if got := a.Advance(&r, path, start+echoGap+RetryAfter); got != want {
			t.Errorf("with peers %t: step %d, want %d", hasPeers, got, want)
		}
	}
}

func TestPauseHoldsForTheFamilyThatWasReset(t *testing.T) {
	for _, c := range []struct {
		next  Families
		after int64
		isDue bool
	}{{IPv4, pause - 1, false}, {IPv4, pause, true}, {IPv6, RetryAfter, true}, {Both, RetryAfter, true}} {
		var a Attempt
		var r Record
		a.Postpone(PeerRoamed, IPv4)
		a.Begin(&r, PeerRoamed, Path{}, start)
		a.Advance(&r, Path{HasAnswered: true}, start+RetryAfter)
		a.Postpone(PeerRoamed, c.next)
		if due, _ := a.Waiting(start + c.after); (due != 0) != c.isDue || a.IsOver(start+c.after) {
			t.Errorf("families %b after %d ms: due are %b, want any: %t", c.next, c.after, due, c.isDue)
		}
	}
}

func TestSignDuringAResetOutlastsIt(t *testing.T) {
	var a Attempt
	var r Record
	a.Begin(&r, TCPChanged, Path{}, start)
	a.Postpone(PeerRestarted, Both)
	a.Advance(&r, Path{HasAnswered: true}, start+RetryAfter)
	a.Abandon(&r) // a handoff begins
	if owed := r.Owed(start); owed != PeerRestarted.Set() {
		t.Errorf("%b is owed, want %v", owed, PeerRestarted)
	}
}
