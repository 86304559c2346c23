package records

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/cmd/internal/records/recordstest"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/restore"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// history is a cluster of one member, whose records and networks change at random.
type history struct {
	*testing.T
	random  *rand.Rand
	cluster *cluster.Cluster
	live    *restore.Live
	seen    map[string]bool // the collections that differed in a restore
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newHistory(t *testing.T, seed uint64, level int) *history {
	t.Helper()
	endpoints := []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:9993")}
	dir := must(datadir.OpenOrCreate(t.TempDir(), datadir.Options{Name: "m1", Endpoints: endpoints, Now: time.Now()}))
	t.Cleanup(func() { _ = dir.Close() })
	log := slog.New(slog.DiscardHandler)
	c := must(cluster.Open(t.Context(), cluster.Options{Dir: dir, Platform: cluster.ThisMachine(), Logger: log}))
	h := &history{T: t, random: rand.New(rand.NewPCG(seed, 53)), cluster: c, live: restore.NewLive(c, log), seen: map[string]bool{}}
	h.live.SetRecordsPlanner(PlanRestore)
	ended := make(chan error, 2)
	go func() { ended <- c.RunLog(t.Context()) }()
	go func() { ended <- h.live.Run(t.Context()) }()
	t.Cleanup(func() { _, _, _ = <-ended, <-ended, c.Close() })
	must(c.Propose(t.Context(), &fsm.Bootstrap{ID: dir.Meta.ClusterID(), Name: "alice", Root: dir.Identity.Identity, Created: 1}))
	must(c.Propose(t.Context(), &fsm.Set{Key: "feature_level", Value: strconv.Itoa(level)}))
	return h
}

func (h *history) state() *fsm.State { return h.cluster.View().State() }

func pick[T any](h *history, from ...T) T { return from[h.random.IntN(len(from))] }

// change creates or deletes a network, or puts or deletes a record of any collection.
func (h *history) change() {
	time.Sleep(time.Millisecond)
	id := pick(h, recordstest.Home, recordstest.Office, recordstest.Club)
	if _, exists := h.state().Networks.Network(id); !exists || h.random.IntN(40) == 0 {
		op := map[bool]network.Op{false: network.NetworkCreate, true: network.NetworkDelete}[exists]
		must(h.cluster.Propose(h.Context(), &fsm.Network{Op: op, To: network.Network{ID: id}}))
		return
	}
	c := collections[pick(h, h.usable()...)]
	value := reflect.New(valueType(c))
	row := Row{Key: pick(h, "a1", "b2")}
	h.fill(value.Elem(), row.Key)
	switch {
	case c.fileTable() != nil:
		row = RowOf(id)
	case fieldOf(c, "PerNetwork").Bool():
		row = Row{fmt.Sprint(row.Key, uint64(id)), id}
	}
	*rowOf(value.Interface()) = row
	method, argument := "Put", value
	if h.random.IntN(4) == 0 {
		method, argument = "Delete", reflect.ValueOf(rowOf(value.Interface()).Key)
	}
	err := NewEditor(h.cluster).Edit(h.Context(), "test", func(tx *Tx) error {
		reflect.ValueOf(c).MethodByName(method).Call([]reflect.Value{reflect.ValueOf(tx), argument})
		return nil
	})
	if err != nil {
		h.Fatalf("%s in %s: %v", method, c.name(), err)
	}
}

// usable returns the names of the collections that the feature level has.
func (h *history) usable() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(collections)), func(name string) bool {
		return fieldOf(collections[name], "Level").Uint() > uint64(h.state().Feature())
	})
}

// fill gives a value of any type random contents.
func (h *history) fill(v reflect.Value, key string) {
	switch v.Interface().(type) {
	case time.Time:
		v.Set(reflect.ValueOf(time.Unix(h.random.Int64N(1e9), 0).UTC()))
		return
	case vl1.Identity:
		v.Set(reflect.ValueOf(h.state().Cluster.Root))
		return
	case netip.Prefix:
		v.Set(reflect.ValueOf(admin.Internet))
		return
	case json.RawMessage:
		return
	}
	switch {
	case v.CanInt():
		v.SetInt(1 + h.random.Int64N(3))
	case v.CanUint():
		v.SetUint(1 + h.random.Uint64N(3))
	case v.Kind() == reflect.Bool:
		v.SetBool(pick(h, true, false))
	case v.Kind() == reflect.String:
		v.SetString(pick(h, admin.Roles()...))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		h.fill(v.Elem(), key)
	case v.Kind() == reflect.Slice && pick(h, true, false):
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		h.fill(v.Index(0), key)
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if field.Name == "Name" || field.Name == "Group" { // feature level 4 takes the key from these
				value.SetString(key)
			} else {
				h.fill(value, key)
			}
		}
	}
}

// archive returns the present state as an archive.
func (h *history) archive() []byte {
	frozen := must(h.cluster.FSM.Freeze())
	defer frozen.Release()
	var b bytes.Buffer
	must(snapshot.Write(&b, snapshot.Describe(frozen), frozen.Write, snapshot.Secrets{}, snapshot.Seal{}))
	return b.Bytes()
}

func machineOf(state io.Reader) *fsm.FSM {
	machine := must(fsm.New(fsm.Options{}))
	must(0, machine.Restore(io.NopCloser(state)))
	return machine
}

// stored returns the state of a machine as its first start would read it.
func stored(machine *fsm.FSM) *fsm.State {
	frozen := must(machine.Freeze())
	defer frozen.Release()
	var b bytes.Buffer
	must(0, frozen.Write(&b))
	return machineOf(&b).View().State()
}

// TestRestoresFollowTheRules restores random moments of every declared collection: into a new cluster as init --from does, and into the
// running one, whole or for one network. Some moments are from before the upgrade was finalized.
func TestRestoresFollowTheRules(t *testing.T) {
	for name, levels := range map[string][2]int{"level 4": {4, 4}, "finalized meanwhile": {4, 5}, "level 5": {5, 5}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(27 * 365 * 24 * time.Hour) // a synctest bubble starts in 2000, before the log's epoch
				h := newHistory(t, *seed, levels[0])
				var moments [][]byte
				for round := range *rounds {
					for range 60 {
						h.change()
					}
					if round == *rounds/3 {
						must(h.cluster.Propose(t.Context(), &fsm.Set{Key: "feature_level", Value: strconv.Itoa(levels[1])}))
					}
					if round > 0 {
						h.restore(pick(h, moments...))
					}
					moments = append(moments, h.archive())
				}
				if len(h.seen) != len(h.usable()) {
					t.Errorf("only these collections differed in a restore: %v", slices.Sorted(maps.Keys(h.seen)))
				}
			})
		})
	}
}

var (
	seed   = flag.Uint64("records.seed", 1, "seed of TestRestoresFollowTheRules")
	rounds = flag.Int("records.rounds", 13, "its moments")
)

func (h *history) restore(archive []byte) {
	moment := machineOf(must(snapshot.Open(bytes.NewReader(archive))).State())
	now, then := h.state(), moment.View().State()
	inArchive := func(id vl2.NetworkID) bool {
		_, has := then.Networks.Network(id)
		return has
	}
	whole := func(id vl2.NetworkID) bool { return id == 0 || inArchive(id) }

	plan := must(RestoreInto(moment, now))
	h.check("init --from", now, then, stored(moment), plan, whole, true)

	options := admin.NetworksRestoreOptions{DryRun: true, Whole: true}
	chosen := pick(h, 0, recordstest.Home, recordstest.Office)
	if inArchive(chosen) {
		options = admin.NetworksRestoreOptions{DryRun: true, Networks: chosen.String()}
	}
	plan = must(h.live.RestoreNetworks(h.Context(), bytes.NewReader(archive), options)).Records
	if h.state().Records.Version() != now.Records.Version() {
		h.Fatal("a dry run has changed records")
	}
	var done *admin.RecordsDiff
	if options.DryRun = false; options.Whole {
		done = must(h.live.Restore(h.Context(), bytes.NewReader(archive), admin.RestoreOptions{})).Records
		h.check("snapshot restore", now, then, h.state(), plan, whole, false)
	} else {
		done = must(h.live.RestoreNetworks(h.Context(), bytes.NewReader(archive), options)).Records
		h.check("snapshot restore --network", now, then, h.state(), plan, func(id vl2.NetworkID) bool { return id == chosen }, false)
	}
	if !reflect.DeepEqual(done, plan) {
		h.Errorf("the restore reports %+v, but its dry run %+v", done, plan)
	}
}

// check compares each record after a restore with its rule, and with the plan.
func (h *history) check(way string, now, then, after *fsm.State, plan *admin.RecordsDiff, restores func(vl2.NetworkID) bool, loses bool) {
	named := map[[2]string]string{}
	for _, d := range cmp.Or(plan, &admin.RecordsDiff{}).Listed {
		named[[2]string{d.Collection, d.Key}] = d.What
	}
	for _, s := range []*fsm.State{now, then, after} {
		for r := range s.Records.All() {
			c := collections[r.Collection]
			is, was, got := now.Records.Get(r.Collection, r.Key), then.Records.Get(r.Collection, r.Key), after.Records.Get(r.Collection, r.Key)
			right := got.Version() == is.Version()
			switch {
			case restores(r.Network):
				right = followsRule(c, is, was, got)
				if is.Version() != was.Version() {
					h.seen[r.Collection] = true
				}
			case loses:
				right = got == nil
			}
			if !right {
				h.Fatalf("%s: %s %q is %v, was %v, and became %v", way, r.Collection, r.Key, is, was, got)
			}
			want := ""
			switch rule := c.restoreRule(); {
			case rule == Bookkeeping:
			case got.Version() != is.Version():
				want = changeOf(is, got)
			case restores(r.Network) && rule != GoesBack && is.Version() != was.Version():
				want = admin.RecordStays
			}
			if what := named[[2]string{r.Collection, r.Key}]; what != want {
				h.Fatalf("%s: the plan says %q of %s %q, want %q", way, what, r.Collection, r.Key, want)
			}
		}
	}
}

func followsRule(c declared, is, was, got *record.Record) bool {
	merges := !fieldOf(c, "Merge").IsNil()
	switch c.restoreRule() {
	case GoesBack:
		return got.Version() == was.Version() || merges && is != nil && c.describe(got) == c.describe(was)
	case Narrows:
		if is == nil || was == nil {
			return got == nil
		}
		return got.Version() == is.Version() || merges && c.describe(got) == c.describe(was)
	}
	return got.Version() == is.Version()
}
