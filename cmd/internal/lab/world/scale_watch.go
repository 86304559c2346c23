package world

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/cores"
	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/judge"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// This file watches a run at scale, and prints its rows.

const (
	// heardWithin is twice the time between two packets to an idle device from the member that gets its keepalives.
	heardWithin = 30 * time.Second
	// spareHeardWithin is for the root that a device does not relay through. Its member sends an ECHO after 25 s without a packet of the
	// device, and a subscription gets no answer. A client ranks a root lower only after 61 s of silence.
	spareHeardWithin = 60 * time.Second
	// turnsToDeadPath is the time in which a client takes a silent path for alive. So its outage may begin that long after a failure.
	turnsToDeadPath = 19 * time.Second
)

// workingMember is a member that can serve devices.
type workingMember struct {
	*host
	sinceMs int64 // its start, unless that was an upgrade
}

type workingMembers []workingMember

// memberOf returns the member to which the path of a device to a root leads. It returns nil unless that member works, and the device has
// heard it lately and since its start.
func (all workingMembers) memberOf(device *client.Client, root vl1.Address, now int64) *host {
	at, heard := device.Route(root, now)
	within := heardWithin
	if root != device.Upstream(now) {
		within = spareHeardWithin
	}
	for _, m := range all {
		if at != netip.AddrPortFrom(m.v4, clientPort) {
			continue
		}
		// A member keeps the path to one socket of a client open, and that need not be the one from which the client sends.
		if since := max(m.sinceMs, now-within.Milliseconds()); heard >= since || device.Heard(at) >= since {
			return m.host
		}
	}
	return nil
}

// scaleCensus is what the devices have at one moment. Their members are those of their own tables of paths.
type scaleCensus struct {
	members  [][2]*host // of each device at Alice and Bob; nil: none that works
	out      []int      // the numbers of the devices that are not served
	unplaced int        // devices that lack a member at a cluster that runs
	example  int        // a device that is out, or else one that lacks a member
}

func (r *scaleRun) census() scaleCensus {
	var working workingMembers
	var runs [2]bool
	for _, h := range r.allHosts() {
		if h.running() != nil {
			working, runs[h.w.number] = append(working, workingMember{h, r.started[h].UnixMilli()}), true
		}
	}
	c := scaleCensus{members: make([][2]*host, r.scenario.Crowd)}
	r.homes.InspectAll(func(number int, device *client.Client, now int64) {
		isPlaced := true
		for i, w := range r.clusters() {
			h := working.memberOf(device, w.identity.Address, now)
			if h == nil && r.last.members != nil && isBetweenMembers(device, r.last.members[number][i], now) {
				h = r.last.members[number][i]
			}
			c.members[number][i] = h
			isPlaced = isPlaced && (h != nil || !runs[i])
		}
		if !isPlaced {
			c.unplaced, c.example = c.unplaced+1, number
		}
	})
	c.out = r.service.out()
	if len(c.out) > 0 {
		c.example = c.out[0]
	}
	r.last = c
	return c
}

// isBetweenMembers reports whether a device has just followed a redirect from a member that works to another one. Steering moves some
// devices at any moment, and these still wait for their first answer.
func isBetweenMembers(device *client.Client, from *host, now int64) bool {
	const answerWithinMs = 1_000
	if from == nil || from.running() == nil {
		return false
	}
	return slices.ContainsFunc(device.Paths(from.w.identity.Address, now), func(p client.PathInfo) bool {
		isTarget := func(h *host) bool { return h.v4 == p.Endpoint.Addr() && h.running() != nil }
		return p.Chosen && now-p.Learned < answerWithinMs && slices.ContainsFunc(from.w.hosts, isTarget)
	})
}

func (c scaleCensus) devicesOf() map[*host]int {
	devices := map[*host]int{}
	for _, members := range c.members {
		devices[members[0]]++
		devices[members[1]]++
	}
	return devices
}

// movedSince returns how many devices have another member than before, and the most that one member has got.
func (c scaleCensus) movedSince(before scaleCensus, of func(*host) bool) (moved, most int) {
	got := map[*host]int{}
	for number, members := range c.members {
		for i, h := range members {
			if former := before.members[number][i]; h != nil && former != nil && h != former && of(former) {
				got[h]++
				moved, most = moved+1, max(most, got[h])
			}
		}
	}
	return moved, most
}

// shortfall follows a number of devices that lack something, from the beginning of an event.
type shortfall struct {
	most    int // at once
	history []shortfallPoint
}

type shortfallPoint struct {
	after   time.Duration
	devices int
}

func (s *shortfall) note(after time.Duration, devices int) {
	s.history, s.most = append(s.history, shortfallPoint{after, devices}), max(s.most, devices)
}

// until returns the time from which on at most some percent of the devices have lacked it.
func (s *shortfall) until(percent int) string {
	if s.most == 0 {
		return "-"
	}
	text := "never"
	for _, p := range slices.Backward(s.history) {
		if 100*p.devices > percent*s.most {
			break
		}
		text = fmt.Sprintf("%.0f s", p.after.Seconds())
	}
	return text
}

// longest returns the longest time in which one device or another has lacked it without a break.
func (s *shortfall) longest() (longest time.Duration) {
	var lasts time.Duration
	for _, p := range s.history {
		lasts += censusEvery
		if p.devices == 0 {
			lasts = 0
		}
		longest = max(longest, lasts)
	}
	return longest
}

func (s *shortfall) String() string {
	return fmt.Sprintf("%7d %6s %6s %6s", s.most, s.until(50), s.until(1), s.until(0))
}

// deviceOutages follows the outage of each device.
type deviceOutages struct {
	present map[int]time.Duration // by the number of the device
	longest time.Duration
	device  int // that had it
}

// note takes the devices that are out at a census.
func (o *deviceOutages) note(out []int) {
	present := make(map[int]time.Duration, len(out))
	for _, number := range out {
		present[number] = o.present[number] + censusEvery
		if present[number] > o.longest {
			o.longest, o.device = present[number], number
		}
	}
	o.present = present
}

const scaleRow = "%-24s | %28s | %28s | %6s | %7s %7s | %s"

var scaleHeading = fmt.Sprintf(scaleRow,
	"event", "out   50 %   99 %  100 %", "to move   50 %   99 %  100 %", "done", "moved", "largest", "wrongly down")

// observe runs an action, and prints its row when that is done and all devices have been served for some seconds. The devices of the
// members that leave are those to move. Without such members, all devices count that lack a member in a cluster.
func (r *scaleRun) observe(name string, action func(), leaving ...*host) {
	const calmFor = 5 * time.Second
	tellAfter := 10 * time.Second
	before, began := r.census(), time.Now()
	if r.mesh != nil && r.ramp == 0 {
		defer r.mesh.observe(name)()
	}
	done := make(chan time.Duration, 1)
	go func() {
		defer func() { done <- time.Since(began) }() // also after Fatal
		action()
	}()
	var out, toMove shortfall
	var outages deviceOutages
	var now scaleCensus
	time.Sleep(time.Millisecond) // a kill has happened then
	r.service.noteChange()
	for calmSince := began; time.Since(calmSince) < calmFor; time.Sleep(censusEvery) {
		now = r.census()
		after, staying := time.Since(began), now.unplaced
		if len(leaving) > 0 {
			devices := now.devicesOf()
			for _, h := range leaving {
				staying += devices[h]
			}
		}
		unserved := len(now.out)
		out.note(after, unserved)
		outages.note(now.out)
		toMove.note(after, staying)
		if unserved+staying > 0 || len(done) == 0 {
			calmSince = time.Now()
		}
		if after >= tellAfter && unserved+staying > 0 {
			tellAfter *= 2
			r.printf("  after %.0f s, %d are out and %d have to move;%s", after.Seconds(), unserved, staying, r.devicesOfMembers())
			if unserved+now.unplaced > 0 {
				r.describe(now.example)
			}
		}
		if after > r.scenario.Wait {
			r.Errorf("%s: after %v, %d devices are out, and %d have to move", name, r.scenario.Wait, unserved, staying)
			break
		}
	}
	took, largest := <-done, "-"
	moved, most := now.movedSince(before, func(h *host) bool { return len(leaving) == 0 || slices.Contains(leaving, h) })
	if moved > 0 {
		largest = fmt.Sprintf("%d %%", 100*most/moved)
	}
	wrong := strings.Join(r.verdicts.take(), ", ")
	r.printf(scaleRow, name, &out, &toMove, fmt.Sprintf("%.0f s", took.Seconds()), fmt.Sprint(moved), largest, cmp.Or(wrong, "none"))
	if wrong != "" {
		r.Errorf("%s: %s", name, wrong)
	}
	limit := r.outageLimit(out.most).Truncate(time.Second)
	if outages.longest > limit {
		r.Errorf("%s: device %d was out for %v, and may be for %v", name, outages.device, outages.longest, limit)
	}
	if out.longest() > limit+turnsToDeadPath {
		r.Errorf("%s: one device or another was out for %v, and may be for %v", name, out.longest(), limit+turnsToDeadPath)
	}
}

// outageLimit is the rule on outages, plus the time in which the cores of one member take so many devices. Devices that are still
// starting have more time.
func (r *scaleRun) outageLimit(devices int) time.Duration {
	work := time.Duration(float64(time.Duration(devices)*(cores.Session+cores.Configuration)) / r.cores)
	return judge.OutageLimit*time.Second + work + r.ramp
}

// describe prints the paths of a device, and what the members have of it.
func (r *scaleRun) describe(number int) {
	home := r.crowd[number]
	home.Inspect(func(device *client.Client, now int64) {
		for _, w := range r.clusters() {
			for _, p := range device.Paths(w.identity.Address, now) {
				r.printf("    device %d to %s: %v from socket %d, priority %d, learned %d ms ago, latency %d ms, alive %t, chosen %t",
					number, w.name, p.Endpoint, p.Socket, p.Priority, now-p.Learned, p.Latency, p.Alive, p.Chosen)
			}
		}
	})
	for _, h := range r.allHosts() {
		l := h.running()
		if l == nil {
			continue
		}
		var record table.Record
		state := l.Cluster.View().State()
		state.PeerKeyless(home.Address(), &record)
		id, isAttached := state.Attached(&record, false)
		s, _ := l.Root.Peer(home.Address())
		if isAttached = isAttached && id == l.Cluster.ID(); isAttached || len(s.Paths) > 0 {
			r.printf("    at %s, attached: %t", h.name, isAttached)
		}
		for _, p := range s.Paths {
			r.printf("      path from %v, heard %d ms ago, confirmed %t", p.Endpoint, time.Since(p.LastHeard).Milliseconds(), p.Confirmed)
		}
		for _, reset := range l.Root.Resets(home.Address()) {
			r.printf("      %s: reset for %s at %s, sent %t", h.name, reset.Reason, reset.At.Format(faults.ClockFormat), reset.Sent)
		}
	}
}

// verdictWatch finds members that run, but are declared down or end their epochs.
type verdictWatch struct {
	printf func(format string, args ...any)

	mu     sync.Mutex // guards the rest
	hosts  []*host
	epochs map[*host]watchedEpoch
	wrong  map[string]int // how often each has happened
}

// watchedEpoch is the epoch in which a process has been up.
type watchedEpoch struct {
	process *incarnation
	epoch   uint16
	isDown  bool
}

// watchVerdicts watches until the world ends.
func watchVerdicts(w *world, printf func(string, ...any)) *verdictWatch {
	v := &verdictWatch{printf: printf, epochs: map[*host]watchedEpoch{}, wrong: map[string]int{}}
	ctx, cancel := context.WithCancel(w.Context())
	w.closers = append(w.closers, cancel)
	w.ending.Go(func() {
		for wait.For(ctx, 100*time.Millisecond) {
			v.look()
		}
	})
	return v
}

func (v *verdictWatch) add(h *host) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.hosts = append(v.hosts, h)
}

func (v *verdictWatch) look() {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, h := range v.hosts {
		l := h.running()
		if l == nil || l.Cluster.Epoch() == 0 {
			delete(v.epochs, h)
			continue
		}
		was, now := v.epochs[h], watchedEpoch{process: l, epoch: l.Cluster.Epoch()}
		if leader := h.w.leads(); leader != nil {
			m, ok := leader.Cluster.View().State().Member(l.Cluster.ID())
			now.isDown = ok && m.Epoch == now.epoch && m.Status == fsm.StatusDown
		}
		switch {
		case now.isDown && !was.isDown:
			v.note(h, "was declared down")
		case was.process == l && was.epoch != now.epoch:
			v.note(h, "ended its epoch")
		}
		v.epochs[h] = now
	}
}

// note counts a wrong verdict, and prints the last lines of the member's log. The caller holds the lock.
func (v *verdictWatch) note(h *host, what string) {
	const shown = 4
	v.wrong[h.name+" "+what]++
	v.printf("  %s %s", h.name, what)
	lines := strings.Split(strings.TrimSpace(h.logs.String()), "\n")
	for _, line := range lines[max(0, len(lines)-shown):] {
		v.printf("    %s", line)
	}
}

// take returns what has happened since the last call.
func (v *verdictWatch) take() (all []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, what := range slices.Sorted(maps.Keys(v.wrong)) {
		all = append(all, fmt.Sprintf("%s (%d)", what, v.wrong[what]))
	}
	clear(v.wrong)
	return all
}
