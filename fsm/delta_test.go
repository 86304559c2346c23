package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// decisions generates the commands whose effects deltas carry, among all others.
func decisions(m *machine) *rapid.Generator[fsm.Command] {
	return rapid.Custom(func(t *rapid.T) fsm.Command {
		device := addresses().Draw(t, "device")
		switch rapid.IntRange(0, 14).Draw(t, "decision") {
		case 0, 1:
			return authorize(device)
		case 2:
			return deauthorize(device)
		case 3:
			return rapid.SampledFrom([]*fsm.Network{
				createLAN(), createLAN(), {Op: network.NetworkDelete, To: network.Network{ID: lan}},
			}).Draw(t, "network")
		case 4:
			return fsm.Asked{AskedDevices: network.AskedDevices{{Network: lan, Device: vl1.Identity{Address: device}}}}
		case 5:
			verdict := rapid.SampledFrom([]fsm.AccessVerdict{fsm.AccessForget, fsm.AccessAllow, fsm.AccessDeny}).Draw(t, "verdict")
			mode := rapid.SampledFrom([]fsm.AccessMode{fsm.AccessEverybody, fsm.AccessList}).Draw(t, "mode")
			return &fsm.SetAccess{SetMode: true, Mode: mode, Rules: []fsm.AccessRule{{Address: device, Verdict: verdict}}}
		case 6:
			return &fsm.Audit{Records: []fsm.AuditRecord{{Time: m.now, By: "ann", What: device.String()}}}
		case 7:
			return m.View().State().ReplaceDocument(rapid.SampledFrom([]string{"a", "b"}).Draw(t, "name"), rapid.StringN(0, 1, 4).Draw(t, "text"))
		case 8, 9:
			return changeOf(m, randomRecords().Draw(t, "record"))
		case 10:
			return finalize
		}
		return commands().Draw(t, "other")
	})
}

// deltasOf returns the deltas for the states that a feed has, read back from their encoding.
func deltasOf(t testing.TB, feed *fsm.Feed, last **fsm.State) []fsm.Delta {
	t.Helper()
	var encoded []byte
	states, missed := feed.Take()
	if missed {
		*last, states = states[0], states[1:]
	}
	for _, next := range states {
		d := (*last).DeltaTo(next)
		encoded, *last = d.Append(encoded), next
	}
	deltas, err := fsm.ReadDeltas(encoded)
	if err != nil {
		t.Fatal(err)
	}
	return deltas
}

// TestDeltasLeadToTheSameDecisions: an archive and the deltas after it give what the log gives, after every entry.
func TestDeltasLeadToTheSameDecisions(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := withRequests(t)
		follower, feed := m.restarted(), m.Follow()
		defer feed.Stop()
		var last *fsm.State
		for range rapid.IntRange(1, 50).Draw(rt, "entries") {
			m.now += rapid.SampledFrom([]int64{0, 5, 60_000, 90_000_000}).Draw(rt, "later")
			m.do(decisions(m).Draw(rt, "command"))
			for _, d := range deltasOf(t, feed, &last) {
				if err := follower.Advance(&d); err != nil {
					rt.Fatal(err)
				}
			}
			want, got := m.View().State(), follower.View().State()
			if !bytes.Equal(got.Networks.AppendHash(nil), want.Networks.AppendHash(nil)) || !got.Access.Equal(&want.Access) ||
				!slices.Equal(got.Documents, want.Documents) || !slices.Equal(got.Audit.Records, want.Audit.Records) ||
				got.Records.Version() != want.Records.Version() ||
				!reflect.DeepEqual(got.Settings, want.Settings) || !reflect.DeepEqual(got.Planet, want.Planet) {
				rt.Fatalf("the states differ at index %d", want.Index)
			}
		}
		if again := follower.restarted(); again.Hash() != follower.Hash() {
			rt.Fatal("the result has another hash after a snapshot")
		}
	})
}

func TestDeltaNeedsTheOneBefore(t *testing.T) {
	m := withRequests(t)
	follower, feed := m.restarted(), m.Follow()
	m.must(authorize(5))
	m.must(deauthorize(5))
	deltas, before := deltasOf(t, feed, new(*fsm.State)), follower.Hash()
	if err := follower.Advance(&deltas[1]); !errors.Is(err, fsm.ErrDeltaMissing) || follower.Hash() != before {
		t.Errorf("the second without the first: %v", err)
	}
}

// A restored cluster calls its devices, so it must know where a new one is.
func TestDeltaHasThePeerOfAnAuthorizedDevice(t *testing.T) {
	m := withRequests(t)
	follower, feed := m.restarted(), m.Follow()
	m.must(fsm.Changes{{Address: 5, HasKey: true, Key: key(1), Member: 1, Epoch: 1, V4: listed4}, {Address: 6, HasKey: true, Key: key(2)}})
	m.must(fsm.Asked{AskedDevices: network.AskedDevices{{Network: lan, Device: vl1.Identity{Address: 5, Key: key(1)}}}})
	m.must(authorize(5))
	deltas := deltasOf(t, feed, new(*fsm.State))
	if len(deltas) != 2 || !deltas[0].Routine || deltas[1].Routine {
		t.Fatalf("want a routine delta and another: %+v", deltas)
	}
	for i := range deltas {
		if err := follower.Advance(&deltas[i]); err != nil {
			t.Fatal(err)
		}
	}
	if follower.peer(5).V4 != listed4 || follower.View().Peer(6, new(table.Record)) {
		t.Errorf("the follower has %d peers", follower.View().State().Peers)
	}
}

func TestFeedThatNobodyReadsIsBounded(t *testing.T) {
	m := withRequests(t)
	feed := m.Follow()
	feed.Take()
	const changes = 5000
	for i := range changes {
		m.must(m.View().State().ReplaceDocument("a", fmt.Sprint(i)))
	}
	if states, missed := feed.Take(); !missed || len(states) >= changes || states[len(states)-1].Index != m.index {
		t.Errorf("%d states, missed: %v", len(states), missed)
	}
}

func TestDocumentIsReplacedOnlyAsItWasRead(t *testing.T) {
	m := withRequests(t)
	first, second := m.View().State().ReplaceDocument("backup", "ann's"), m.View().State().ReplaceDocument("backup", "bo's")
	m.must(first)
	for _, late := range []fsm.Command{first, second} { // two members that count the same step write the same text
		if err := m.do(late).Err; !errors.Is(err, fsm.ErrDocumentChanged) {
			t.Errorf("the second change: %v", err)
		}
	}
	if again := m.restarted(); again.View().State().Document("backup") != "ann's" || again.Hash() != m.Hash() {
		t.Errorf("a snapshot has %v", again.View().State().Documents)
	}
	if m.must(m.View().State().ReplaceDocument("backup", "")); len(m.View().State().Documents) != 0 {
		t.Error("an empty text does not remove it")
	}
}

func FuzzDeltas(f *testing.F) {
	m := withRequests(f)
	start, feed := snapshotOf(f, m.FSM), m.Follow()
	m.must(&fsm.Batch{Commands: []fsm.Command{authorize(5), &fsm.SetAccess{SetMode: true, Mode: fsm.AccessList}}})
	m.must(&fsm.Set{Key: "peer_expiry", Value: "48h"})
	m.must(m.View().State().ReplaceDocument("a", "b"))
	var seed []byte
	for _, d := range deltasOf(f, feed, new(*fsm.State)) {
		seed = d.Append(seed)
		f.Add(slices.Clone(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		deltas, err := fsm.ReadDeltas(b)
		if err != nil {
			return
		}
		follower := newFSM(t)
		if err := restore(follower, start); err != nil {
			t.Fatal(err)
		}
		for i := range deltas {
			if before := follower.Hash(); follower.Advance(&deltas[i]) != nil && follower.Hash() != before {
				t.Fatal("a refused delta has changed the state")
			}
		}
	})
}

func TestOnlyArchivesSayWhenDevicesWereLastSeen(t *testing.T) {
	for level, wantsDelta := range map[string]bool{"6": true, "7": false} {
		m := withRequests(t)
		seen := func(at string) fsm.Command {
			return changeOf(m,
				record.Record{Collection: record.LastSeen, Key: "k", Network: lan, Value: at},
				record.Record{Collection: record.LastSeenLedger, Value: at})
		}
		m.must(finalize)
		m.must(seen("1"))
		restored, feed, last := m.restarted(), m.Follow(), new(fsm.State)
		m.must(&fsm.Set{Key: "feature_level", Value: level})
		m.must(seen("2"))
		m.must(changeOf(m, invitation))
		m.must(deleteLAN)
		deltas := deltasOf(t, feed, &last)
		if d := deltas[1]; (d.Before != d.After) != wantsDelta {
			t.Errorf("level %s: the mark goes from %x to %x", level, d.Before, d.After)
		}
		for i := range deltas {
			if deltas[i].Before == deltas[i].After {
				continue // backups leave it out
			}
			if err := restored.Advance(&deltas[i]); err != nil {
				t.Fatalf("level %s, change %d: %v", level, i, err)
			}
		}
		records := restored.View().State().Records
		if left := records.Get(record.LastSeen, "k"); left != nil {
			t.Errorf("level %s: %v outlives its network", level, left)
		}
		if isLatest := records.Get(record.LastSeenLedger, "").Value == "2"; isLatest != wantsDelta {
			t.Errorf("level %s: the ledger is the latest: %t", level, isLatest)
		}
	}
}
