package network_test

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"github.com/rootd/rootd/fsm/network"
)

// TestDeltasLeadToTheSameSet: a writer that gets only the deltas has the same state as the one that gets the entries, however many
// entries a delta spans.
func TestDeltasLeadToTheSameSet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		source, follower := network.NewWriter(nil), network.NewWriter(nil)
		now, earlier, sent := int64(1000), source.Set(), source.Set()
		for i := range rapid.IntRange(1, 60).Draw(t, "steps") {
			now += int64(rapid.SampledFrom([]int{0, 10, 20_000, 9_000_000}).Draw(t, "later"))
			step(t, source, uint64(i+1), now, earlier)
			switch rapid.IntRange(0, 5).Draw(t, "then") {
			case 0:
				continue
			case 1:
				earlier = source.Set()
			}
			if err := follower.LoadDelta(sent.DeltaTo(source.Set()).Append(nil)); err != nil {
				t.Fatal(err)
			}
			if sent = source.Set(); !bytes.Equal(follower.Set().AppendHash(nil), sent.AppendHash(nil)) {
				t.Fatalf("states differ after step %d", i)
			}
			checkSet(t, follower.Set())
		}
	})
}

func FuzzLoadDelta(f *testing.F) {
	w := network.NewWriter(nil)
	if err := lan(w, home, "10.1.0.0/28", "10.1.0.1", "10.1.0.9"); err != nil {
		f.Fatal(err)
	}
	before := w.Set()
	if err := w.Devices(2, 2000, authorize(home, 5, 6)); err != nil {
		f.Fatal(err)
	}
	f.Add(before.DeltaTo(w.Set()).Append(nil))
	f.Add(w.Set().DeltaTo(nil).Append(nil))
	hash := before.AppendHash(nil)
	f.Fuzz(func(t *testing.T, delta []byte) {
		_ = network.NewWriter(before).LoadDelta(delta)
		if !bytes.Equal(before.AppendHash(nil), hash) {
			t.Fatal("a published state changed")
		}
	})
}
