package cluster

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/pki"
)

// A failed write of members.json is repeated, even if the content has not changed since.
func TestSaveAfterFailure(t *testing.T) {
	dir, err := datadir.OpenOrCreate(t.TempDir(), datadir.Options{
		Name: "m1", Endpoints: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:9993")}, Now: time.Now(),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	keychain, err := pki.NewKeychain(dir.Keys)
	if err != nil {
		t.Fatal(err)
	}
	machine, err := fsm.New(fsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	missing := &datadir.Dir{Path: filepath.Join(t.TempDir(), "missing")}
	synctest.Test(t, func(t *testing.T) {
		p := newPresence(self{view: machine.View(), logger: slog.New(slog.DiscardHandler)}, &Options{Dir: missing}, &Network{keychain: keychain})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go p.saveLoop(ctx)
		time.Sleep(saveEvery + time.Second)
		if err := os.Mkdir(missing.Path, 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(saveEvery)
		if _, err := os.Stat(p.path()); err != nil {
			t.Error(err)
		}
	})
}

// An address at which a member answered counts until the log has a newer one.
func TestAddressOf(t *testing.T) {
	t.Parallel()
	p := &Presence{id: 1, known: map[table.MemberID]*memberRecord{
		2: {Address: "found:1", Logged: "logged:1"},
		3: {Address: "found:1", Logged: "older:1"},
		4: {Address: "found:1"},
	}}
	s := &fsm.State{}
	for id := table.MemberID(1); id <= 3; id++ {
		s.Members = append(s.Members, fsm.Member{ID: id, Address: "logged:1"})
	}
	for id, want := range map[table.MemberID]string{1: "logged:1", 2: "found:1", 3: "logged:1", 4: "found:1", 5: ""} {
		if got, ok := p.addressOf(s, id); got != want || ok != (want != "") {
			t.Errorf("member %d: %q, %v; want %q", id, got, ok, want)
		}
	}
	if got, _ := (*Presence)(nil).addressOf(s, 2); got != "logged:1" {
		t.Errorf("without a memory: %q", got)
	}
}

// The configured name is used unless another member has it. Then the status reports the problem.
func TestNameOf(t *testing.T) {
	t.Parallel()
	s := &fsm.State{Members: []fsm.Member{{ID: 1, Name: "m1"}, {ID: 2, Name: "m2"}}}
	for _, tc := range []struct {
		id                        table.MemberID
		configured, want, problem string
	}{
		{1, "", "m1", ""}, {1, "m1", "m1", ""}, {1, "first", "first", ""}, {1, "m2", "m1", "member 2 has that name"}, {3, "", "created", ""},
	} {
		name, problem := nameOf(s, tc.id, tc.configured, "created")
		if name != tc.want || !strings.Contains(problem, tc.problem) || (tc.problem == "") != (problem == "") {
			t.Errorf("%q: name %q, problem %q", tc.configured, name, problem)
		}
	}
}
