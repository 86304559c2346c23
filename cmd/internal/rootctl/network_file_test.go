package rootctl

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// fileSource is a fake rootd. The text of a file selects its answer.
type fileSource struct {
	admin.Source
	allOffline
}

func (fileSource) ExportNetwork(context.Context, vl2.NetworkID) (*admin.ExportedNetwork, error) {
	return nil, admin.ErrNotFound
}

func (fileSource) ApplyNetwork(_ context.Context, q *admin.NetworkFile) (*admin.AppliedNetwork, error) {
	a := &admin.AppliedNetwork{ID: 0x8056c2e21c000001, Name: "home", Tests: 2, Plan: "p2"}
	switch {
	case string(q.File) == "same":
		return a, nil
	case string(q.File) == "mistakes":
		return nil, admin.Refuse("", "line 1: a\nline 2: b", "nothing was changed")
	case q.Plan != "" && q.Plan != a.Plan:
		return nil, admin.Refuse("", "changed meanwhile", "")
	case !q.Prune:
		a.NotInFile = admin.NotInFile{Settings: []string{"mtu"}, Devices: 2}
	}
	type settings = []admin.SettingDifference
	a.Effects = []admin.Effect{{Text: "nas loses its address"}}
	a.Differences = []admin.FileDifference{
		{Action: admin.ActionChange, Kind: "network", ID: a.ID.String(), Name: "home", Settings: settings{
			{Key: "multicast_limit", From: 32, To: 100_000_000},
			{Key: "routes", From: []string{}, To: []string{"10.1.0.0/24", "10.2.0.0/24"}},
			{Key: "rules", From: "# \x1b[2J\naccept;\n", To: "drop dport 23;\n\naccept;\n"},
		}},
		{Action: admin.ActionAdd, Kind: "device", ID: "8a1b2c3d4e", Name: "nas", Settings: settings{
			{Key: "authorized", From: false, To: true},
		}},
		{Action: admin.ActionRemove, Kind: "service", ID: "web"},
	}
	return a, nil
}

func TestNetworkApply(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := admin.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- admin.NewServer(fileSource{}, slog.New(slog.DiscardHandler)).Run(ctx, l) }()
	defer func() { stop(); <-done }()
	const differences = `~ network 8056c2e21c000001 home
    multicast_limit: 32 -> 100000000
    routes: - -> 10.1.0.0/24, 10.2.0.0/24
    rules:
      - # \u001b[2J
      + drop dport 23;
      +
        accept;
+ device 8a1b2c3d4e nas
    authorized: true
- service web
`
	const warning = "warning: nas loses its address\n"
	for _, c := range []struct {
		file, flags string
		code        int
		want        string
	}{
		{"same", "--dry-run", 0, "network 8056c2e21c000001 (home) matches the file: nothing changed; 2 tests pass\n"},
		{"other", "--dry-run", 3, differences + "not in the file, and kept without --prune: mtu, 2 devices\n" + warning +
			"dry run: 1 to add, 1 to change, 1 to remove; 2 tests pass; plan p2\n"},
		{"other", "--prune --expect p2", 0, differences + warning +
			"applied to network 8056c2e21c000001 (home): 1 added, 1 changed, 1 removed; 2 tests pass\n"},
		{"other", "--expect p1", 1, "rootctl: standard input: changed meanwhile\n"},
		{"other", "--expect=", 2, "rootctl: --expect is empty: give it the plan that --dry-run has printed\n" +
			"hint: rootctl network apply --help\n"},
		{"mistakes", "--dry-run", 1, "rootctl: standard input:\n  line 1: a\n  line 2: b\nhint: nothing was changed\n"},
	} {
		var out strings.Builder
		e := &env{stdin: strings.NewReader(c.file), stdout: &out, stderr: &out, getenv: func(string) string { return "" }, now: time.Now}
		code := run(ctx, e, append([]string{"--socket", socket, "network", "apply", "-"}, strings.Fields(c.flags)...))
		if diff := cmp.Diff(c.want, out.String()); code != c.code || diff != "" {
			t.Errorf("apply %s %s: exit code %d, want %d; output (-want +got):\n%s", c.file, c.flags, code, c.code, diff)
		}
	}
}
