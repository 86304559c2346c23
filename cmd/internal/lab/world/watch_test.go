package world

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
)

// joinWatched adds a device that is reported when it has been offline for a time.
func (l *lan) joinWatched(h *host, after time.Duration) *laptop {
	l.Helper()
	d, _ := l.joinWithOS(l.device(h, false), "linux/x86_64")
	to := network.Device{Network: l.id, Address: d.id.Address, WatchSeconds: uint32(after.Seconds())}
	l.change(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceWatch, To: to}}})
	return d
}

// listedAt returns a device as a member lists it.
func (l *lan) listedAt(h *host, d *laptop) (listed admin.Device) {
	l.Helper()
	l.must(h.running().Networks.Admin().Devices(l.ctx, l.id, d.id.Address.String(), func(found *admin.Device) error {
		listed = *found
		return nil
	}))
	return listed
}

func TestLastSeenOutlastsRestarts(t *testing.T) {
	inWorld(t, 1, 1, nil, func(w *world) {
		ctx, cancel := context.WithCancel(w.Context())
		w.closers = append(w.closers, cancel)
		l, h := w.lan(ctx), w.hosts[0]
		d, _ := l.joinWithOS(l.device(h, false), "linux/x86_64")
		time.Sleep(2 * time.Minute)
		d.unplugged.Store(true)
		before := l.listedAt(h, d)
		time.Sleep(9 * time.Minute)
		h.kill()
		h.start()
		w.settle()
		got := l.listedAt(h, d)
		if got.Online || !got.Seen.Equal(before.Seen) || got.PublicIP != d.addr.Addr() || got.System != "linux/x86_64" {
			t.Errorf("after a restart: %+v\nbefore it: %+v", got, before)
		}
		if offline := time.Duration(got.OfflineSeconds) * time.Second; (time.Since(before.Seen) - offline).Abs() > 2*time.Second {
			t.Errorf("it counts as offline for %v, and was seen %v ago", offline, time.Since(before.Seen))
		}
	})
}

// alertReceiver is a webhook that keeps the events about watched devices.
type alertReceiver struct {
	mu     sync.Mutex // guards the following fields
	ids    []string
	events []string
}

func alertText(eventType string, devices []vl1.Address) string {
	return fmt.Sprint(eventType, slices.Sorted(slices.Values(devices)))
}

func (r *alertReceiver) RoundTrip(q *http.Request) (*http.Response, error) {
	var event struct {
		Type string
		Data struct {
			Devices []struct{ Address vl1.Address }
		}
	}
	if err := json.NewDecoder(q.Body).Decode(&event); err != nil {
		return nil, err
	}
	var devices []vl1.Address
	for _, d := range event.Data.Devices {
		devices = append(devices, d.Address)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if id := q.Header.Get("webhook-id"); !slices.Contains(r.ids, id) {
		r.ids, r.events = append(r.ids, id), append(r.events, alertText(event.Type, devices))
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func (r *alertReceiver) take() (events []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	events, r.events = r.events, nil
	return events
}

// TestAlertEndsWhileTheAllClearWaits brings back one of two devices. The event about its return waits for the other device.
func TestAlertEndsWhileTheAllClearWaits(t *testing.T) {
	inWorld(t, 1, 1, nil, func(w *world) {
		ctx, cancel := context.WithCancel(w.Context())
		w.closers = append(w.closers, cancel)
		l, h, alerts := w.lan(ctx), w.hosts[0], new(alertReceiver)
		returns, staysAway := l.joinWatched(h, network.MinWatch), l.joinWatched(h, network.MinWatch)
		w.addWebhook("hooks.example", admin.SubjectDevice)
		w.web.server.Store(new(http.RoundTripper(alerts)))
		awaitEvent := func(want string) {
			var got []string
			w.until("the event "+want, 10*time.Minute, func() bool {
				got = alerts.take()
				return len(got) > 0
			})
			if !slices.Equal(got, []string{want}) {
				w.Fatalf("events %q, want %q", got, want)
			}
		}
		awaitEvent(switchSite([]*laptop{returns, staysAway}))

		allClear := switchSite([]*laptop{returns})
		w.until("the device is online", 2*time.Minute, func() bool { return l.listedAt(h, returns).Online })
		time.Sleep(30 * time.Second) // the leader polls every 15 s, and the event waits for 90 s
		if early := alerts.take(); len(early) > 0 {
			w.Fatalf("the events %q have not waited for the other device", early)
		}
		scrape := w.serveMetrics(h)
		for d, wantOffline := range map[*laptop]bool{returns: false, staysAway: true} {
			address := d.id.Address.String()
			series := regexp.MustCompile(`(?m)^rootd_network_device_offline\{address="` + address + `".* 1$`)
			inMetrics := series.Match(scrape())
			inStatus := strings.Contains(h.awaitProblem(problem.DeviceOffline).Text, address)
			inList := l.listedAt(h, d).Alert
			if inMetrics != wantOffline || inStatus != wantOffline || inList != wantOffline {
				t.Errorf("alert for %s: metrics %t, status %t, list %t, want %t", address, inMetrics, inStatus, inList, wantOffline)
			}
		}
		awaitEvent(allClear)
	})
}

var watchSeeds = flag.Uint64("watch.seeds", 2, "number of seeds of TestWatchesAgainstModel")

// TestWatchesAgainstModel switches sites of watched devices off and on, while members fail. The model is that each switch causes one event
// with the devices of that site, and that nothing else causes any.
func TestWatchesAgainstModel(t *testing.T) {
	long(t)
	for seed := range *watchSeeds {
		t.Run(strconv.FormatUint(seed+1, 10), func(t *testing.T) {
			inWorld(t, seed+1, 3, []int{amsterdam, frankfurt, paris}, func(w *world) { w.switchSitesDuringFaults(seed) })
		})
	}
}

func (w *world) switchSitesDuringFaults(seed uint64) {
	ctx, cancel := context.WithCancel(w.Context())
	w.closers = append(w.closers, cancel)
	l, random, alerts := w.lan(ctx), rand.New(rand.NewPCG(seed, 73)), new(alertReceiver)
	sites := make([][]*laptop, 3)
	for i := range 6 {
		site := []int{0, 0, 0, 1, 1, 2}[i]
		sites[site] = append(sites[site], l.joinWatched(w.hosts[i%3], network.MinWatch))
	}
	w.addWebhook("hooks.example", admin.SubjectDevice)
	w.web.server.Store(new(http.RoundTripper(alerts)))
	time.Sleep(time.Minute)
	faults := l.memberFaults(random)
	for step, index := range random.Perm(len(faults)) {
		var want []string
		if site := random.IntN(len(sites) + 1); site < len(sites) {
			want = append(want, switchSite(sites[site]))
		}
		time.Sleep(time.Duration(random.IntN(200)) * time.Second)
		faults[index].run()
		w.settle()
		time.Sleep(6 * time.Minute)
		if got := alerts.take(); !slices.Equal(got, want) {
			w.Fatalf("step %d, %s: events %q, want %q", step, faults[index].name, got, want)
		}
	}
}

// switchSite unplugs the devices of a site, or plugs them in. It returns the event that must follow.
func switchSite(site []*laptop) string {
	wasOff := site[0].unplugged.Load()
	var addresses []vl1.Address
	for _, d := range site {
		d.unplugged.Store(!wasOff)
		addresses = append(addresses, d.id.Address)
	}
	if wasOff {
		return alertText("device.online", addresses)
	}
	return alertText("device.offline", addresses)
}

type memberFault struct {
	name string
	run  func()
}

// memberFaults returns faults that outlast the shortest watch. Devices stay with their members, so they are silent meanwhile. The restore
// goes back to the present state.
func (l *lan) memberFaults(random *rand.Rand) []memberFault {
	outage := func() { time.Sleep(network.MinWatch + time.Duration(random.IntN(60))*time.Second) }
	kill := func(hosts ...*host) {
		for _, h := range hosts {
			h.kill()
		}
		outage()
		if len(hosts) == 1 {
			hosts[0].start()
		} else {
			l.startAll()
		}
	}
	isolate := func(h *host) {
		l.isolate(h, true)
		outage()
		l.isolate(h, false)
	}
	frozen, err := l.leader().Cluster.FSM.Freeze()
	l.must(err)
	defer frozen.Release()
	var archive bytes.Buffer
	_, err = snapshot.Write(&archive, snapshot.Describe(frozen), frozen.Write, snapshot.Secrets{}, snapshot.Seal{})
	l.must(err)
	return []memberFault{
		{"the leader is killed", func() { kill(l.leader().host) }},
		{"a follower is killed", func() { kill(l.follower()) }},
		{"all members are killed", func() { kill(l.hosts...) }},
		{"the leader is cut off", func() { isolate(l.leader().host) }},
		{"a follower is cut off", func() { isolate(l.follower()) }},
		{"the leader restarts", func() { l.leader().host.restartWith(nil) }},
		{"a backup is restored", func() {
			c := l.leader().host.adminClient()
			defer c.Close()
			_, err := c.RestoreNetworks(l.ctx, &archive, admin.NetworksRestoreOptions{Networks: l.id.String()})
			l.must(err)
		}},
	}
}
