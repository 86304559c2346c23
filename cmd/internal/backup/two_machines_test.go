package backup

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/admin"
)

var (
	storyCount = flag.Int("histories", 200, "seeds of TestTwoMachinesOneStore; with -short it takes 8")
	firstSeed  = flag.Uint64("histories.seed", 1, "its first seed")
)

// TestTwoMachinesOneStore deals changes, rollbacks, clones, trials, returns, lost, damaged and late files, cut lists and outages to two
// machines that share a store. After each, it checks that:
//
//   - harm is fixed or reported by itself, within a minute of the next change, or ten minutes if there is none;
//   - whenever the status has no warning, a restore gives the state that it names, or refuses if the store cuts its list only then;
//   - no machine overwrites or removes a file of another history.
//
// At the end, the store works again, and the operator abandons the other histories. Then there must be no warning.
func TestTwoMachinesOneStore(t *testing.T) {
	t.Parallel()
	count, root := *storyCount, rootIdentity(t, 0)
	if testing.Short() {
		count = 8
	}
	var mu sync.Mutex
	sums := map[string]int{}
	t.Cleanup(func() { t.Logf("%d histories: %v", count, sums) })
	for seed := *firstSeed; seed < *firstSeed+uint64(count); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inBubble(t, root, func(r *rig) {
				s := newStory(r, seed)
				defer s.end()
				s.play(10)
				mu.Lock()
				defer mu.Unlock()
				for what, n := range s.counts {
					sums[what] += n
				}
			})
		})
	}
}

// story is one seed.
type story struct {
	*testing.T
	random   *rand.Rand
	disk     *memory
	machines [2]*machine
	events   []string
	counts   map[string]int
	late     sync.WaitGroup

	// disk.mu guards the following fields.
	listLimit int           // 0: lists are whole
	delay     time.Duration // until a written file shows
	lastLate  time.Time     // when a late file has arrived
	deletable []string      // histories that the operator has abandoned with --delete
}

type machine struct {
	*rig
	on, exists bool
	image      []byte // a snapshot of the machine
	imageIndex uint64

	// disk.mu guards the following fields.
	cutOff bool
	wrote  time.Time
}

func newStory(r *rig, seed uint64) *story {
	s := &story{T: r.T, random: rand.New(rand.NewPCG(55, seed)), disk: r.disk, counts: map[string]int{}}
	every := []time.Duration{7 * time.Minute, 6 * time.Hour}[s.random.IntN(2)]
	sealed := s.random.IntN(2) == 0
	r.setPolicy(func(p *Policy) { p.Seal, p.History = &sealed, 20*time.Minute })
	if seed%8 == 0 {
		r.grow()
	}
	other := &rig{T: r.T, root: r.root, disk: r.disk, kind: r.kind, name: "m2", stop: func() {}}
	other.leads.Store(true)
	for i, rig := range []*rig{r, other} {
		m := &machine{rig: rig, exists: i == 0}
		m.random, m.every, m.notes = s.random, every, true
		m.place = s.placeOf(m)
		s.machines[i] = m
	}
	s.switchOn(s.machines[0])
	r.pass(firstArchive)
	return s
}

func (s *story) end() {
	for _, m := range s.machines {
		s.switchOff(m)
	}
	s.late.Wait()
	if s.Failed() {
		s.Log(strings.Join(s.events, "\n"), "\n", strings.Join(s.disk.names(""), "\n"))
	}
}

func (s *story) note(format string, a ...any) {
	s.events = append(s.events, time.Now().UTC().Format(time.TimeOnly)+" "+fmt.Sprintf(format, a...))
}

func (s *story) play(steps int) {
	for range steps {
		m := s.machines[s.random.IntN(2)]
		what := s.deal(m)
		s.note("%s: %s", m.name, what)
		s.counts[what]++
		switch s.random.IntN(4) {
		case 0:
			s.awaitByItself(true)
		case 1:
			s.awaitByItself(false)
		case 2:
			time.Sleep(time.Duration(s.random.IntN(5000)) * time.Millisecond)
		}
		for _, m := range s.running() {
			if s.random.IntN(2) == 0 {
				s.checkStatus(m)
			}
		}
	}
	s.settle()
}

func (s *story) running() []*machine {
	return slices.DeleteFunc(slices.Clone(s.machines[:]), func(m *machine) bool { return !m.on })
}

func (s *story) other(m *machine) *machine { return s.machines[1-slices.Index(s.machines[:], m)] }

// deal does one random thing that is possible with a machine, and returns its name.
func (s *story) deal(m *machine) string {
	other := s.other(m)
	for {
		switch n := s.random.IntN(20); {
		case n < 4 && m.on:
			if m.image == nil || s.random.IntN(3) == 0 {
				m.image, m.imageIndex = m.save()
			}
			m.work(1+s.random.IntN(8), 2*time.Second)
			return "changes"
		case n < 6 && m.image != nil:
			s.replace(m, m.image, m.imageIndex)
			return "rollback"
		case n == 6 && other.exists:
			image, index := other.save()
			s.replace(m, image, index)
			return "clone"
		case n == 7 && s.restoreOn(m):
			return "trial"
		case n == 8 && other.on:
			s.switchOff(other)
			time.Sleep(time.Minute)
			s.restoreOn(m)
			return "disaster"
		case n == 9 && m.exists && !m.on:
			s.switchOn(m)
			return "return"
		case n == 10 && m.on:
			s.switchOff(m)
			return "switched off"
		case n == 11 || n == 12:
			s.lose([]float64{0.2, 0.5, 1}[s.random.IntN(3)], []string{"", "archives/", "changes/"}[s.random.IntN(3)])
			return "lost files"
		case n == 13:
			s.truncateOne()
			return "damaged file"
		case n == 14:
			s.disk.set(func() { s.delay = time.Duration(s.random.IntN(2)*s.random.IntN(90)) * time.Second })
			return "late files"
		case n == 15:
			s.disk.set(func() { s.listLimit = s.random.IntN(2) * s.random.IntN(6) })
			return "cut lists"
		case n == 16:
			s.disk.set(func() { m.cutOff = !m.cutOff })
			return "outage"
		case n == 17:
			s.heal()
			return "store well"
		case n >= 18 && m.on:
			s.abandonOthers(m)
			return "abandon"
		}
	}
}

func (s *story) switchOn(m *machine) {
	m.start()
	m.on, m.exists = true, true
}

// switchOff lets nothing more of the machine reach the store.
func (s *story) switchOff(m *machine) {
	if !m.on {
		return
	}
	var before bool
	s.disk.set(func() { before, m.cutOff = m.cutOff, true })
	m.stop()
	m.on, m.stop = false, func() {}
	s.disk.set(func() { m.cutOff = before })
}

func (m *machine) save() (image []byte, index uint64) {
	m.logging.Lock()
	defer m.logging.Unlock()
	frozen, err := m.log.Freeze()
	if err != nil {
		m.Fatal(err)
	}
	defer frozen.Release()
	var b bytes.Buffer
	if err := frozen.Write(&b); err != nil {
		m.Fatal(err)
	}
	return b.Bytes(), m.index
}

// replace starts a machine from a snapshot.
func (s *story) replace(m *machine, image []byte, index uint64) {
	s.switchOff(m)
	log, err := fsm.New(fsm.Options{})
	if err == nil {
		err = log.Restore(io.NopCloser(bytes.NewReader(image)))
	}
	if err != nil {
		s.Fatal(err)
	}
	m.log, m.index = log, index
	s.switchOn(m)
}

// restoreOn does what rootctl restore does on an empty machine. It chooses a history at random if it must.
func (s *story) restoreOn(m *machine) bool {
	q := m.request(m.unsealed(s.placeOf(nil)))
	moment, err := Load(s.Context(), q)
	if ambiguous, ok := errors.AsType[*Ambiguous](err); ok {
		q.History = ambiguous.Histories[s.random.IntN(len(ambiguous.Histories))].Name
		moment, err = Load(s.Context(), q)
	}
	if err != nil {
		return false
	}
	s.restoreMoment(m, moment)
	return true
}

func (s *story) restoreMoment(m *machine, moment *Moment, givenUp ...records.Abandoned) {
	s.switchOff(m)
	state := moment.State()
	m.log, m.index, m.image = moment.FSM, state.Index, nil
	id := state.NextMemberID()
	first := NoteParent(state, true, givenUp...)
	m.do(&fsm.NewEpoch{
		Epoch: state.Cluster.Epoch.Next(time.Now()), ID: id, Name: m.name, Address: "192.0.2.1:9995", KeyHash: fsm.KeyHash{byte(id)},
		Feature: fsm.RecordsLevel,
	})
	m.do(&fsm.Batch{Commands: first})
	s.switchOn(m)
}

func (s *story) lose(share float64, prefix string) {
	for _, name := range s.disk.names(prefix) {
		if s.random.Float64() < share {
			s.disk.set(func() { delete(s.disk.files, name) })
		}
	}
}

func (s *story) truncateOne() {
	if names := s.disk.names(""); len(names) > 0 {
		name := names[s.random.IntN(len(names))]
		s.note("truncated %s", name)
		s.disk.set(func() {
			if file, ok := s.disk.files[name]; ok {
				s.disk.files[name] = file[:len(file)*3/4]
			}
		})
	}
}

func (s *story) heal() {
	s.disk.set(func() {
		s.listLimit, s.delay = 0, 0
		for _, m := range s.machines {
			m.cutOff = false
		}
	})
}

func (s *story) abandonOthers(m *machine) {
	found := []admin.BackupCopy{m.copier().checkNow(s.Context())}
	others := found[0].OtherHistories()
	if running := records.BackupHistory.Read(records.In(m.state())).TrialOf; running != "" { // the warning names it, also without its files
		others = append(slices.Clone(others), admin.BackupHistory{Name: running})
	}
	for _, h := range others {
		deleteFiles := s.random.IntN(4) == 0
		if deleteFiles {
			s.disk.set(func() { s.deletable = append(s.deletable, h.Name) })
		}
		_ = m.edit(s.Context(), "", func(tx *records.Tx) error { return abandonIn(tx, found, h.Name, deleteFiles) }) // it may have begun one
	}
}

// restores returns an error unless a restore without any choice gives the state of a machine.
func (s *story) restores(m *machine, at time.Time) error {
	moment, err := m.loadFrom(m.unsealed(s.placeOf(nil)), at)
	switch {
	case err != nil:
		return err
	case decisionsOf(moment.State()) != decisionsOf(m.state()):
		return fmt.Errorf("%w: index %d of history %s, not %d of %s", errWrongState, moment.State().Index, moment.History, m.state().Index,
			HistoryOf(m.state()))
	}
	return nil
}

var errWrongState = errors.New("the restore gives another state")

func (s *story) checkStatus(m *machine) {
	s.Helper()
	m.pass(time.Millisecond) // whatever is due at this instant is done, so that nothing changes between the status and the restore
	found := m.copier().checkNow(s.Context())
	warnings := verdict(m.state(), []admin.BackupCopy{found})
	s.note("%s, %s: status %q", m.name, HistoryOf(m.state()), warnings)
	if len(warnings) > 0 {
		s.counts["status warns"]++
		return
	}
	s.counts["status is good"]++
	if err := errors.Join(s.restores(m, time.Time{}), s.restores(m, found.RestorableTo)); err != nil {
		s.Fatalf("%s has no warning, but: %v", m.name, err)
	}
	var before int
	s.disk.set(func() { before, s.listLimit = s.listLimit, 1+s.random.IntN(4) })
	if err := s.restores(m, time.Time{}); errors.Is(err, errWrongState) {
		s.Fatalf("with a list that is cut only now: %v", err)
	}
	s.disk.set(func() { s.listLimit = before })
}

// awaitByItself waits as long as a machine may take to notice harm, without asking it for a check.
func (s *story) awaitByItself(withChange bool) {
	s.Helper()
	for _, m := range s.running() {
		patience := 10 * time.Minute
		if withChange {
			patience = time.Minute
			m.do(&fsm.Set{Key: "max_peers", Value: fmt.Sprint(1000 + s.random.IntN(1e6))})
		}
		for began := time.Now(); ; began, patience = time.Now(), 10*time.Minute {
			m.pass(patience)
			warnings := m.reported()
			s.note("%s, %s: after %v it reports %q", m.name, HistoryOf(m.state()), patience, warnings)
			if len(warnings) > 0 {
				s.counts["reported"]++
				break
			}
			err := s.restores(m, time.Time{})
			if err == nil {
				s.counts["whole"]++
				break
			}
			var newHarm bool // a file of the other machine, or a late one, has come meanwhile
			s.disk.set(func() { newHarm = !s.other(m).wrote.Before(began) || !s.lastLate.Before(began) })
			if s.counts["waited again"]++; !newHarm || s.counts["waited again"] > 20 {
				s.Fatalf("%s reports nothing after %v, but: %v", m.name, patience, err)
			}
		}
	}
}

// settle leaves one machine with a good store. Its operator needs only rootctl backup abandon.
func (s *story) settle() {
	m := s.machines[s.random.IntN(2)]
	if !m.exists {
		m = s.other(m)
	}
	s.switchOff(s.other(m))
	s.heal()
	s.late.Wait()
	if !m.on {
		s.switchOn(m)
	}
	m.pass(10 * time.Minute)
	s.abandonOthers(m)
	m.pass(time.Minute)
	if warnings := m.status(); len(warnings) > 0 {
		s.Fatalf("at the end, %s warns: %q", m.name, warnings)
	}
	s.checkStatus(m)
}

// placeOf returns the store as a machine sees it, or as a restore does if that is nil.
func (s *story) placeOf(m *machine) Place {
	return Place{&sharedFolder{&folder{s.disk, "archives/"}, s, m}, &sharedFolder{&folder{s.disk, "changes/"}, s, m}}
}

// sharedFolder has the faults of a story.
type sharedFolder struct {
	*folder
	story *story
	user  *machine
}

func (f *sharedFolder) reach() (err error) {
	f.set(func() {
		if f.user != nil && f.user.cutOff {
			err = errors.New("no route to the store")
		}
	})
	return err
}

// touch fails the test if a machine changes a file of another history.
func (f *sharedFolder) touch(name string, removes bool) {
	history := HistoryInName(name)
	if p, ok := parsePiece(name); ok {
		history = p.history()
	} else if m := headPattern.FindStringSubmatch(name); m != nil {
		history = m[2]
	}
	var allowed bool
	f.set(func() { allowed = removes && slices.Contains(f.story.deletable, history) })
	if history != "" && history != f.user.copier().line.name() && !allowed {
		f.story.Errorf("%s of history %s changes %s", f.user.name, f.user.copier().line.name(), name)
	}
}

func (f *sharedFolder) Put(ctx context.Context, name string, write func(io.Writer) error) error {
	var file bytes.Buffer
	if err := errors.Join(f.reach(), write(&file)); err != nil {
		return err
	}
	f.touch(name, false)
	arrive := func() { f.files[f.prefix+name], f.user.wrote = file.Bytes(), time.Now() }
	return f.request(ctx, func() error {
		if delay := f.story.delay; delay > 0 {
			f.story.late.Go(func() {
				time.Sleep(delay)
				f.set(func() {
					arrive()
					f.story.lastLate = time.Now()
				})
			})
			return nil
		}
		arrive()
		return nil
	})
}

func (f *sharedFolder) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := f.reach(); err != nil {
		return nil, err
	}
	return f.folder.Open(ctx, name)
}

func (f *sharedFolder) List(ctx context.Context) ([]agent.File, error) {
	if err := f.reach(); err != nil {
		return nil, err
	}
	all, err := f.folder.List(ctx)
	f.set(func() {
		if limit := f.story.listLimit; limit > 0 {
			all = all[:min(len(all), limit)]
		}
	})
	return all, err
}

func (f *sharedFolder) Remove(ctx context.Context, name string) error {
	if err := f.reach(); err != nil {
		return err
	}
	f.touch(name, true)
	return f.folder.Remove(ctx, name)
}
