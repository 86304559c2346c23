//go:build !quick

package e2e_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
)

// alertLog is a webhook that counts the events about each watched device.
type alertLog struct {
	mu     sync.Mutex // guards the following fields
	ids    map[string]bool
	events map[string][]string // the types, by the address of the device
}

func (a *alertLog) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var event struct {
		Type string
		Data struct{ Devices []struct{ Address string } }
	}
	err := json.NewDecoder(r.Body).Decode(&event)
	a.mu.Lock()
	defer a.mu.Unlock()
	id := r.Header.Get("webhook-id") // an event is repeated with its ID if the leader dies while it is delivered
	if err != nil || a.ids[id] || event.Type != "device.offline" && event.Type != "device.online" {
		return
	}
	a.ids[id] = true
	for _, d := range event.Data.Devices {
		a.events[d.Address] = append(a.events[d.Address], event.Type)
	}
}

func (a *alertLog) about(address string) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.events[address])
}

// pluggedClient is a watched client whose cable the test pulls.
type pluggedClient struct {
	*whyClient
	plugIn  func()   // nil: it is plugged in
	want    []string // its events so far, and the one that is awaited
	since   time.Time
	pending bool // the last event of want has not arrived
}

// TestWatchedClients unplugs real clients and plugs them in again, while members are killed and take the turns of an upgrade. Each time
// there must be one alert and one all-clear. One client stays plugged in, and must cause no event. A round takes about six minutes;
// WATCH_ROUNDS sets their number.
func TestWatchedClients(t *testing.T) {
	t.Parallel()
	bin, inside := buildForWhy(t)
	if !inside {
		return
	}
	const (
		troubleEvery = 4 * time.Minute
		earliest     = 3*time.Minute - 80*time.Second // the watch counts from the last request before the cable is pulled
		latest       = 12 * time.Minute
	)
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("WATCH_ROUNDS"), "1"))
	if err != nil {
		t.Fatal(err)
	}
	zerotier := testenv.ZeroTier(t)
	one, other := zerotier.One, zerotier.Other
	l := newWhyLab(t, bin, bin, one, other, one, other, one, other)
	l.createNetwork()
	alerts := l.serveAlerts()
	var clients []*pluggedClient
	for i, c := range l.clients {
		l.admit(i)
		l.setDevice(c, "--watch", "3m")
		clients = append(clients, &pluggedClient{whyClient: c, since: time.Now().Add(time.Duration(i) * 20 * time.Second)})
	}
	l.await("all are online", func() bool {
		return len(regexp.MustCompile(` online `).FindAllString(l.ctl("network", "device", "list", "home"), -1)) == len(clients)
	})
	t.Log(l.ctl("network", "device", "list", "home"))

	took := map[string][]time.Duration{}
	troubles, nextTrouble := 0, time.Now().Add(time.Minute)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for len(took["device.online"]) < rounds*(len(clients)-1) {
		<-tick.C
		if time.Now().After(nextTrouble) {
			l.troubleMembers(troubles)
			troubles, nextTrouble = troubles+1, time.Now().Add(troubleEvery)
		}
		for i, c := range clients {
			got, waited := alerts.about(c.address), time.Since(c.since)
			switch {
			case len(got) > len(c.want) || !slices.Equal(got, c.want[:len(got)]) || c.pending && waited > latest:
				t.Fatalf("%s after %v: events %q, want %q", c.name, waited, got, c.want)
			case c.pending && len(got) == len(c.want):
				event := got[len(got)-1]
				if event == "device.offline" && waited < earliest {
					t.Errorf("%s is reported after %v", c.name, waited)
				}
				t.Logf("%s: %s after %v", c.name, event, waited.Round(time.Second))
				took[event], c.pending, c.since = append(took[event], waited.Round(time.Second)), false, time.Now()
			case c.pending || waited < 5*time.Second || i == 0 || len(c.want) == 2*rounds:
			case c.plugIn == nil:
				c.plugIn = l.filter(c.Machine, "output", `oifname != "lo" drop`)
				c.want, c.pending, c.since = append(c.want, "device.offline"), true, time.Now()
			default:
				c.plugIn()
				c.plugIn, c.want, c.pending, c.since = nil, append(c.want, "device.online"), true, time.Now()
			}
		}
	}
	for event, all := range took {
		slices.Sort(all)
		t.Logf("figure: %d times %s, after %v to %v, median %v", len(all), event, all[0], all[len(all)-1], all[len(all)/2])
	}
	t.Logf("figure: %d kills and rolling restarts", troubles)
}

// serveAlerts adds a webhook at the server that is in no network.
func (l *whyLab) serveAlerts() *alertLog {
	l.Helper()
	alerts := &alertLog{ids: map[string]bool{}, events: map[string][]string{}}
	var listener net.Listener
	l.must(l.outside.Do(func() (err error) {
		listener, err = new(net.ListenConfig).Listen(l.Context(), "tcp4", ":8080")
		return err
	}))
	server := &http.Server{Handler: alerts, ReadHeaderTimeout: time.Minute}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) })
	l.Cleanup(func() {
		_ = server.Close()
		serving.Wait()
	})
	l.ctl("webhook", "add", "alerts", fmt.Sprintf("http://%v:8080/", l.outside.IPv4()), "--subject", "device")
	l.ctl("webhook", "test", "alerts")
	return alerts
}

// troubleMembers kills the leader, lets all members take the turns of an upgrade, or kills a follower, in turn. A killed member starts
// again when the others have declared it down.
func (l *whyLab) troubleMembers(turn int) {
	l.Helper()
	if turn%3 == 1 {
		l.Log("all members hand over to new processes")
		l.ctl("restart", "--settle", "2s", "--force", "--yes")
		return
	}
	victim := 0
	l.await("there is a leader", func() bool {
		match := regexp.MustCompile(`\bm(\d)\b.* leader`).FindStringSubmatch(l.ctl("member", "list"))
		if match != nil {
			victim = (int(match[1][0]-'1') + turn%3) % len(l.members)
		}
		return match != nil
	})
	name := l.members[victim].Name
	l.Logf("%s is killed; it was the leader: %v", name, turn%3 == 0)
	l.processes[victim].Kill()
	l.await(name+" is down", func() bool {
		list, _ := l.ctlAt((victim+1)%len(l.members), "member", "list") // it fails during the election
		return regexp.MustCompile(`\b` + name + `\b.* down`).MatchString(list)
	})
	l.runMember(victim)
}
