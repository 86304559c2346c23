package netadmin

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// summary returns what must not depend on the proxies: the words of each gain, and how many devices gain and lose.
func summary(c reach.Comparison) (all []string) {
	for _, gain := range c.Gains {
		words := strings.Fields(strings.ReplaceAll(gain.Text, ",", ""))
		all = append(all, fmt.Sprint(gain.Devices, slices.Sorted(slices.Values(words))))
	}
	for _, loss := range c.Losses {
		all = append(all, fmt.Sprint("loss of ", loss.Devices))
	}
	return slices.Sorted(slices.Values(all))
}

func TestProxiesStandForAllDevices(t *testing.T) {
	const devices = 40
	l, random := newLargeNetwork(t, devices), rand.New(rand.NewPCG(1, 100))
	c := &admin.Change{ID: l.n.ID, Set: []string{"policy", "tests"}}
	c.Policy = "tag role is admin or guest\nfuture person p1@x.net, p2@x.net\ngroup crew is p1@x.net\n" +
		"everybody except guest, p2@x.net reaches nas on tcp/1\nadmin reaches everybody on tcp/2\n" +
		"crew reaches guest on tcp/3\nadmin reaches their own devices on tcp/4\npc-3 reaches admin on tcp/5\n"
	c.Tests = []string{"guest does not reach nas on tcp/1", "pc-5 does not reach pc-6", "crew does not reach nas on tcp/2"}
	l.save(t, c)
	guest, _ := l.n.ParseTag("role=guest") // the policy declares both
	boss, _ := l.n.ParseTag("role=admin")
	state, broken := l.view.State(), 0
	for round := range 400 {
		d := network.Device{Network: l.n.ID, Address: scattered(1 + random.IntN(devices-1)), Authorized: random.IntN(9) > 0}
		d.Tags = [][]vl2.Tag{nil, nil, {vl2.Tag(guest)}, {vl2.Tag(boss)}}[random.IntN(4)]
		if random.IntN(2) == 0 {
			d.Owner = fmt.Sprintf("P%d@x.net", random.IntN(6))
		}
		change := network.DeviceChange{Set: network.DeviceTags | network.DeviceOwner | network.DeviceAuthorized, To: d}
		next, err := state.Try(&fsm.Batch{Commands: deviceCommands(network.DeviceChanges{change}, nil)}, l.view.Clock().Now())
		if err != nil {
			t.Fatal(err)
		}
		r := &review{before: state.Networks, after: next.Networks}
		for _, c := range changesBetween(r.before, r.after, r.before.DeltaTo(r.after)) {
			got := reach.Compare(versionOf(c.old), versionOf(c.n), r.staying(c.proxies(r.after, c.n, false)))
			want := reach.Compare(versionOf(c.old), versionOf(c.n), r.staying(reach.Each(r.after, c.n)))
			if !slices.Equal(summary(got), summary(want)) {
				t.Fatalf("round %d:\ngot  %v\nwant %v", round, got, want)
			}
			testOf := func(f reach.Failure) string { return f.Test }
			newlyFailing := absent(each(failingTests(r.before, c.id), testOf), each(failingTests(r.after, c.id), testOf), equal)
			if got := each(c.brokenTests(r.before, r.after), testOf); !slices.Equal(got, newlyFailing) {
				t.Fatalf("round %d: %q are broken, want %q", round, got, newlyFailing)
			}
			broken += len(newlyFailing)
		}
		state = next
	}
	if broken == 0 {
		t.Error("no change has broken a test")
	}
}

func TestChangedDeviceIsComparedBesideTooManyKinds(t *testing.T) {
	const devices = 4100
	l := newLargeNetwork(t, devices)
	c := &admin.Change{ID: l.n.ID, Set: []string{"policy"}}
	c.Policy = "tag role is admin or guest\nadmin reaches pc-1\neverybody reaches their own devices\neverybody reaches service=dns\n"
	l.save(t, c)
	var changes network.DeviceChanges
	for i := 1; i < devices; i++ {
		d := network.Device{Network: l.n.ID, Address: scattered(i), Owner: fmt.Sprintf("p%d@x.net", i)}
		changes = append(changes, network.DeviceChange{Set: network.DeviceOwner, To: d})
	}
	state, err := l.view.State().Try(&fsm.Batch{Commands: deviceCommands(changes, nil)}, l.view.Clock().Now())
	if err != nil {
		t.Fatal(err)
	}
	n, _ := state.Networks.Network(l.n.ID)
	tag, _ := l.n.ParseTag("role=admin") // the policy declares it
	pairs := func(yield func(*network.Device, reach.Proxy) bool) {
		for d := range reach.Each(state.Networks, n) {
			yield(d.Device, d)
		}
		was := &network.Device{Address: 77, Name: "last"}
		yield(was, reach.Proxy{Device: &network.Device{Address: 77, Name: "last", Tags: []vl2.Tag{vl2.Tag(tag)}}})
	}
	wantParts(t, fmt.Sprint(reach.Compare(versionOf(n), versionOf(n), pairs)), "last can now reach pc-1")
}

func TestNamesLikeATextIncludeAllThatItCanMean(t *testing.T) {
	l := newLargeNetwork(t, 300)
	for text, want := range map[string]string{" PC-17 ": "pc-17", "aa00000001": "nas", "aa": "nas"} {
		if found := l.DeviceNamesLike(l.n.ID, []string{text}); len(found) != 1 || found[0].Name != want {
			t.Errorf("%q: got %v", text, found)
		}
	}
}
