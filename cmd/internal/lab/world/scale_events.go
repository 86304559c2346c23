package world

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"filippo.io/age"

	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
	"github.com/rootd/rootd/transport/admin"
)

// scaleEvents are the events of a run at scale. Each leaves all members up.
var scaleEvents = map[string]func(*scaleRun){
	scenario.LargestDies: func(r *scaleRun) { h := r.largest(r.allHosts()); r.dieAndReturn("the largest", h.name, h) },
	scenario.LeaderDies:  func(r *scaleRun) { h := r.leader().host; r.dieAndReturn("the leader", h.name, h) },
	scenario.AliceDies:   func(r *scaleRun) { r.dieAndReturn("Alice", "Alice", r.hosts...) },
	scenario.Drain:       (*scaleRun).drain,
	scenario.Upgrade:     (*scaleRun).upgrade,
	scenario.Join:        (*scaleRun).joinSlowly,
	scenario.Restore:     (*scaleRun).restore,
}

// restAfterReturn lets the members find new standbys, so that each death meets a cluster that is ready for it.
const restAfterReturn = 45 * time.Second

func (r *scaleRun) largest(of []*host) *host {
	devices := r.census().devicesOf()
	return slices.MaxFunc(of, func(a, b *host) int { return cmp.Compare(devices[a], devices[b]) })
}

func (r *scaleRun) awaitHealthy(w *world) { w.until(w.name+" is healthy", r.scenario.Wait, w.healthy) }

func killAll(hosts []*host) {
	for _, h := range hosts {
		h.kill()
	}
}

func (r *scaleRun) dieAndReturn(role, name string, hosts ...*host) {
	if role != name {
		role += ", " + name + ","
	}
	r.observe(role+" dies", func() { killAll(hosts) }, hosts...)
	for _, h := range hosts {
		r.started[h] = time.Now()
	}
	r.observe(name+" returns", func() {
		var starting sync.WaitGroup
		for _, h := range hosts {
			starting.Go(h.start)
		}
		starting.Wait()
		r.awaitHealthy(hosts[0].w)
	})
	time.Sleep(restAfterReturn)
}

func (r *scaleRun) drain() {
	h := r.largest(r.hosts)
	set := func(drains bool) {
		if _, err := h.w.leader().API().SetDrain(r.Context(), h.name, drains, admin.DrainOptions{}); err != nil {
			r.Errorf("set the drain of %s to %t: %v", h.name, drains, err)
		}
	}
	r.observe(h.name+" drains", func() {
		set(true)
		for end := time.Now().Add(r.scenario.Wait); h.running().Root.Staying() > 0 && time.Now().Before(end); {
			time.Sleep(censusEvery)
		}
	}, h)
	set(false)
}

func (r *scaleRun) upgrade() {
	const settle = 2 * time.Second
	for _, w := range r.clusters() {
		r.observe("upgrade of "+strings.ToUpper(w.initial)+w.name[1:], func() {
			for _, h := range w.hosts {
				if err := h.handOver(r.Context()); err != nil {
					r.Error(err)
					return
				}
				time.Sleep(settle)
				r.awaitHealthy(w)
			}
		})
	}
}

// joinSlowly adds a seventh member to Alice, in the city of Bob's largest. It is done when that member is up and has the whole state.
func (r *scaleRun) joinSlowly() {
	const bitsPerSecond = 100_000_000
	city, address := r.largest(r.bob.hosts).city, r.hostAt(len(r.hosts)+1).v4
	r.internet.limit(address, bitsPerSecond)
	defer r.internet.limit(address, 0)
	r.observe("join over 100 Mbit/s", func() {
		h := r.addHost(city)
		r.verdicts.add(h)
		h.start()
		r.awaitHealthy(r.world)
	})
}

// restore loses all machines of Alice with their disks. The first one restores a backup at its old address, and the others join it.
func (r *scaleRun) restore() {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		r.Fatal(err)
	}
	folder, hosts := r.memory(), r.hosts
	backup, keyFile := filepath.Join(folder, "alice.rootd"), filepath.Join(folder, "recovery.key")
	if err := os.WriteFile(keyFile, []byte(key.String()), 0o600); err != nil {
		r.Fatal(err)
	}
	r.must(hosts[0].rootctl(r.Context(), "backup", "save", backup, "--recipient", key.Recipient().String()))
	r.observe("Alice is lost", func() { killAll(hosts) }, hosts...)
	for _, h := range hosts {
		if err := os.RemoveAll(h.dir); err != nil {
			r.Fatal(err)
		}
		r.started[h] = time.Now()
	}
	r.observe("Alice is restored", func() {
		restore := append([]string{"restore", backup, "--recovery-key", keyFile, "--yes"}, hosts[0].machineFlags()...)
		r.must(hosts[0].rootctl(r.Context(), restore...))
		for i, h := range hosts {
			if i > 0 {
				r.join(h)
			}
			h.start()
			r.until(h.name+" is up", r.scenario.Wait, func() bool { return h.running().Cluster.Epoch() != 0 })
		}
		r.awaitHealthy(r.world)
	})
}
