package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

func allow(a vl1.Address) fsm.AccessRule {
	return fsm.AccessRule{Address: a, Verdict: fsm.AccessAllow}
}

func deny(a vl1.Address) fsm.AccessRule {
	return fsm.AccessRule{Address: a, Verdict: fsm.AccessDeny}
}

func mode(m fsm.AccessMode, rules ...fsm.AccessRule) *fsm.SetAccess {
	return &fsm.SetAccess{SetMode: true, Mode: m, Rules: rules}
}

// accessible returns a machine that accepts access rules.
func accessible(t *testing.T) *machine {
	t.Helper()
	m := filled(t, 10)
	m.must(&fsm.Set{Key: "feature_level", Value: "3"})
	return m
}

// TestAccess checks that rules take precedence over the mode. A change of a network's devices takes effect with its entry. Roots and
// controllers are never refused.
func TestAccess(t *testing.T) {
	m := filled(t, 10)
	if err := m.View().State().CheckLevel(entry(t, mode(fsm.AccessList), began)); !errors.Is(err, fsm.ErrFeature) || !strings.Contains(err.Error(), "rootctl upgrade finalize") {
		t.Errorf("with level 2: %v", err)
	}
	m = accessible(t)
	m.must(createLAN())
	m.must(authorize(1, 2))
	root := m.View().State().Cluster.Root.Address
	refused := func(want string) {
		t.Helper()
		var got []string
		for _, a := range []vl1.Address{1, 2, 3, 4, root} {
			if m.View().State().Refuses(a) {
				got = append(got, fmt.Sprintf("%x", uint64(a)))
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("refused: %v, expected %q", got, want)
		}
	}
	refused("")
	m.must(&fsm.SetAccess{Rules: []fsm.AccessRule{deny(2), allow(3)}})
	refused("2")
	m.must(mode(fsm.AccessNetworks))
	refused("2 4")
	m.must(authorize(4))
	refused("2")
	m.must(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: network.Device{Network: lan, Address: 1}}}})
	refused("1 2")
	m.must(mode(fsm.AccessList, deny(root)))
	refused("1 2 4")
	m.must(mode(fsm.AccessNetworks))
	m.must(&fsm.Network{Op: network.NetworkDelete, To: network.Network{ID: lan}})
	refused("1 2 4")
	m.must(mode(fsm.AccessEverybody, fsm.AccessRule{Address: 2}))
	refused("")
	if st := m.View().State(); len(st.Access.Rules) != 2 || st.Access.Rules[0].Since != st.Time {
		t.Errorf("rules %+v", st.Access.Rules)
	}
	if n := testing.AllocsPerRun(100, func() { m.View().State().Refuses(3) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// TestAccessInSnapshots checks that snapshots and archives have the rules, and that the last step of a restore activates them.
func TestAccessInSnapshots(t *testing.T) {
	m := accessible(t)
	hash, contents, snap := m.Hash(), m.View().State().Contents(), snapshotOf(t, m.FSM)
	for i := range fsm.MaxAccessRules / fsm.MaxAccessEntry {
		var rules []fsm.AccessRule
		for j := range fsm.MaxAccessEntry {
			rules = append(rules, fsm.AccessRule{Address: vl1.Address(1 + i*fsm.MaxAccessEntry + j), Verdict: fsm.AccessAllow, Note: strings.Repeat("n", 64)})
		}
		m.must(mode(fsm.AccessList, rules...))
	}
	if r := m.do(&fsm.SetAccess{Rules: []fsm.AccessRule{allow(1 << 30)}}); !errors.Is(r.Err, fsm.ErrAccess) || m.View().State().Refuses(5) || !m.View().State().Refuses(1<<30) {
		t.Errorf("one rule too many: %v", r.Err)
	}
	if m.Hash() == hash || m.View().State().Contents() == contents {
		t.Error("state hash and contents do not cover the rules")
	}
	other, full := newFSM(t), snapshotOf(t, m.FSM)
	if err := restore(other, full); err != nil {
		t.Fatal(err)
	}
	if other.Hash() != m.Hash() || !bytes.Equal(snapshotOf(t, other), full) || !other.View().State().Refuses(1<<30) || other.View().State().Refuses(5) {
		t.Error("another state comes out of the snapshot")
	}

	if err := restore(m.FSM, snap); err != nil {
		t.Fatal(err)
	}
	todo := steps(m, 1)
	m.must(todo[0])
	staged := mode(fsm.AccessList, allow(5))
	staged.Restore = fsm.RestoreID{1}
	m.must(staged)
	if m.View().State().Restricts() {
		t.Error("restored before the end")
	}
	for _, c := range todo[1:] {
		m.must(c)
	}
	if st := m.View().State(); st.Refuses(5) || !st.Refuses(6) {
		t.Errorf("restored: %+v", st.Access)
	}
	if r := m.do(staged); !errors.Is(r.Err, fsm.ErrRestoring) {
		t.Errorf("after the end: %v", r.Err)
	}
}
