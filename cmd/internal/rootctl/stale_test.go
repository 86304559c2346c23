package rootctl

import (
	"context"
	"encoding/json"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

// cutOffMember has a state that is 25 seconds old, in which there is nothing to finalize.
type cutOffMember struct {
	admin.Source
	admin.Membership
}

func (cutOffMember) Staleness(context.Context) *admin.Stale { return &admin.Stale{Seconds: 25} }

func (cutOffMember) Members(context.Context) (*admin.Members, error) {
	all := []admin.Member{{Name: "m1", Feature: 1}}
	return &admin.Members{Leader: "m1", Quorum: true, Members: all, Notices: []string{"upgrade by ann"}}, nil
}

func (cutOffMember) Settings(context.Context) ([]admin.Setting, error) { return []admin.Setting{}, nil }

func (cutOffMember) SetSetting(context.Context, string, string) (*admin.Setting, error) {
	return nil, admin.ErrUnavailable
}

func TestCommandsAtACutOffMember(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := admin.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() { _ = admin.NewServer(cutOffMember{}, slog.New(slog.DiscardHandler)).Run(t.Context(), l) })
	t.Cleanup(serving.Wait)

	const note = "! stale: no quorum has confirmed the state of this server, so it may be up to 25s old\n"
	for line, want := range map[string]struct {
		code   int
		stderr string
	}{
		"upgrade status":      {exitOK, note}, // one line for two reads
		"member list":         {exitOK, "! upgrade by ann\n" + note},
		"member show m2":      {exitFailed, "rootctl: there is no server m2\nhint: see rootctl server list\n" + note},
		"config list -o json": {exitOK, note},
		"member list -o json": {exitOK, ""},
	} {
		if code, _, stderr := call(t, append(strings.Fields(line), "--socket", socket)...); code != want.code || stderr != want.stderr {
			t.Errorf("rootctl %s: exit code %d, stderr %q; want %d, %q", line, code, stderr, want.code, want.stderr)
		}
	}

	_, stdout, _ := call(t, "member", "list", "-o", "json", "--socket", socket)
	var object struct{ Stale admin.Stale }
	if err := json.Unmarshal([]byte(stdout), &object); err != nil || object.Stale.Seconds != 25 {
		t.Errorf("rootctl member list -o json = %s (%v), want the field stale", stdout, err)
	}

	// The timeout ends the wait for an election.
	if code, stdout, _ := call(t, "upgrade", "finalize", "--timeout", "100ms", "--socket", socket); code != exitFailed || stdout != "" {
		t.Errorf("rootctl upgrade finalize: exit code %d, stdout %q; want a failure", code, stdout)
	}
}

func TestStaleRules(t *testing.T) {
	root := newRoot(&env{getenv: func(string) string { return "" }})
	for line, want := range map[string]staleRule{
		"network device list": reportStale, "access": reportStale, "upgrade status": reportStale, "member drain --plan": reportStale,
		"network create": refuseStale, "access allow": refuseStale, "upgrade finalize": refuseStale, "member drain": refuseStale,
		"join": ignoreStale, "upgrade --plan": ignoreStale, "network why": reportStale,
	} {
		cmd, flags, err := root.Find(strings.Fields(line))
		if err != nil {
			t.Fatal(err)
		}
		if plan := cmd.Flags().Lookup("plan"); plan != nil {
			_ = plan.Value.Set(strconv.FormatBool(len(flags) > 0))
		}
		if got := staleRuleOf(cmd); got != want {
			t.Errorf("staleRuleOf(%s) = %d, want %d", line, got, want)
		}
	}
}
