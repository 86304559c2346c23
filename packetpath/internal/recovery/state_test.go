package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/packetpath/internal/timing"
)

// moment changes the facts, and is an event.
type moment struct {
	afterMs int64
	event   Event
	change  func(f *Facts, now int64)
}

// play takes the steps for some moments, and those that the orders ask for, until a time. The pacer allows everything. It returns the
// orders with their times in ms.
func play(f Facts, untilMs int64, moments ...moment) (log []string) {
	var s State
	for next := int64(0); ; {
		m := moment{afterMs: next - start}
		if len(moments) > 0 && (next == 0 || start+moments[0].afterMs <= next) {
			m, moments = moments[0], moments[1:]
		} else if next == 0 || m.afterMs > untilMs {
			return log
		}
		now := start + m.afterMs
		if m.change != nil {
			m.change(&f, now)
		}
		o := Step(&s, m.event, &f, now)
		if o.NeedsTurn {
			moments = slices.Insert(moments, 0, moment{afterMs: m.afterMs, event: Event{Kind: CallTurn}})
		}
		if words := describe(&o); words != "" {
			log = append(log, fmt.Sprint(m.afterMs, " ", words))
		}
		next = o.NextMs
	}
}

func describe(o *Orders) string {
	words := []string{
		[...]string{Echo: "echo", Passed: "passed", Broken: "broken"}[o.Tests[0]],
		[...]string{Ask: "ask", AskAgain: "ask", GiveUp: "give-up", Send: "reset", SendAgain: "again", Finish: "done", Fail: "fail", AskForHello: "hello"}[o.Reset],
	}
	for order, word := range map[SearchOrders]string{
		Redirect: "redirect", Greet: "greet", Invite: "invite", Arrived: "arrived", OweReset: "owe", Elsewhere: "elsewhere",
		GivenUp: "given-up", Pin: "pin", RecordPins: "record",
	} {
		if o.Search&order != 0 {
			words = append(words, word)
		}
	}
	for why := range o.Announce.Each {
		words = append(words, why.String())
	}
	slices.Sort(words)
	return strings.TrimSpace(strings.Join(words, " "))
}

func answersEcho(f *Facts, now int64) { f.Line.ProvedMs, f.Tested[0].HeardMs = now, now }

func answersHellos(f *Facts, now int64) {
	f.Line.ProvedMs, f.Line.HasAnswered, f.Where.HeardMs = now, true, now
}

func TestStep(t *testing.T) {
	usable := Line{IsUsable: true}
	owed := Facts{Line: usable, Owed: RootFailed.Set() | PeerRoamed.Set()}
	doubted := Facts{Tested: [2]TestedPath{{Needed: 2, RTT: 20}}}
	withStandby := Facts{Line: usable, Where: Whereabouts{HasPath: true, IsLogged: true, PushRoom: 8}}
	withOtherRoot := Facts{Where: Whereabouts{HasOtherRoot: true, IsLogged: true, PushRoom: 8}}
	doubt, turn, strand := moment{event: Event{Kind: Doubted}}, moment{event: Event{Kind: ResetTurn}}, moment{event: Event{Kind: Stranded}}
	at := func(ms int64, change func(*Facts, int64)) moment { return moment{afterMs: ms, change: change} }
	isLoggedHere := func(f *Facts, _ int64) { f.Where.Holder = ThisMember }

	for _, c := range []struct {
		name    string
		facts   Facts
		moments []moment
		want    string // within 3 s
	}{
		{"a device that is well gets nothing", Facts{Line: usable}, []moment{turn}, ""},
		{"a path in doubt answers", doubted, []moment{doubt, at(20, answersEcho)}, "0 echo, 300 passed"},
		{"it does not", doubted, []moment{doubt}, "0 echo, 300 echo, 600 broken"},
		{
			"the member may have lost the answer itself", doubted,
			[]moment{doubt, at(20, func(f *Facts, _ int64) { f.Tested[0].IsMoot = true })},
			"0 echo",
		},

		{"one reset serves all reasons", owed, []moment{turn, at(20, answersEcho), at(40, answersHellos)}, "0 ask, 20 reset, 1020 done"},
		{"a silent device gets no HELLO", owed, []moment{turn}, "0 ask, 1000 ask, 2000 ask, 3000 give-up"},
		{"lost HELLOs are repeated", owed, []moment{turn, at(20, answersEcho), at(1040, answersHellos)}, "0 ask, 20 reset, 1020 again, 2020 done"},
		{
			"they are not repeated from an endpoint that has closed", owed,
			[]moment{turn, at(20, answersEcho), at(500, func(f *Facts, _ int64) { f.Line.MayBeClosed = true })},
			"0 ask, 20 reset, 1020 fail",
		},
		{
			"a second reset does not follow within a second, because the client would drop its ECHOs", owed,
			[]moment{turn, at(20, answersEcho), at(40, answersHellos), {afterMs: 100, event: turn.event}},
			"0 ask, 20 reset, 1020 done",
		},
		{
			"a device that has lost a family has no round trip in the other one",
			Facts{Line: Line{IsUsable: true, LacksRoundTrip: true}, Owed: FamilyBroken.Set()},
			[]moment{turn, at(20, answersEcho), at(40, answersHellos), at(1100, func(f *Facts, _ int64) { f.Line.LacksRoundTrip = false })},
			"0 ask, 20 peer_silent reset, 1020 done, 1020 hello",
		},
		{
			"it has one",
			Facts{Line: usable, Owed: FamilyBroken.Set()},
			[]moment{turn, at(20, answersEcho), at(40, answersHellos)},
			"0 ask, 20 peer_silent reset, 1020 done",
		},

		{
			"a stranded device follows the offer of its standby", withStandby,
			[]moment{strand, at(40, answersHellos), at(60, isLoggedHere)},
			"0 reset, 40 arrived, 41 pin, 341 pin, 641 pin, 941 record, 1000 done",
		},
		{
			"it would follow no pin, and its former member may have answered the first reset",
			Facts{Line: usable, Where: Whereabouts{HasPath: true, IsLogged: true, PushRoom: 2}},
			[]moment{strand, at(40, answersHellos), at(60, isLoggedHere)},
			"0 reset, 40 arrived, 1000 done, 2200 owe",
		},
		{
			"it ignores the offer", withStandby,
			[]moment{strand},
			"0 reset, 1000 again, 1500 redirect, 2000 again, 3000 fail",
		},
		{
			"the log does not have the failure, so nothing takes the device from a member that may live",
			Facts{Line: usable, Where: Whereabouts{HasPath: true, HasOtherRoot: true, PushRoom: 8}},
			[]moment{strand, at(40, answersHellos)},
			"0 reset, 40 arrived, 1000 done",
		},
		{
			"it follows a redirect through the other root, and must still drop its dead path", withOtherRoot,
			[]moment{strand, at(80, answersHellos), at(100, isLoggedHere)},
			"0 greet redirect, 80 arrived owe, 81 pin, 381 pin, 681 pin, 981 record",
		},
		{
			"it would follow no further redirect",
			Facts{Where: Whereabouts{HasOtherRoot: true, IsLogged: true}},
			[]moment{strand},
			"0 greet invite, 1000 invite, 1500 invite, 2500 invite",
		},
		{
			"another member has taken it", withOtherRoot,
			[]moment{strand, at(100, func(f *Facts, _ int64) { f.Where.Holder = OtherMember })},
			"0 greet redirect, 1500 elsewhere",
		},
	} {
		if got := strings.Join(play(c.facts, 3*timing.Second, c.moments...), ", "); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestResetsWithoutAnAnswerBecomeRare(t *testing.T) {
	var visits []moment
	for ms := int64(0); ms < 3*timing.Minute; ms += timing.Tick {
		visits = append(visits, moment{afterMs: ms, event: Event{Kind: ResetTurn}, change: answersEcho})
	}
	log := play(Facts{Line: Line{IsUsable: true}, Owed: PeerRoamed.Set()}, 3*timing.Minute, visits...)
	resets := slices.DeleteFunc(log, func(line string) bool { return !strings.HasSuffix(line, " reset") })
	if got, want := strings.Join(resets, ", "), "0 reset, 5000 reset, 10000 reset, 75000 reset, 140000 reset"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestASearchEnds(t *testing.T) {
	facts := Facts{Where: Whereabouts{HasOtherRoot: true, IsLogged: true, PushRoom: 8}}
	log := play(facts, 2*SearchFor, moment{event: Event{Kind: Stranded}})
	if last, want := log[len(log)-1], fmt.Sprint(SearchFor, " given-up"); last != want || len(log) > 40 {
		t.Errorf("the last of %d steps is %q, want %q after 40 at most", len(log), last, want)
	}
}

// A device that roams all the time is delayed, but its last address is never kept from its peers.
func TestADevicePaysForItsNotices(t *testing.T) {
	var roams []moment
	for second := range int64(60) {
		roams = append(roams, moment{afterMs: second * timing.Second, event: Event{Kind: Returned, Reason: PeerRoamed}})
	}
	var want []string
	for _, ms := range []int{0, 1_000, 2_000, 3_000, 30_000, 60_000} {
		want = append(want, fmt.Sprint(ms, " peer_roamed"))
	}
	if got := play(Facts{}, SearchFor, roams...); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
