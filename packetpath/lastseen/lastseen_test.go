package lastseen

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	day = 24 * hour
	now = 1000 * day
)

var (
	home   = Details{From: netip.MustParseAddr("81.2.69.7"), Version: 1<<32 | 14<<16, System: "linux/x86_64"}
	away   = Details{From: netip.MustParseAddr("89.160.20.7")}
	overV6 = Details{From: netip.MustParseAddr("2001:db8::7")}
)

func TestNextRecord(t *testing.T) {
	calm := horizon{now: now, disturbed: now - day, blindUntil: now - day}
	restarted := func(ago int64) horizon { return horizon{now: now, disturbed: now - ago, blindUntil: now - ago} }
	memberSilent := horizon{now: now, disturbed: now - 10*minute, blindUntil: now}
	online := Record{At: now - 9*day, Online: true, Details: home}
	offline := Record{At: now - day, SilentSince: now - day, Details: home}
	ledger := &Ledger{Confirmed: now - 30*minute}
	for name, c := range map[string]struct {
		logged Record
		last   Sighting
		h      horizon
		want   Record
	}{
		"never seen":            {Record{}, Sighting{}, calm, Record{}},
		"first request":         {Record{}, Sighting{now, home}, calm, Record{At: now, Online: true, Details: home}},
		"stays online":          {online, Sighting{now, home}, calm, online},
		"uses the other family": {online, Sighting{now, overV6}, calm, online},
		"answers a roll call":   {online, Sighting{At: now}, calm, online},
		"has moved":             {online, Sighting{now, away}, calm, Record{At: now, Online: true, Details: away.Or(home)}},
		"stays offline":         {offline, Sighting{offline.At, home}, restarted(0), offline},
		"has gone": {
			online, Sighting{now - 3*minute, home}, calm, Record{At: now - 3*minute, SilentSince: now - 3*minute, Details: home},
		},
		"came and went between two polls": {
			offline, Sighting{now - 4*minute, away}, calm, Record{At: now - 4*minute, SilentSince: now - 4*minute, Details: away.Or(home)},
		},
		"has not asked since a restart": {online, Sighting{}, restarted(minute), online},
		"did not return after a restart": {
			online, Sighting{}, restarted(3 * minute), Record{At: ledger.Confirmed - OnlineFor, SilentSince: now - 3*minute, Details: home},
		},
		"may be at a member that is cut off": {online, Sighting{now - 11*minute, home}, memberSilent, online},
		"has gone after it had left that member": {
			online, Sighting{now - 5*minute, home}, memberSilent, Record{At: now - 5*minute, SilentSince: now - 5*minute, Details: home},
		},
		"the date was set back": {Record{At: now + day, SilentSince: now + day}, Sighting{}, calm, Record{At: now, SilentSince: now}},
	} {
		if got := nextRecord(&Device{Logged: c.logged, Last: c.last}, ledger, c.h); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestSilence(t *testing.T) {
	running := Ledger{Began: now - 200*day, Until: now - hour}
	gone := Record{At: now - 100*day, SilentSince: now - 100*day}
	for name, c := range map[string]struct {
		ledger Ledger
		device Device
		days   int64
	}{
		"gone":                          {running, Device{Logged: gone}, 100},
		"online in the log":             {running, Device{Logged: Record{At: now - 100*day, Online: true}}, 0},
		"back, and not yet in the log":  {running, Device{Logged: gone, Last: Sighting{At: now - 4*minute}}, 0},
		"authorized again":              {running, Device{Logged: gone, Admitted: now - 2*day}, 2},
		"blocked since":                 {running, Device{Logged: gone, Blocked: now - 2*day}, 100},
		"nothing was ever recorded":     {Ledger{}, Device{Admitted: now - 300*day}, 0},
		"not seen since the upgrade":    {Ledger{Began: now - 5*day, Until: now}, Device{Admitted: now - 300*day}, 5},
		"brought back by a restore":     {running, Device{Logged: Record{At: gone.At}, Blocked: now - day}, 1},
		"just restored from old backup": {Ledger{Began: running.Began, Until: now - 95*day}, Device{Logged: gone}, 5},
		"the cluster was off for long": {
			Ledger{Began: running.Began, Until: now, Gaps: []Gap{{now - 150*day, now - 90*day}, {now - 30*day, now - 10*day}}},
			Device{Logged: gone},
			70,
		},
	} {
		if got := c.ledger.Silence(&c.device, now) / day; got != c.days {
			t.Errorf("%s: %d days, want %d", name, got, c.days)
		}
	}
}

// cluster is a leader with its log, and devices that ask once a minute while they are on.
type cluster struct {
	now      int64
	tracker  *Tracker
	records  *record.Set
	members  uint64
	missing  bool // a member does not answer
	watches  []int64
	isOn     func(device int, at int64) bool
	memory   map[int]int64 // of the members
	from     []string      // the address of each device; nil: all are at home
	told     []string
	toldUpTo int64

	keepsAll bool // polls leave out no device
	kept     int  // by the last poll

	entries, bytes int
}

func newCluster(watches []int64, isOn func(int, int64) bool) *cluster {
	return &cluster{now: now, tracker: NewTracker(now), watches: watches, isOn: isOn, memory: map[int]int64{}}
}

func (c *cluster) restart() { c.tracker, c.memory = NewTracker(c.now), map[int]int64{} }

// run polls as the leader does: all devices every five minutes, and watched ones every 15 seconds.
func (c *cluster) run(duration int64) {
	const step = 15 * second
	for end := c.now + duration; c.now < end; {
		c.now += step
		c.tracker.Tick(c.now, c.members)
		for i := range c.watches {
			if (c.now/step+int64(i))%4 == 0 && c.isOn(i, c.now-now) {
				c.memory[i] = c.now
			}
		}
		poll, ledger := c.poll(c.now%(5*minute) == 0), ReadLedger(c.records)
		if !poll.IsFull && c.tracker.NeedsAllDevices(poll, &ledger) {
			poll = c.poll(true)
		}
		c.write(slices.Concat(c.decide(poll, ledger)))
	}
}

func (c *cluster) poll(isFull bool) *Poll {
	poll := &Poll{Now: c.now, IsFull: isFull, Complete: !c.missing}
	for i, watch := range c.watches {
		if !isFull && watch == 0 {
			continue
		}
		k := Key{1, vl1.Address(i + 1)}
		d := Device{Key: k, Name: fmt.Sprint(i), Logged: Read(c.records, k), Watch: watch}
		if at := c.memory[i]; at > c.now-10*minute {
			d.Last = Sighting{at, home}
			if c.from != nil {
				d.Last.From = netip.MustParseAddr(c.from[i])
			}
		}
		poll.Devices = append(poll.Devices, d)
	}
	return poll
}

// decide passes the devices of a poll through [Tracker.Add], as the leader does.
func (c *cluster) decide(all *Poll, ledger Ledger) (routine, urgent []record.Record) {
	if c.keepsAll {
		return c.tracker.Decide(all, ledger)
	}
	poll := &Poll{Now: all.Now, IsFull: all.IsFull, Complete: all.Complete}
	for _, d := range all.Devices {
		c.tracker.Add(poll, &d, &ledger)
	}
	c.kept = len(poll.Devices)
	return c.tracker.Decide(poll, ledger)
}

func (c *cluster) write(changes []record.Record) {
	if len(changes) == 0 {
		return
	}
	c.records, c.entries = c.records.With(changes...), c.entries+1
	for _, r := range changes {
		c.bytes += len(r.Collection) + len(r.Key) + len(r.Value) + 15 // lengths and the network
	}
	for _, n := range ReadLedger(c.records).Notices {
		if n.At > c.toldUpTo {
			kind := map[bool]string{false: "offline", true: "back"}[n.IsBack]
			c.told, c.toldUpTo = append(c.told, fmt.Sprintf("%d %s at %d", n.Count, kind, (c.now-now)/minute)), n.At
		}
	}
}

func TestAlerts(t *testing.T) {
	offBetween := func(from, to int64) func(int, int64) bool {
		return func(_ int, at int64) bool { return at < from*minute || at >= to*minute }
	}
	always := offBetween(0, 0)
	// Device 0 stays away, so the all-clear of the others waits.
	othersReturn := func(device int, at int64) bool { return at < 10*minute || device > 0 && at >= 30*minute }
	offDuringThatWait := func(c *cluster, minutes int) {
		if minutes == 31 {
			c.now += 4 * minute
			c.restart()
		}
	}
	for name, c := range map[string]struct {
		devices int
		isOn    func(int, int64) bool
		each    func(c *cluster, minutes int)
		want    string // with the minute
	}{
		"a short pause":    {1, offBetween(10, 13), nil, ""},
		"gone and back":    {1, offBetween(10, 30), nil, "1 offline at 14, 1 back at 30"},
		"a site goes dark": {40, offBetween(10, 30), nil, "40 offline at 14, 40 back at 30"},
		"one stays away": {
			2, func(device int, at int64) bool { return at < 10*minute || device == 0 && at >= 30*minute }, nil, "2 offline at 14, 1 back at 31",
		},
		"the cluster is off while an all-clear waits": {4, othersReturn, offDuringThatWait, "4 offline at 14, 3 back at 35"},
		"one goes again while the cluster is off": {4, func(device int, at int64) bool {
			return othersReturn(device, at) && (device != 1 || at < 32*minute)
		}, offDuringThatWait, "4 offline at 14, 2 back at 37"},
		"one goes again with its member, and another returns later": {2, func(device int, at int64) bool {
			if device == 0 {
				return offBetween(10, 40)(device, at)
			}
			return othersReturn(device, at) && at < 31*minute
		}, func(c *cluster, minutes int) {
			c.missing = minutes >= 31
			if minutes == 31 {
				c.restart()
			}
		}, "2 offline at 14, 1 back at 41"},
		"restarts while it is online": {3, always, func(c *cluster, minutes int) {
			if minutes%7 == 0 {
				c.restart()
			}
		}, ""},
		"restarts while it is reported": {1, offBetween(10, 60), func(c *cluster, minutes int) {
			if minutes == 20 || minutes == 40 {
				c.restart()
			}
		}, "1 offline at 14, 1 back at 60"},
		"the cluster is off for an hour": {3, always, func(c *cluster, minutes int) {
			if minutes == 10 {
				c.now += hour
				c.restart()
			}
		}, ""},
		"the leader is frozen for an hour": {3, always, func(c *cluster, minutes int) {
			if minutes == 10 {
				c.now += hour
			}
		}, ""},
		"its member is cut off for half an hour": {1, offBetween(10, 40), func(c *cluster, minutes int) {
			c.missing = minutes >= 10 && minutes < 40
		}, ""},
		"it dies with its member": {1, offBetween(10, 999), func(c *cluster, minutes int) { c.missing = minutes >= 10 }, "1 offline at 75"},
		"it goes while a member is dead": {
			1, offBetween(20, 999), func(c *cluster, minutes int) { c.missing = minutes >= 10 }, "1 offline at 24",
		},
		"a member keeps crashing": {1, offBetween(20, 999), func(c *cluster, _ int) { c.members++ }, "1 offline at 64"},
	} {
		cl := newCluster(slices.Repeat([]int64{5 * minute}, c.devices), c.isOn)
		for minutes := range 90 {
			if c.each != nil {
				c.each(cl, minutes)
			}
			cl.run(minute)
		}
		if got := strings.Join(cl.told, ", "); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestIdleDevicesCostOneEntryAnHour(t *testing.T) {
	c := newCluster(append(make([]int64, 20), 5*minute), func(int, int64) bool { return true })
	c.run(hour)
	c.entries, c.bytes = 0, 0
	c.run(day)
	if c.entries != 24 || c.bytes > 24*150 {
		t.Errorf("%d entries with %d bytes in a day", c.entries, c.bytes)
	}
}

// TestCostOfADay measures 10,000 devices that each come and go twice a day.
func TestCostOfADay(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates 10,000 devices for a day")
	}
	random, begins := rand.New(rand.NewPCG(1, 1)), make([]int64, 10_000)
	for i := range begins {
		begins[i] = random.Int64N(12 * hour)
	}
	c := newCluster(make([]int64, len(begins)), func(i int, at int64) bool { return (at+begins[i])%(12*hour) < 4*hour })
	c.run(10 * minute)
	c.entries, c.bytes = 0, 0
	c.run(day)
	t.Logf("figure: %d entries with %.1f MB in a day", c.entries, float64(c.bytes)/1e6)
	if c.entries > 288 {
		t.Errorf("%d entries, want at most one in five minutes", c.entries)
	}
}

// Devices come and go at several sites, the uplink fails, and members restart.
func TestDevicesThatAPollLeavesOutChangeNothing(t *testing.T) {
	sites := []string{"81.2.69.7", "89.160.20.7", "192.168.1.9", "100.64.0.9"}
	for seed := range uint64(4) {
		isOn := func(device int, at int64) bool {
			isUplinkDown := at/hour%3 == 1 && device%len(sites) < 2
			return !isUplinkDown && rand.New(rand.NewPCG(seed, uint64(device)<<32|uint64(at/(17*minute)))).IntN(3) > 0
		}
		watches := append(make([]int64, 11), 5*minute)
		lean, whole := newCluster(watches, isOn), newCluster(watches, isOn)
		whole.keepsAll = true
		for _, c := range []*cluster{lean, whole} {
			c.from = slices.Repeat(sites, 3)
		}
		for step := range uint64(40) {
			for _, c := range []*cluster{lean, whole} {
				c.missing = (step+seed)%11 == 0
				if (step+seed)%13 == 0 {
					c.restart()
				}
				c.run(7 * minute)
			}
			if lean.records.Version() != whole.records.Version() {
				t.Fatalf("seed %d, step %d: %v differ", seed, step, whole.records.ChangesTo(lean.records))
			}
		}
	}
}

func TestPollKeepsFewOfTheDevicesThatStayAsTheyAre(t *testing.T) {
	c := newCluster(make([]int64, 1000), func(device int, _ int64) bool { return device%2 == 0 })
	c.run(15 * minute)
	if c.kept == 0 || c.kept > 4 {
		t.Errorf("the poll keeps %d devices", c.kept)
	}
}
