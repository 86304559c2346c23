package daemon

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

var worldHistories = flag.Int("world.histories", 20, "how many histories of disasters and restores are tried; with -short: 2")

const (
	disasterMachines = 4
	disasterSteps    = 6

	probeDevice vl1.Address = 0xab00000000 // an operator tries a change with it
)

// disasters is a world in which machines, disks and stores fail, and an operator follows the hints.
type disasters struct {
	*world
	*rand.Rand // belongs to the goroutine of the test, like all fields but the model

	folder     string // in memory
	containers []*container
	cluster    string // its ID
	network    vl2.NetworkID
	keyFile    string
	key        snapshot.Key
	seal       snapshot.Seal
	stores     []string // the current one last
	files      []string // saved by hand
	model      disasterModel

	replacedCAs []string            // fingerprints
	unreachable map[*container]bool // switched off, and out of the operator's reach
	advice      []compiledAdvice
	lastCommand []string
	revives     int // superseded members that the operator will make the cluster again
	moved       int // data directories that were moved away
}

// TestDisasters runs random histories of changes, faults and restores. After each step the operator must end with a serving cluster, and
// the checks in world_disaster_model_test.go must hold.
func TestDisasters(t *testing.T) {
	t.Parallel()
	histories := *worldHistories
	if testing.Short() {
		histories = 2
	}
	var mu sync.Mutex // guards total
	total := map[string]int{}
	t.Cleanup(func() {
		for _, what := range slices.Sorted(maps.Keys(total)) {
			t.Logf("%7d %s", total[what], what)
		}
	})
	for seed := *worldSeed; seed < *worldSeed+uint64(histories); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inEmptyWorld(t, seed, func(w *world) {
				d := newDisasters(w)
				d.run()
				mu.Lock()
				defer mu.Unlock()
				total["histories"]++
				for what, n := range d.model.counts {
					total[what] += n
				}
			})
		})
	}
}

func newDisasters(w *world) *disasters {
	d := &disasters{
		world: w, Rand: rand.New(rand.NewPCG(w.seed, 70)), folder: w.memory(), unreachable: map[*container]bool{}, advice: compileAdvice(),
	}
	d.model.stored, d.model.counts = map[string][]*acknowledged{}, map[string]int{}
	for n := range disasterMachines {
		d.containers = append(d.containers, d.newContainer(n+1))
	}
	w.closers = append(w.closers, func() {
		for _, c := range d.containers {
			c.switchOff()
		}
	})
	d.found(d.containers[0])
	return d
}

func (d *disasters) must(err error) {
	if err != nil {
		d.Helper()
		d.Fatal(describeFailure(err))
	}
}

// found makes a cluster of one member, with a network, a store and a saved file.
func (d *disasters) found(c *container) {
	dir, err := datadir.Create(c.dir, datadir.Options{Name: c.name, Cluster: d.name, Endpoints: c.endpoints(), Identity: d.identity, Now: time.Now()})
	d.must(err)
	keyOnServer, err := backup.TurnOn(dir)
	d.must(err)
	d.keyFile = filepath.Join(d.folder, datadir.FileRecoveryKey)
	d.must(os.Rename(keyOnServer, d.keyFile))
	text, err := os.ReadFile(d.keyFile)
	d.must(err)
	d.key, err = snapshot.ParseKey(string(text))
	d.must(err)
	d.cluster, d.model.ca = dir.Meta.Cluster, dir.Authority.Fingerprint().String()
	d.must(dir.Close())
	c.switchOn()
	d.until("the first member serves", time.Minute, func() bool { return c.confirmedState() != nil })
	d.seal, err = snapshot.SealTo(backup.PolicyOf(c.confirmedState()).Recipients...)
	d.must(err)
	client := c.adminClient()
	defer client.Close()
	created, err := client.CreateNetwork(d.Context(), &admin.Change{Set: []string{"name"}, NetworkSettings: admin.NetworkSettings{Name: "home"}})
	d.must(err)
	d.network = created.ID
	d.moveStore(c)
	d.work(c)
	d.saveFile(c)
}

func (d *disasters) run() {
	steps := []struct {
		name   string
		weight int
		take   func(at *container)
	}{
		{"join", 3, d.joinSome},
		{"remove", 1, d.removeOne},
		{"rotate the CA", 2, d.rotateCA},
		{"move the store", 2, d.moveStore},
		{"store away or back", 2, d.toggleStore},
		{"save a file", 1, d.saveFile},
		{"a machine is off", 2, d.switchOneOff},
		{"machines are back", 2, d.switchAllOn},
		{"damage", 4, d.damageSome},
		{"lost volumes", 4, d.loseVolumes},
		{"restore into the cluster", 1, d.restoreMoment},
		{"restore beside the cluster", 2, d.restoreBeside},
	}
	var weighted []int
	for i, s := range steps {
		weighted = append(weighted, slices.Repeat([]int{i}, s.weight)...)
	}
	at := d.containers[0]
	if d.IntN(3) > 0 {
		d.joinSome(at)
	}
	for range disasterSteps {
		step := steps[weighted[d.IntN(len(weighted))]]
		d.logEvent("STEP %s", step.name)
		d.count("steps: " + step.name)
		step.take(at)
		at = d.operate()
		d.work(at)
		if state := at.confirmedState(); state != nil {
			d.checkServing(at, state)
			d.checkGreen(at)
		}
		if d.Failed() {
			return
		}
	}
	if d.isAway() {
		d.toggleStore(at)
	}
	d.checkStores()
}

func (d *disasters) those(wanted func(*container) bool) []*container {
	return slices.DeleteFunc(slices.Clone(d.containers), func(c *container) bool { return !wanted(c) })
}

func (d *disasters) pick(all []*container) *container { return all[d.IntN(len(all))] }

// some returns one of the machines, several, or all.
func (d *disasters) some(all []*container) []*container {
	d.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:1+d.IntN(len(all))]
}

func (d *disasters) authorize(at *container, address vl1.Address) ([]admin.Device, error) {
	return d.setAuthorized(at, address, true)
}

func (d *disasters) setAuthorized(at *container, address vl1.Address, authorized bool) ([]admin.Device, error) {
	client := at.adminClient()
	defer client.Close()
	change := admin.DeviceChange{Address: address}
	change.Authorized = authorized
	change.Mark(&change.Authorized)
	return client.ChangeDevices(d.Context(), &admin.DeviceChanges{Network: d.network, Devices: []admin.DeviceChange{change}})
}

// work makes a few changes. The model gets those that are acknowledged.
func (d *disasters) work(at *container) {
	for range 2 + d.IntN(2) {
		d.devices++
		c := &acknowledged{device: vl1.Address(0xaa00000000 + d.devices), current: true}
		err := d.giveOrEnd(at, c)
		if err == nil {
			_, err = d.authorize(at, c.device)
		}
		if err != nil {
			d.logEvent("%s is not acknowledged: %v", c.what, err)
			continue
		}
		c.ended = time.Now()
		d.model.mu.Lock()
		d.model.changes = append(d.model.changes, c)
		d.model.mu.Unlock()
		time.Sleep(10 * time.Millisecond)
	}
}

// giveOrEnd makes a token or an invitation, or ends a device, a token, an invitation or a person.
func (d *disasters) giveOrEnd(at *container, c *acknowledged) (err error) {
	ctx, client := d.Context(), at.adminClient()
	defer client.Close()
	state, name := at.running().cluster.View().State(), "x"+c.device.String()
	// The API gives out tokens and invitations only with a TCP port for devices, which worlds lack.
	edit := func(change func(*records.Tx)) error {
		return records.NewEditor(at.running().cluster).Edit(ctx, c.what, func(tx *records.Tx) error { change(tx); return nil })
	}
	expires := d.begun.Add(24 * time.Hour)
	invitation := func(key string, revoked bool) *records.Invitation {
		return &records.Invitation{Row: records.Row{Key: key, Network: d.network}, Uses: 1, Expires: expires, Revoked: revoked}
	}
	if d.IntN(2) == 0 || len(d.model.changes) == 0 {
		c.what = "make token and invitation " + name
		return edit(func(tx *records.Tx) {
			records.APITokens.Put(tx, &records.APIToken{Row: records.Row{Key: name}, APIToken: admin.APIToken{Name: name, Expires: expires}})
			records.Invitations.Put(tx, invitation(name, false))
		})
	}
	earlier := d.model.changes[d.IntN(len(d.model.changes))].device
	c.name = "x" + earlier.String()
	switch kind := d.IntN(3); {
	case kind == 0 && tokenIsValid(c.name)(state):
		c.what, c.isBack = "revoke token "+c.name, tokenIsValid(c.name)
		_, err = client.RevokeAPIToken(ctx, c.name)
	case kind == 1 && invitationIsOpen(c.name)(state):
		c.what, c.isBack = "revoke invitation "+c.name, invitationIsOpen(c.name)
		err = edit(func(tx *records.Tx) { records.Invitations.Put(tx, invitation(c.name, true)) })
	case d.IntN(3) > 0 && d.deviceIsIn(earlier)(state):
		c.what, c.name, c.isBack = "shut out "+earlier.String(), earlier.String(), d.deviceIsIn(earlier)
		_, err = d.setAuthorized(at, earlier, false)
	default:
		c.name = name + "@example.net"
		c.what, c.isBack = "shut out "+c.name, personIsIn(c.name)
		_, err = client.BarPerson(ctx, &admin.PersonChange{Name: c.name, Barred: true, InAdvance: true})
	}
	return err
}

func (d *disasters) joinSome(at *container) {
	empty := d.those(func(c *container) bool { return !c.hasVolume() })
	if len(empty) < 2 { // one machine stays free for a restore
		return
	}
	for _, c := range d.some(empty[1:]) {
		d.rejoin(c)
	}
	if d.IntN(4) > 0 {
		allVote := func() bool {
			s := at.running().cluster.View().State()
			return len(voterNames(s)) >= min(3, len(s.Members))
		}
		d.until("there is time for a promotion", time.Minute, elapsed(20*time.Second, allVote))
	}
}

func (d *disasters) removeOne(at *container) {
	others := d.those(func(c *container) bool { return c != at && c.hasVolume() })
	if len(others) == 0 {
		return
	}
	client, c := at.adminClient(), d.pick(others)
	defer client.Close()
	if _, err := client.RemoveMember(d.Context(), c.name, admin.RemoveOptions{Force: true, Alone: true}); err == nil {
		d.moveAway(c)
	}
}

func (d *disasters) rotateCA(at *container) {
	client := at.adminClient()
	defer client.Close()
	before := at.running().cluster.TokenAuthority().String()
	for first := true; ; first = false {
		status, err := client.RotateCA(d.Context(), admin.RotateOptions{Begin: first, Force: true})
		if err != nil && first {
			return // a member is off
		}
		d.must(err)
		if status.Step == admin.CAStepNone {
			break
		}
	}
	d.model.mu.Lock()
	defer d.model.mu.Unlock()
	d.replacedCAs, d.model.ca = append(d.replacedCAs, before), at.running().cluster.TokenAuthority().String()
}

func (d *disasters) moveStore(at *container) {
	if d.isAway() {
		d.toggleStore(at)
	}
	client, store := at.adminClient(), filepath.Join(d.folder, fmt.Sprint("store", len(d.stores)))
	defer client.Close()
	d.must(os.Mkdir(store, 0o700))
	_, err := client.ChangeBackups(d.Context(), &admin.BackupChange{Store: &admin.BackupStore{Where: store}})
	d.must(err)
	d.stores = append(d.stores, store)
}

func (d *disasters) isAway() bool {
	if len(d.stores) == 0 {
		return false
	}
	_, err := os.Stat(d.stores[len(d.stores)-1] + ".away")
	return err == nil
}

// toggleStore puts a file in the place of the store, so that nothing can be read or written there, or takes it away again.
func (d *disasters) toggleStore(*container) {
	store := d.stores[len(d.stores)-1]
	synctest.Wait()
	if d.isAway() {
		d.must(os.Remove(store))
		d.must(os.Rename(store+".away", store))
		return
	}
	d.must(os.Rename(store, store+".away"))
	d.must(os.WriteFile(store, nil, 0o600))
}

func (d *disasters) saveFile(at *container) {
	l := at.running()
	frozen, err := l.cluster.FSM.Freeze()
	d.must(err)
	defer frozen.Release()
	file, err := os.Create(filepath.Join(d.folder, fmt.Sprintf("saved%d.rootd", len(d.files))))
	d.must(err)
	defer file.Close()
	meta := snapshot.Describe(frozen)
	meta.Member, meta.Created = at.name, time.Now()
	secrets := snapshot.Secrets{Identity: d.identity, Authority: l.cluster.Signer(), PlanetKey: l.dir.SigningKey}
	_, err = snapshot.Write(file, meta, frozen.Write, secrets, d.seal)
	d.must(err)
	d.files = append(d.files, file.Name())
}

func (d *disasters) switchOneOff(*container) {
	if len(d.those(func(c *container) bool { return !c.hasVolume() })) == 0 {
		return // a restore needs a machine
	}
	c := d.pick(d.those((*container).runs))
	c.switchOff()
	d.unreachable[c] = true
}

func (d *disasters) switchAllOn(*container) {
	d.revives = d.IntN(2)
	for _, c := range d.containers {
		if d.unreachable[c] {
			c.switchOn()
		}
	}
	clear(d.unreachable)
	time.Sleep(time.Second)
}

// damageSome cuts the power, and damages or removes the logs of some members. Machines that were off may start with them.
func (d *disasters) damageSome(at *container) {
	time.Sleep(time.Duration(d.IntN(1500)) * time.Millisecond) // the backups may lack the last changes
	damaged := d.some(d.those((*container).runs))
	for _, c := range damaged {
		c.switchOff()
	}
	for _, c := range damaged {
		if d.IntN(3) == 0 {
			d.must(os.RemoveAll(filepath.Join(c.dir, datadir.DirRaft)))
		} else {
			d.must(os.WriteFile(filepath.Join(c.dir, datadir.DirRaft, "raft.db"), make([]byte, 32<<10), 0o600))
		}
		c.switchOn()
	}
	if d.IntN(2) == 0 {
		d.switchAllOn(at)
	}
	time.Sleep(time.Second)
}

// loseVolumes empties the volumes of some members. The engine starts them again, with the variables that they had.
func (d *disasters) loseVolumes(*container) {
	time.Sleep(time.Duration(d.IntN(1500)) * time.Millisecond)
	lost := d.some(d.those((*container).runs))
	for _, c := range lost {
		c.switchOff()
		d.must(os.RemoveAll(c.dir))
	}
	for _, c := range lost {
		if _, err := os.Stat(c.returnFile()); err == nil && d.IntN(4) > 0 {
			c.switchOn()
		}
	}
	time.Sleep(time.Second)
}

func (d *disasters) restoreMoment(at *container) {
	ctx, cancel := context.WithTimeout(d.Context(), 2*time.Minute)
	defer cancel()
	done, err := at.restoreInto(ctx, d.someMoment())
	if err != nil {
		d.logEvent("refused: %v", err) // a voter is down, or this member has nothing that old
		return
	}
	d.count("restores into a running cluster")
	if done.Networks != nil && len(done.Networks.Openings) > 0 {
		d.Errorf("the restore lets devices in: %q", done.Networks.Openings)
	}
}

// restoreBeside restores a moment on another machine while the cluster runs. The operator may insist, and may regret it.
func (d *disasters) restoreBeside(at *container) {
	empty := d.those(func(c *container) bool { return !c.hasVolume() })
	time.Sleep(2 * time.Second) // the store has the members by now
	store := storeOf(at.running().cluster.View().State())
	if len(empty) == 0 || d.isAway() && store == d.stores[len(d.stores)-1] {
		return
	}
	c, args := d.pick(empty), []string{"restore", store, "--at", d.someMoment().UTC().Format(time.RFC3339Nano)}
	if _, refusal := d.stopAndRun(c, append(args, "--dry-run")...); refusal == "" {
		d.Fatal("a restore would replace the running cluster without --force")
	}
	if d.IntN(2) == 0 {
		d.revives = d.IntN(2)
		d.stopAndRun(c, append(args, "--force")...)
		time.Sleep(2 * time.Second)
	}
}
