package fsm_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
)

// steps returns the entries that restore the peers and settings of m.
func steps(m *machine, id byte) []fsm.Command {
	st := m.View().State()
	var all []table.Record
	for cursor, done := uint64(0), false; !done; {
		cursor, done = st.Table().Scan(cursor, 1000, func(r *table.Record) { all = append(all, *r) })
	}
	out := []fsm.Command{&fsm.Restore{ID: fsm.RestoreID{id}, Step: fsm.RestoreBegin, Peers: uint64(len(all)), Settings: st.Settings.Explicit()}}
	for seq := uint32(0); len(all) > 0; seq++ {
		n := min(len(all), 3)
		out = append(out, &fsm.Restore{ID: fsm.RestoreID{id}, Step: fsm.RestorePart, Seq: seq, Records: all[:n]})
		all = all[n:]
	}
	return append(out, &fsm.Restore{ID: fsm.RestoreID{id}, Step: fsm.RestoreEnd, Peers: uint64(st.Peers), Sum: st.PeersSum()})
}

// A restore brings back the peers and settings of a former state. The members stay.
func TestRestoreSteps(t *testing.T) {
	then := populated(t)
	then.must(newPeers(0, 10))
	then.must(&fsm.Set{Key: "peer_expiry", Value: "48h"})
	todo := steps(then, 1)

	m := populated(t)
	m.must(newPeers(5, 100))
	m.must(&fsm.MemberUp{ID: 1, Name: "ams"}) // a new epoch
	members, tokens := m.View().State().Members, m.View().State().Tokens
	before := m.Hash()
	m.must(todo[0])
	if _, err := m.Snapshot(); !errors.Is(err, fsm.ErrRestoring) {
		t.Errorf("snapshot meanwhile: %v", err)
	}
	for i := len(todo) - 2; i > 0; i-- { // in any order, and more than once
		m.must(todo[i])
		m.must(todo[i])
	}
	if m.Hash() != before || !m.Restoring() {
		t.Error("something has changed before the end")
	}
	var live table.Record
	if !m.View().Peer(address(50), &live) {
		t.Error("a peer is not found meanwhile")
	}
	old := m.View().State()
	m.must(todo[len(todo)-1])
	st := m.View().State()
	if st.PeersSum() != then.View().State().PeersSum() || st.Peers != 10 || st.Settings.PeerExpiry.Hours() != 48 || st.Cluster.Restored != m.now || m.Restoring() {
		t.Errorf("%d peers, settings %v", st.Peers, st.Settings.Explicit())
	}
	if len(st.Members) != len(members) || len(st.Tokens) != len(tokens) || st.Members[0].Epoch != members[0].Epoch {
		t.Errorf("members %+v", st.Members)
	}
	r := m.peer(address(3))
	if _, ok := st.Attached(&r, false); ok {
		t.Error("attached to a life of its member that is over")
	}
	if !old.Peer(address(50), &live) {
		t.Error("who still reads the old state misses a peer")
	}
	again := newFSM(t)
	if err := restore(again, snapshotOf(t, m.FSM)); err != nil || again.Hash() != m.Hash() {
		t.Errorf("after a snapshot: %v", err)
	}
}

func TestRestoreStepsRefused(t *testing.T) {
	then := populated(t)
	then.must(newPeers(0, 10))
	todo := steps(then, 1)
	end := *todo[len(todo)-1].(*fsm.Restore)
	m := populated(t)
	m.must(newPeers(5, 20))
	peers := m.View().State().PeersSum()
	refused := func(what string, c fsm.Command) {
		t.Helper()
		if r := m.do(c); !errors.Is(r.Err, fsm.ErrRestoring) {
			t.Errorf("%s: %v", what, r.Err)
		}
	}
	refused("a part of nothing", todo[1])
	begin := func() {
		for _, c := range todo[:len(todo)-1] {
			m.must(c)
		}
	}
	begin()
	wrong := end
	wrong.Sum[3]++
	refused("another sum", &wrong)
	refused("the end after that", &end)
	for _, c := range todo[:len(todo)-2] {
		m.must(c)
	}
	refused("a part is missing", &end)
	begin()
	other := end
	other.ID[0]++
	refused("another restore", &other)
	m.must(&fsm.Restore{ID: fsm.RestoreID{1}, Step: fsm.RestoreAbandon})
	refused("the end of one given up", &end)
	begin()
	m.now += 61_000
	m.must(&fsm.Health{})
	refused("the end after a minute", &end)
	refused("more than max_peers", &fsm.Restore{ID: fsm.RestoreID{2}, Step: fsm.RestoreBegin, Peers: 60_000_000})
	if m.View().State().PeersSum() != peers {
		t.Error("peers have changed")
	}
}

// A log with restores gives the same state, however it is split into batches and wherever a snapshot is restored.
func TestRestoreStepsInAnyLog(t *testing.T) {
	then := populated(t)
	then.must(newPeers(0, 9))
	todo := steps(then, 1)
	rapid.Check(t, func(rt *rapid.T) {
		cmds := []fsm.Command{bootstrap(), &fsm.MemberUp{ID: 1, Name: "ams"}}
		for _, c := range todo {
			if rapid.IntRange(0, 20).Draw(rt, "lost") > 0 {
				cmds = append(cmds, c)
			}
			cmds = append(cmds, rapid.SliceOfN(commands(), 0, 3).Draw(rt, "between")...)
		}
		one, other := newFSM(t), newFSM(t)
		var logs []*raft.Log
		now := began
		for i, c := range cmds {
			now += rapid.Int64Range(0, 20_000).Draw(rt, "pass")
			logs = append(logs, &raft.Log{Index: uint64(i + 1), Type: raft.LogCommand, Data: entry(t, c, now)})
			one.Apply(logs[i])
		}
		for i := 0; i < len(logs); {
			n := min(rapid.IntRange(1, 9).Draw(rt, "batch"), len(logs)-i)
			other.ApplyBatch(logs[i : i+n])
			i += n
			if rapid.Bool().Draw(rt, "snapshot") && !other.Restoring() {
				b := snapshotOf(t, other)
				other = newFSM(t)
				if err := restore(other, b); err != nil {
					rt.Fatal(err)
				}
			}
		}
		if one.Hash() != other.Hash() || one.Restoring() != other.Restoring() {
			rt.Fatal("the same log made two states")
		}
		if !one.Restoring() && !bytes.Equal(snapshotOf(t, one), snapshotOf(t, other)) {
			rt.Fatal("one state has two snapshots")
		}
	})
}

// networkSteps returns the entries that restore the networks of a state, in parts of the given size.
func networkSteps(s *fsm.State, id byte, size int) (out []fsm.Command) {
	var all []byte
	_ = s.Networks.Records(func(b []byte) error { all = append(all, b...); return nil })
	for part := range slices.Chunk(all, size) {
		out = append(out, &fsm.RestoreNetworks{ID: fsm.RestoreID{id}, Step: fsm.RestorePart, Seq: uint32(len(out)), Data: part})
	}
	return append(out, &fsm.RestoreNetworks{ID: fsm.RestoreID{id}, Step: fsm.RestoreEnd, Seq: uint32(len(out))})
}

// TestRestoreNetworks checks that networks are restored alone or in the same entry as the peers. A failed restore changes nothing.
func TestRestoreNetworks(t *testing.T) {
	m := filled(t, 10)
	m.must(&fsm.Set{Key: "feature_level", Value: "3"})
	m.must(createLAN())
	m.must(authorize(1, 2, 3))
	then := m.View().State()
	peers, nets := steps(m, 1), networkSteps(then, 1, 100)
	if len(nets) < 4 {
		t.Fatalf("%d parts are too few for this test", len(nets))
	}
	deleted := func() {
		t.Helper()
		m.must(&fsm.Network{Op: network.NetworkDelete, To: network.Network{ID: lan}})
	}
	gone := func(when string) {
		t.Helper()
		if _, ok := m.View().State().Networks.Network(lan); ok {
			t.Errorf("%s: the network is back", when)
		}
	}
	back := func(when string) {
		t.Helper()
		if n, ok := m.View().State().Networks.Network(lan); !ok || n.Authorized != 3 || m.Restoring() || m.RestoredAt() != m.View().State().Index {
			t.Errorf("%s: %+v", when, n)
		}
		other := newFSM(t)
		if err := restore(other, snapshotOf(t, m.FSM)); err != nil || other.Hash() != m.Hash() {
			t.Errorf("%s: the snapshot gives another state: %v", when, err)
		}
	}

	deleted()
	for _, c := range peers[:len(peers)-1] {
		m.must(c)
	}
	for _, c := range nets {
		m.must(c)
		m.must(nets[0]) // repeated
	}
	gone("before the end")
	m.must(peers[len(peers)-1])
	back("with the peers")

	deleted()
	begin := &fsm.RestoreNetworks{ID: fsm.RestoreID{1}, Step: fsm.RestoreBegin}
	m.must(begin)
	if _, err := m.Snapshot(); !errors.Is(err, fsm.ErrRestoring) {
		t.Errorf("snapshot meanwhile: %v", err)
	}
	for _, c := range nets {
		m.must(c)
	}
	back("alone")
	if m.View().State().Peers != then.Peers {
		t.Error("peers have changed")
	}

	deleted()
	refused := func(what string, c fsm.Command) {
		t.Helper()
		if r := m.do(c); !errors.Is(r.Err, fsm.ErrRestoring) {
			t.Errorf("%s: %v", what, r.Err)
		}
	}
	refused("a part of nothing", nets[0])
	m.must(begin)
	refused("a part with peers", peers[1])
	refused("the end with peers", peers[len(peers)-1])
	m.must(nets[0])
	refused("a part is missing", nets[2])
	refused("the end too early", nets[len(nets)-1])
	m.must(nets[1])
	m.must(&fsm.Restore{ID: fsm.RestoreID{1}, Step: fsm.RestoreAbandon})
	refused("a part of one given up", nets[2])
	for _, c := range append(peers[:len(peers)-1:len(peers)-1], nets[:2]...) {
		m.must(c)
	}
	refused("peers without all networks", peers[len(peers)-1])
	m.must(begin)
	m.must(nets[0])
	refused("damaged records", &fsm.RestoreNetworks{ID: fsm.RestoreID{1}, Step: fsm.RestorePart, Seq: 1, Data: bytes.Repeat([]byte{0xff}, 50)})
	refused("a part after that", nets[1])
	gone("after refusals")
}
