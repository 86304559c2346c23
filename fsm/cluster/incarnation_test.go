package cluster

import (
	"log/slog"
	"net/netip"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/transport/vl1"
)

var bootstrap = &fsm.Bootstrap{ID: [16]byte{1}, Name: "alice", Root: vl1.Identity{Address: 1, Key: vl1.PublicKey{9}}, Created: 1}

// soleMember returns the only member of a cluster. Its log is empty, and runs until the test ends.
func soleMember(t *testing.T) self {
	t.Helper()
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	f, err := fsm.New(fsm.Options{Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	_, transport := raft.NewInmemTransport("1")
	r, err := replica.Open(replica.Options{Dir: t.TempDir(), ID: "1", FSM: f, Transport: transport, Logger: log, Bootstrap: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	done := make(chan error, 1)
	go func() { done <- r.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	return self{id: 1, name: "m1", view: f.View(), log: &Log{view: f.View(), replica: r, logger: log}, logger: log}
}

func propose(t *testing.T, s self, c fsm.Command) {
	t.Helper()
	if _, err := s.log.Propose(t.Context(), c); err != nil {
		t.Fatal(err)
	}
}

// TestFencedUntilRejoined: a member that was declared down answers no clients between two attempts to get a new epoch.
func TestFencedUntilRejoined(t *testing.T) {
	s := soleMember(t)
	silent := false
	i := &Incarnation{
		self: s, endpoints: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:9993")}, locator: &Locator{o: LocatorOptions{Position: "52,5"}},
		fencePath: func(on bool) { silent = on }, next: replica.NewProposer(replica.ProposerOptions{View: s.view}),
	}
	down := &fsm.Member{ID: 1, Epoch: 1}
	i.rejoin(t.Context(), down) // an empty log refuses members
	if !silent || !i.Fenced() || i.Epoch() != 0 {
		t.Errorf("after a failed attempt: packet path fenced %v, member fenced %v, epoch %d", silent, i.Fenced(), i.Epoch())
	}
	propose(t, s, bootstrap)
	i.rejoin(t.Context(), down)
	if silent || i.Fenced() || i.Epoch() == 0 {
		t.Errorf("after a successful attempt: packet path fenced %v, member fenced %v, epoch %d", silent, i.Fenced(), i.Epoch())
	}
}
