package cluster

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
)

// clusterOf returns a state with a member for each letter, named m1, m2 and so on. V: a voter that is up; v: a voter that is down;
// N, n: the same for a non-voter; R: a removed member that still votes; r: a removed member.
func clusterOf(letters string) *fsm.State {
	s := &fsm.State{Settings: fsm.DefaultSettings()}
	for i, letter := range letters {
		id, server := table.MemberID(i+1), strconv.Itoa(i+1)
		s.Voters.Servers = append(s.Voters.Servers, fsm.Server{ID: server, Voter: strings.ContainsRune("VvR", letter)})
		switch letter {
		case 'V', 'N':
			s.Members = append(s.Members, fsm.Member{ID: id, Name: "m" + server, Address: server + ":9995", Status: fsm.StatusUp})
		case 'v', 'n':
			s.Members = append(s.Members, fsm.Member{ID: id, Name: "m" + server, Address: server + ":9995", Status: fsm.StatusDown})
		default:
			s.Removed = append(s.Removed, fsm.Removed{ID: id, Name: "m" + server})
		}
	}
	return s
}

// votersBesideFirst counts as if exactly the members that are up answer.
func votersBesideFirst(s *fsm.State) (count voterCount) {
	for _, id := range voterIDs(s) {
		switch {
		case id == 1:
		case s.StatusOf(id) == fsm.StatusUp:
			count.answering = append(count.answering, id)
		default:
			count.silent = append(count.silent, s.MemberName(id))
		}
	}
	return count
}

func refusalText(err error) string {
	if e, ok := errors.AsType[*admin.Error](err); ok {
		return e.Why + "; " + e.Hint
	}
	return ""
}

// matches reports whether got contains want. An empty want matches only an empty got.
func matches(got, want string) bool {
	return strings.Contains(got, want) && (got == "") == (want == "")
}

func TestJudgeRemoval(t *testing.T) {
	for _, c := range []struct {
		members          string // the first one is removed
		older            []string
		problem, refusal string
	}{
		{members: "V", refusal: "keep its data directory"},
		{members: "VN", refusal: "rootctl server promote"},
		{members: "VV", problem: "do not stop it"},
		{members: "VV", older: []string{"m2"}, refusal: "rootctl server demote m1"},
		{members: "NV", problem: "leave it running"},
		{members: "NV", older: []string{"m2"}, refusal: "the older rootd on m2"},
		{members: "nV", older: []string{"m2"}},
		{members: "VVV", older: []string{"m2"}, problem: "leave it running"},
		{members: "vVV"},
		{members: "VVv", refusal: "first start m3, or remove m3"},
		{members: "VVVv", problem: "do not stop it"},
		{members: "vVVVv"},
		{members: "VVVvv", refusal: "only 2 of the 4 voters"},
	} {
		s := clusterOf(c.members)
		problems, err := judgeRemoval(s, 1, votersBesideFirst(s), c.older)
		if !matches(strings.Join(problems, "; "), c.problem) || !matches(refusalText(err), c.refusal) {
			t.Errorf("%+v: problems %q, refusal %q", c, problems, refusalText(err))
		}
	}
}

func TestJudgeDemotion(t *testing.T) {
	for _, c := range []struct {
		members string // the first one is demoted
		force   bool
		refusal string
	}{
		{"VN", true, "it is the only voter"},
		{"VV", false, ""},
		{"VVV", false, "use --force"},
		{"VVV", true, ""},
		{"VVv", true, "--force cannot help"},
		{"VVVV", false, ""},
	} {
		s := clusterOf(c.members)
		got := refusalText(judgeDemotion("demote", s, votersBesideFirst(s), c.force))
		if !matches(got, c.refusal) {
			t.Errorf("%+v: refusal %q", c, got)
		}
	}
}

func TestTwoVotersWarning(t *testing.T) {
	for members, want := range map[string]string{
		"V":   "",
		"VN":  "",
		"VVV": "",
		"VV":  "m1 and m2, so losing either stops all changes: add a third server",
		"VVN": "let a third server vote",
		"Vv":  "start rootd on m2 again; to remove it, leave it running",
		"VR":  "m2 was removed but still has its vote",
	} {
		state := clusterOf(members)
		got := twoVotersWarning(state, state.StatusOf)
		if !matches(got, want) {
			t.Errorf("%s: %q, want %q", members, got, want)
		}
	}
}

func TestRemovedMemberIsAdmittedOnlyWhileItVotes(t *testing.T) {
	for members, want := range map[string]bool{"VN": true, "VR": true, "Vr": false} {
		var peer pki.Peer
		peer.ID = 2
		err := admitted(clusterOf(members), peer)
		if (err == nil) != want {
			t.Errorf("%s: %v, want admitted: %v", members, err, want)
		}
	}
}

func TestContactsAreDue(t *testing.T) {
	second := contactsOf(clusterOf("VV"), 1)
	for _, c := range []struct {
		name, members string
		stored        []datadir.Contact
		written, want bool
	}{
		{"it was always alone", "V", nil, false, false},
		{"its log is still empty", "", second, false, false},
		{"its log is at the beginning", "V", second, false, false},
		{"first write", "VV", second, false, true},
		{"no change", "VV", second, true, false},
		{"a member has joined", "VVN", second, true, true},
		{"the other member is removed", "Vr", second, true, true},
		{"it was removed before the start", "Vr", second, false, true},
		{"the removal is stored", "Vr", nil, true, false},
	} {
		s, store := clusterOf(c.members), contactStore{stored: c.stored, written: c.written}
		if got := store.due(s, contactsOf(s, 1)); got != c.want {
			t.Errorf("%s: due is %v", c.name, got)
		}
	}
}
