package world

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
)

var worldDamages = flag.Int("world.damages", 100, "how many files are damaged, on a lone member and again in a cluster; with -short: 6")

// damagesPerWorld keeps the data directories small, and lets worlds run in parallel.
const damagesPerWorld = 50

// damager damages one file of a data directory after the other.
type damager struct {
	*lan
	*rand.Rand
	older   map[*host]string // a copy of each data directory from an earlier time
	changes int
}

// withDamager runs f as often as the flag says, in worlds with a network and backups.
func withDamager(t *testing.T, members int, f func(*damager) (outcome string)) {
	t.Helper()
	total := *worldDamages
	if testing.Short() {
		total = 6
	}
	for done := 0; done < total; done += damagesPerWorld {
		seed := *worldSeed + uint64(done/damagesPerWorld)
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inWorld(t, seed, members, nil, func(w *world) {
				d := &damager{lan: w.lan(w.Context()), Rand: rand.New(rand.NewPCG(seed, uint64(members))), older: map[*host]string{}}
				d.turnOnBackups()
				outcomes := map[string]int{}
				for range min(damagesPerWorld, total-done) {
					outcomes[f(d)]++
				}
				t.Log("outcomes:", outcomes)
			})
		})
	}
}

func (d *damager) turnOnBackups() {
	recipient, err := backup.RecoveryKey(filepath.Join(d.hosts[0].dir, datadir.FileRecoveryKey))
	if err != nil {
		d.Fatal(err)
	}
	policy := record.Record{Collection: records.Backups.Name, Value: backup.NewPolicy([]string{recipient}).Text()}
	d.change(&fsm.SetRecords{Changes: []record.Record{policy}})
	d.until("there is an archive", time.Minute, func() bool { return datadir.HasBackups(d.hosts[0].dir) })
}

// work lets devices in and shuts some out. Some of the entries go into a snapshot of the host.
func (d *damager) work(h *host) {
	for range 1 + d.IntN(5) {
		d.changes++
		changes := make([]network.DeviceChange, []int{1, 1, 1, 20}[d.IntN(4)])
		for i := range changes {
			device := network.Device{Network: d.id, Address: vl1.Address(0xaa00000000 + d.IntN(100)*20 + i), Authorized: d.IntN(3) > 0}
			device.Name = fmt.Sprintf("d%d-%d", d.changes, i)
			changes[i] = network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceName, To: device}
		}
		d.change(fsm.Devices{DeviceChanges: changes})
		shorten := []func(context.Context) error{h.running().Cluster.Replica.Snapshot, h.running().Cluster.Replica.Compact}
		if n := d.IntN(12); n < len(shorten) {
			_ = shorten[n](d.ctx) // it may have nothing new
		}
	}
}

// workAndHalt makes changes, and stops or kills a member. It returns what the changes have led to.
func (d *damager) workAndHalt(h *host, quiet time.Duration) fsm.Hash {
	d.work(h)
	time.Sleep(time.Duration(d.IntN(2000)) * time.Millisecond)
	d.older[h] = d.copyOf(h.dir, d.older[h])
	d.work(h)
	want := d.leader().Cluster.View().State().Contents()
	time.Sleep(quiet)
	if d.IntN(3) == 0 {
		h.stop()
	} else {
		h.kill()
	}
	return want
}

// copyOf copies a directory to a new one, or over an earlier copy.
func (d *damager) copyOf(dir, to string) string {
	if to == "" {
		to = filepath.Join(d.memory(), "copy")
	}
	synctest.Wait() // so that no file is half written
	if err := errors.Join(os.RemoveAll(to), copyDir(dir, to)); err != nil {
		d.Fatal(err)
	}
	return to
}

// chooseFile returns a file of a data directory. Every second one belongs to the log.
func (d *damager) chooseFile(dir string) string {
	top := []string{".", datadir.DirRaft}[d.IntN(2)]
	var files []string
	err := fs.WalkDir(os.DirFS(dir), top, func(name string, e fs.DirEntry, err error) error {
		isBackup := strings.HasPrefix(name, datadir.DirBackups)
		if err == nil && e.Type().IsRegular() && (!isBackup || d.IntN(10) == 0) { // there are many backups, and no start reads them
			files = append(files, name)
		}
		return err
	})
	if err != nil {
		d.Fatal(err)
	}
	return files[d.IntN(len(files))]
}

// choosePlace returns an offset at or just after a byte that is not zero. Most of the journal is empty.
func (d *damager) choosePlace(content []byte) int {
	for range 10_000 {
		if at := d.IntN(len(content)); content[at] != 0 {
			return min(at+d.IntN(2)*d.IntN(8), len(content)-1)
		}
	}
	return 0
}

// damage damages one file of a member that is not running, and returns what it did.
func (d *damager) damage(h *host) (what string) {
	name := d.chooseFile(h.dir)
	path := filepath.Join(h.dir, name)
	content, err := os.ReadFile(path)
	if err != nil {
		d.Fatal(err)
	}
	old, _ := os.ReadFile(filepath.Join(d.older[h], name))
	switch kind := d.IntN(8); {
	case kind == 0 || len(content) == 0:
		what, content = "is missing", nil
	case kind == 1 && old != nil && !bytes.Equal(old, content):
		what, content = "is an older one", old
	case kind == 2:
		content = content[:d.IntN(2)*d.choosePlace(content)]
		what = fmt.Sprint("is cut at ", len(content))
	case kind == 3:
		size := []int{16, 512, 4096}[d.IntN(3)]
		from := d.choosePlace(content) / size * size
		clear(content[from:min(from+size, len(content))])
		what = fmt.Sprintf("has %d zeros at %d", size, from)
	default:
		at, bit := d.choosePlace(content), d.IntN(8)
		content[at] ^= 1 << bit
		what = fmt.Sprintf("has bit %d of byte %d flipped", bit, at)
	}
	if content == nil {
		err = os.Remove(path)
	} else {
		err = os.WriteFile(path, content, 0o600)
	}
	if err != nil {
		d.Fatal(err)
	}
	return name + " " + what
}

// servesOnly waits until the cluster is healthy. Whenever the member answers clients meanwhile, it must have the wanted state.
func (d *damager) servesOnly(h *host, want fsm.Hash, what string) {
	d.Helper()
	d.until("the cluster is healthy after "+what, 2*time.Minute, func() bool {
		c := h.running().Cluster
		if !c.Fenced() && c.View().State().Contents() != want {
			d.Fatalf("%s serves a wrong state: %s", h.name, what)
		}
		if halted := c.View().State().Halted; halted != "" {
			d.Fatalf("%s has halted (%s): %s", h.name, halted, what)
		}
		return c.Epoch() != 0 && d.healthy()
	})
}

// A lone member with a damaged file serves all that it has acknowledged, or refuses to start and names the next step.
func TestDamageAlone(t *testing.T) {
	t.Parallel()
	withDamager(t, 1, func(d *damager) string {
		h := d.hosts[0]
		want := d.workAndHalt(h, time.Duration(d.IntN(2))*time.Second) // also a change that was acknowledged just now must stay
		intact := d.copyOf(h.dir, "")
		defer os.RemoveAll(intact)
		what, outcome := d.damage(h), "served"
		if err := h.tryStart(time.Minute); err != nil {
			if hint := datadir.Describe(err); !strings.Contains(hint, "rootctl ") || hint == err.Error() {
				d.Errorf("%s: the refusal has no next step: %s", what, hint)
			}
			outcome = "refused"
		} else {
			d.servesOnly(h, want, what)
			h.stop()
		}
		d.copyOf(intact, h.dir) // so that each damage is the only one
		h.start()
		d.servesOnly(h, want, "no damage")
		return outcome
	})
}

// A member of a cluster of three with a damaged file never serves a wrong state, and comes back without a person.
func TestDamageInACluster(t *testing.T) {
	t.Parallel()
	withDamager(t, 3, func(d *damager) string {
		h := d.hosts[d.IntN(len(d.hosts))]
		want := d.workAndHalt(h, time.Second) // a follower has stored the commit index by then
		intact := d.copyOf(h.dir, "")
		defer os.RemoveAll(intact)
		what := d.damage(h)
		if err := h.tryStart(time.Minute); err != nil {
			d.Fatalf("%s: %s does not start: %s", what, h.name, datadir.Describe(err))
		}
		d.servesOnly(h, want, what)
		repair := h.running().Dir.LastRepair()
		if repair != nil {
			d.allName(h, "is repaired")
		}
		d.until("the states are compared after "+what, time.Minute, func() bool { return h.running().Cluster.Consistency.Latest() != nil })
		if differs := h.running().Cluster.Consistency.ListProblems(); differs != nil {
			d.Fatalf("%s: %s", what, differs)
		}
		d.removeOldFiles(h)
		d.putBackOptionalKeys(intact, h)
		if repair == nil {
			return "needed no repair"
		}
		return string(repair.Cause)
	})
}

// putBackOptionalKeys does what the notice asks for. A member runs without these keys, so it sets damaged ones aside.
func (d *damager) putBackOptionalKeys(intact string, h *host) {
	for _, name := range []string{datadir.FileKey, datadir.FileCAKey} {
		key, err := os.ReadFile(filepath.Join(intact, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(h.dir, name), key, 0o600)
		}
		if err != nil {
			d.Fatal(err)
		}
	}
}

// allName waits until the status of every running member names a member with a text.
func (w *world) allName(h *host, text string) {
	w.Helper()
	w.until(fmt.Sprintf("every status says that %s %s", h.name, text), time.Minute, func() bool {
		return !slices.ContainsFunc(w.hosts, func(o *host) bool {
			kinds := []*problem.Kind{problem.MemberRepairing, problem.MemberRepaired}
			return o.running() != nil && !slices.ContainsFunc(o.running().problemTexts(kinds...), func(notice string) bool {
				return strings.HasPrefix(notice, "server "+h.name+" ") && strings.Contains(notice, text)
			})
		})
	})
}

// removeOldFiles does what the notice of a repair asks for, and waits until no status has it.
func (w *world) removeOldFiles(h *host) {
	w.Helper()
	kept, _ := filepath.Glob(filepath.Join(h.dir, "before-repair-*"))
	for _, dir := range kept {
		if err := os.RemoveAll(dir); err != nil {
			w.Fatal(err)
		}
	}
	w.until("no status names a repair", time.Minute, func() bool {
		return !slices.ContainsFunc(w.hosts, func(o *host) bool { return len(o.running().Cluster.Repairs()) > 0 })
	})
}
