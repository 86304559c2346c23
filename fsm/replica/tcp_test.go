package replica_test

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/scripts/testenv"
)

// A single member without a network grows into a cluster over TCP. The configuration in its log has the old address, which the member
// replaces once it is the leader.
func TestOneMemberLogGrowsOverTCP(t *testing.T) {
	dir := t.TempDir()
	n := alone(t, dir, nil)
	for i := range 50 {
		n.must(t, newPeer(i))
	}
	hash := n.fsm.Hash()
	if err := n.stop(); err != nil {
		t.Fatal(err)
	}
	tcp := func() *raft.NetworkTransport {
		tr, err := raft.NewTCPTransport("127.0.0.1:0", nil, 2, 5*time.Second, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(tr.CloseStreams) // Close leaves the connections in the pool open, and the goroutines at their other ends
		return tr
	}
	slow := func(tr raft.Transport) func(*replica.Options) {
		return func(o *replica.Options) { patient(o); o.Transport = tr }
	}
	first, second := tcp(), tcp()
	m := open(t, dir, "a", slow(first))
	if m.fsm.Hash() != hash {
		t.Error("the state differs after the restart")
	}
	m.run(t).ready(t)
	for range 2 { // idempotent
		if err := m.AddNonvoter(t.Context(), "a", string(first.LocalAddr())); err != nil {
			t.Fatal(err)
		}
	}
	if servers := m.fsm.View().State().Voters.Servers; len(servers) != 1 || servers[0].Address != string(first.LocalAddr()) || !servers[0].Voter {
		t.Fatalf("%+v", servers)
	}
	o := open(t, t.TempDir(), "b", slow(second)).run(t)
	if err := m.AddNonvoter(t.Context(), "b", string(second.LocalAddr())); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the new server has caught up", func() bool { return o.knows(49) })
	if err := m.Promote(t.Context(), "b"); err != nil {
		t.Fatal(err)
	}
	m.must(t, newPeer(50))
	testenv.Eventually(t, "equal states", func() bool { return o.fsm.Hash() == m.fsm.Hash() })
	if got, err := m.TransferLeadership(t.Context(), "b"); err != nil || got != "b" {
		t.Fatalf("leader %q, %v", got, err)
	}
	testenv.Eventually(t, "the new one leads", o.IsLeader)
	o.must(t, newPeer(51))
	testenv.Eventually(t, "the first server has the new leader's entry", func() bool { return m.knows(51) })
}
