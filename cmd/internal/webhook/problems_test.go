package webhook

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

func TestProblemsBeginAndEndOnce(t *testing.T) {
	blocked := problem.LinkBlocked.New("m3", "UDP to m3 is blocked")
	blocked.Member = "m2"
	off, down := problem.BackupsOff.New("", "backups are off"), problem.MemberDown.New("m3", "m3 is down")
	has := func(all ...problem.Problem) *survey { return &survey{lists: [][]problem.Problem{all, all}} }
	var gateways []problem.Problem
	for i := range 100 {
		gateways = append(gateways, problem.GatewayDown.New(fmt.Sprint("g", i), "a gateway is down"))
	}
	last := gateways[len(gateways)-1]
	shortened := problem.Shorten(gateways, 0)
	type step struct {
		seen    *survey
		seconds int
	}
	for _, c := range []struct {
		name  string
		steps []step
		want  []string
	}{
		{"a short one", []step{{has(off), 45}, {has(), 120}}, nil},
		{"one of two members", []step{{has(off), 300}, {has(), 300}}, []string{"problem.began backups-off", "problem.ended backups-off"}},
		{"one that comes and goes", []step{{has(off), 90}, {has(), 45}, {has(off), 15}, {has(), 45}}, []string{"problem.began backups-off"}},
		{"one that ends right after its event", []step{{has(off), 75}, {has(), 45}}, []string{"problem.began backups-off"}},
		{"one cause", []step{{has(blocked, down), 300}}, []string{"problem.began member-down"}},
		{
			"one that becomes a detail",
			[]step{{has(blocked), 90}, {has(blocked, down), 300}},
			[]string{"problem.began link-blocked", "problem.began member-down"},
		},
		{
			"one that a shortened list leaves out",
			[]step{{has(last), 90}, {has(shortened...), 300}, {has(last), 300}},
			[]string{"problem.began gateway-down", "problem.began gateway-down"},
		},
		{"its member is silent", []step{{has(blocked), 90}, {&survey{silent: []string{"m2"}}, 300}}, []string{"problem.began link-blocked"}},
	} {
		var tracker problemTracker
		var told []records.ToldProblem
		var got []string
		now := time.Now()
		for _, s := range c.steps {
			for end := now.Add(time.Duration(s.seconds) * time.Second); now.Before(end); now = now.Add(lookEvery) {
				var changes []problemChange
				changes, told = tracker.changes(now, s.seen, told)
				for _, change := range changes {
					got = append(got, change.eventType+" "+change.kind.Code)
					if len(change.problems) != 1 {
						t.Errorf("%s: %+v", c.name, change)
					}
				}
			}
		}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
}

func TestNumerousProblemsLeaveRoomForOthers(t *testing.T) {
	var tracker problemTracker
	var told []records.ToldProblem
	var all []problem.Problem
	now := time.Now()
	look := func() {
		for range 2 {
			now = now.Add(downFor)
			_, told = tracker.changes(now, &survey{lists: [][]problem.Problem{all}}, told)
		}
	}
	for i := range 2 * maxToldProblems { // each displaces the earlier ones from the first places
		all = slices.Insert(all, 0, problem.GatewayDown.New(fmt.Sprint(i), "a gateway is down"))
		look()
	}
	down := problem.MemberDown.New("m3", "m3 is down")
	all = append(all, down)
	look()
	if !slices.Contains(told, keyOf(down)) || !slices.Contains(told, keyOf(all[len(all)-2])) {
		t.Errorf("the first gateway and the member must be among %v", told)
	}
}

func TestResolvedHasNoNumberOfALimit(t *testing.T) {
	for subject, want := range map[string]string{"7": "[limit-reached].", "WHOIS requests": "[limit-reached]: WHOIS requests."} {
		change := problemChange{eventEnded, problem.LimitReached, []problem.Problem{problem.LimitReached.New(subject, "")}}
		if got := change.text(new(fsm.State)); !strings.HasSuffix(got, want) {
			t.Errorf("%q does not end with %q", got, want)
		}
	}
}

func TestWhichWebhooksGetAProblem(t *testing.T) {
	hook := func(name string, subjects ...string) records.Webhook {
		return records.Webhook{Name: name, Subjects: subjects}
	}
	hooks := []records.Webhook{
		hook("all", admin.Subjects()...), hook("all-of-level-5", admin.SubjectDevice, admin.SubjectMember, admin.SubjectBackup),
		hook("members", admin.SubjectMember), hook("problems", admin.SubjectProblem),
	}
	for kind, want := range map[*problem.Kind][]string{
		problem.ClockWrong: {"all", "problems"},
		problem.MemberDown: {"problems"}, // the others get member.down
	} {
		b := book{Hooks: hooks}
		change := withChange(nil, eventBegan, kind.New("m1", "text"))[0]
		b.enqueueUnless(change.event(new(fsm.State), time.Now()), kind.Event)
		if diff := cmp.Diff(want, b.Events[0].For); diff != "" {
			t.Errorf("%s (-want +got):\n%s", kind.Code, diff)
		}
	}
}
