package webhook

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	downFor      = time.Minute      // of a member or any other problem: a restart is no event
	waitsFor     = 15 * time.Second // an invitation or a sign-in lets a device in sooner
	waitingEvery = time.Minute      // anybody can ask for a network
	lookEvery    = 15 * time.Second // at the problems of all members

	// maxBook limits the bytes of all records. Feature level 4 has them in one document, which also needs room for problems.
	maxBook = fsm.MaxDocument - 4096

	maxQueue  = 16
	maxListed = 5   // devices in one event
	maxText   = 300 // bytes
)

// clip cuts a text to a number of bytes.
func clip(text string, limit int) string {
	return strings.ToValidUTF8(text[:min(len(text), limit)], "")
}

func newEvent(state *fsm.State, now time.Time, kind, text string, data any) records.Event {
	now, text = now.UTC().Truncate(time.Second), clip(text, maxText)
	body, _ := json.Marshal(map[string]any{ // plain data
		"type": kind, "timestamp": now, "root": state.Cluster.Root.Address, "cluster": state.Cluster.Name,
		"text": fmt.Sprintf("rootd %s: %s", state.Cluster.Name, text), "data": data,
	})
	return records.Event{ID: "msg_" + rand.Text(), At: now, Type: kind, Body: body}
}

// enqueue adds an event for the hooks that want it.
func (b *book) enqueue(e records.Event) { b.enqueueUnless(e, "") }

// enqueueUnless adds an event for the hooks that want it, but not for those that want the events of another type. In a full queue it
// replaces an older event.
func (b *book) enqueueUnless(e records.Event, otherType string) {
	for i := range b.Hooks {
		if h := &b.Hooks[i]; wants(h, e.Type) && !wants(h, otherType) {
			e.For = append(e.For, h.Name)
		}
	}
	if e.For == nil {
		return
	}
	for b.Events = append(b.Events, e); len(b.Events) > maxQueue || len(b.Events) > 1 && b.size() > maxBook; {
		i := leastImportant(b.Events[:len(b.Events)-1])
		b.Events = slices.Delete(b.Events, i, i+1)
	}
}

// leastImportant returns the index of the oldest event about devices, or else about problems, or else 0.
func leastImportant(events []records.Event) int {
	for _, subject := range []string{admin.SubjectDevice, admin.SubjectProblem} {
		if i := slices.IndexFunc(events, func(e records.Event) bool { return strings.HasPrefix(e.Type, subject) }); i >= 0 {
			return i
		}
	}
	return 0
}

func (b *book) size() int {
	text, _ := json.Marshal(b) // plain data
	return len(text)
}

// watcher finds events while this member leads.
type watcher struct {
	*Service
	downSince map[string]time.Time
	waitingAt time.Time // the last event about devices
	peopleAt  time.Time // the last look at refusals and ends

	expiringAt time.Time // the last event about certificates

	lookedAt time.Time
	seen     *survey // the problems at that time
	backups  backup.Health
	problems problemTracker
}

// look collects the problems of all members, and the state of the backups.
func (w *watcher) look(ctx context.Context) {
	w.lookedAt, w.seen, w.backups = time.Now(), w.survey(ctx), w.o.Backups(ctx)
	w.backups.Failures = w.seen.announcedBy(problem.EventBackupFailed) // also those that only another member knows
	w.backups.Working = w.backups.Working && len(w.backups.Failures) == 0
}

// watch queues the events that have not been told.
func (w *watcher) watch(ctx context.Context) error {
	if time.Since(w.lookedAt) >= lookEvery {
		w.look(ctx)
	}
	state := w.o.Cluster.View().State()
	told := records.WebhookQueue.Read(records.In(state)).Told
	next := told
	next.Down = slices.Clone(told.Down)
	waiting := w.waitingDevices(state, &next)
	events := slices.Concat(w.memberChanges(state, &next), backupChanges(state, w.now(), w.backups, &next), waiting)
	events = append(events, w.peopleChanges(state, &next)...)
	events = append(events, watchChanges(state, w.now(), &next)...)
	if w.o.Gateways != nil {
		events = append(events, gatewayChanges(state, w.now(), w.o.Gateways(), &next)...)
	}
	expiring := certificateChanges(state, w.now(), problem.Texts(w.seen.announcedBy(problem.EventCertificate)), w.expiringAt)
	events = append(events, expiring...)
	var changes []problemChange
	if state.Feature() >= problemsLevel {
		changes, next.Problems = w.problems.changes(w.lookedAt, w.seen, told.Problems)
	}
	if len(events)+len(changes) == 0 && len(next.GatewaysDown) == len(told.GatewaysDown) { // or one has left its routes
		return nil
	}
	err := w.update(ctx, "queue events for webhooks", func(_ *records.Tx, b *book) error {
		if reflect.DeepEqual(b.Told, told) { // or another leader has found them
			b.Told = next
			for _, e := range events {
				b.enqueue(e)
			}
			for _, c := range changes {
				b.enqueueUnless(c.event(state, w.now()), c.kind.Event)
			}
		}
		return nil
	})
	if err == nil && expiring != nil {
		w.expiringAt = w.now()
	}
	if err == nil && waiting != nil {
		w.waitingAt = time.Now()
	}
	return err
}

func (w *watcher) memberChanges(state *fsm.State, next *records.Told) (events []records.Event) {
	statuses := map[string]fsm.Status{}
	for i := range state.Members {
		m := &state.Members[i]
		statuses[m.Name] = m.Status
		data, told := map[string]string{"member": m.Name}, slices.Contains(next.Down, m.Name)
		switch {
		case m.Status == fsm.StatusUp && told:
			events = append(events, newEvent(state, w.now(), "member.up", "Server "+m.Name+" is up again.", data))
		case m.Status != fsm.StatusDown || told:
		case w.downSince[m.Name].IsZero():
			w.downSince[m.Name] = time.Now()
		case time.Since(w.downSince[m.Name]) >= downFor:
			text := "Server " + m.Name + " is down. Start it again, or replace it."
			events = append(events, newEvent(state, w.now(), problem.EventMemberDown, text, data))
			next.Down = append(next.Down, m.Name)
		}
	}
	maps.DeleteFunc(w.downSince, func(name string, _ time.Time) bool { return statuses[name] != fsm.StatusDown })
	next.Down = slices.DeleteFunc(next.Down, func(name string) bool { return statuses[name] != fsm.StatusDown })
	return events
}

func backupChanges(state *fsm.State, now time.Time, health backup.Health, next *records.Told) []records.Event {
	switch {
	case len(health.Failures) > 0 && !next.BackupsFailed:
		next.BackupsFailed = true
		// The evidence comes first, because a long text is cut.
		text := "Backups fail" + evidence(health) + ". " + admin.Sentence(strings.Join(problem.Texts(health.Failures), "; "))
		return []records.Event{newEvent(state, now, problem.EventBackupFailed, text, health.Best)}
	case health.Working && next.BackupsFailed:
		next.BackupsFailed = false
		return []records.Event{newEvent(state, now, "backup.recovered", "Backups work again"+evidence(health)+".", health.Best)}
	}
	return nil
}

func evidence(health backup.Health) string {
	if health.Best == nil {
		return ""
	}
	return ": " + health.Best.String()
}

// waitingDevices returns one event for all devices that have begun to wait since the last one.
func (w *watcher) waitingDevices(state *fsm.State, next *records.Told) []records.Event {
	if time.Since(w.waitingAt) < waitingEvery {
		return nil
	}
	type device struct {
		Network vl2.NetworkID `json:"network"`
		Address vl1.Address   `json:"address"`
	}
	var data struct {
		Count   int      `json:"count"`
		Devices []device `json:"devices"`
	}
	until, text := w.now().Add(-waitsFor).UnixMilli(), ""
	for n := range state.Networks.Networks() {
		if n.Pending == 0 {
			continue
		}
		for d := range state.Networks.Waiting(n.ID) {
			if d.Created <= next.WaitingSince || d.Created > until {
				continue
			}
			if data.Count++; data.Count == 1 {
				text = fmt.Sprintf("Device %v waits for network %s. To authorize it: rootctl network device authorize %v %[1]v",
					d.Address, strings.TrimSpace(n.ID.String()+" "+input.Clip(n.Name)), n.ID)
			}
			if data.Count <= maxListed {
				data.Devices = append(data.Devices, device{n.ID, d.Address})
			}
		}
	}
	if data.Count == 0 {
		return nil
	}
	if next.WaitingSince = until; data.Count > 1 {
		text = fmt.Sprintf("%d more devices wait for a network. rootctl network list shows where.", data.Count)
	}
	return []records.Event{newEvent(state, w.now(), "device.waiting", text, data)}
}
