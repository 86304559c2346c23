//go:build !quick

package e2e_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

// moonLab is a cluster, and real clients near it whose planet has two far roots. These are real clients, too.
type moonLab struct {
	*whyLab
	planet string // the directory with the foreign planet
}

// nearBelow separates the round trips through the cluster, 25 to 95 ms, from those that pass a foreign root in one direction, 165 ms
// or more. A busy machine only adds to a round trip, so the limit is nearer to the long ones.
const nearBelow = 150 * time.Millisecond

// moonHome is the place and the router of a client.
type moonHome struct {
	x   float64
	nat internet.NAT
}

// newMoonLab has members at some places. The clients take the two versions in turn.
func newMoonLab(t *testing.T, bin binaries, members []float64, homes []moonHome) *moonLab {
	t.Helper()
	l := newMoonLabWithoutDevices(t, bin, members, homes)
	for _, c := range l.clients {
		l.startClient(c, l.planet)
		l.ctl("network", "device", "authorize", "home", c.address)
		l.setDevice(c, "--address", c.ip)
	}
	return l
}

// newMoonLabWithoutDevices has an empty network. The clients have not started.
func newMoonLabWithoutDevices(t *testing.T, bin binaries, members []float64, homes []moonHome) *moonLab {
	t.Helper()
	versions := testenv.ZeroTier(t)
	programs := []string{versions.One, versions.Other}
	l := &moonLab{whyLab: &whyLab{T: t, bin: bin, first: bin, dir: t.TempDir()}}
	l.internet = &internet.Internet{Pass: func(*internet.Packet) bool { return true }}
	site := func(name string, x float64) *internet.Site {
		place := internet.Place{X: x, Line: 1}
		s, err := l.internet.AddSite(t.Context(), name, place, place)
		l.must(err)
		return s
	}
	for i, x := range members {
		l.members = append(l.members, site(fmt.Sprint("m", i+1), x))
	}
	roots := []*internet.Site{site("east", 75), site("west", -90)}
	for i, h := range homes {
		name := fmt.Sprint("client", i)
		home, err := internet.AddHome(t.Context(), site(name, h.x), h.nat, true, false)
		l.must(err)
		l.clients = append(l.clients, l.newClient(home, programs[i%len(programs)], fmt.Sprint("10.99.0.", 10+i)))
	}
	var running sync.WaitGroup
	running.Go(func() { _ = l.internet.Run(t.Context()) })
	t.Cleanup(running.Wait)

	l.startForeignRoots(programs[0], roots)
	l.ctl("init", "--name", "m1") // it guesses its endpoints, and so follows a new address
	l.startFirstMember()
	for i := 1; i < len(members); i++ {
		l.startMember(i)
	}
	l.await("all members vote", func() bool { return strings.Count(l.ctl("member", "list"), " voter") == len(members)-1 })
	l.ctl("upstream", "set", l.planet)
	l.createNetwork()
	return l
}

func (l *moonLab) startFirstMember() {
	l.Helper()
	l.startRootd(0, "-data-dir", filepath.Join(l.dir, "m1"), "-udp-workers", "1")
	l.must(l.processes[0].WaitOutput(deadline(l.T), "msg=serving"))
}

func (l *moonLab) startForeignRoots(program string, sites []*internet.Site) {
	l.Helper()
	l.planet = filepath.Join(l.dir, "foreign")
	l.must(os.Mkdir(l.planet, 0o700))
	args := []string{"planet", "make", "--key", filepath.Join(l.planet, "key"), "--out", filepath.Join(l.planet, "planet")}
	for _, s := range sites {
		dir := filepath.Join(l.dir, s.Name)
		l.sh(s.Machine, fmt.Sprintf("mkdir %[1]s; cd %[1]s; %[2]s -i generate identity.secret identity.public", dir, program))
		args = append(args, "--root", fmt.Sprintf("%s/identity.public=%v:9993", dir, s.IPv4()))
	}
	l.ctl(args...)
	for _, s := range sites {
		root := &zerotier.Node{On: s.Machine, Program: program, Dir: filepath.Join(l.dir, s.Name)}
		startNode(l.T, root, l.planet, zerotier.Home{Settings: map[string]any{"allowSecondaryPort": false}})
	}
}

// runInstallCommand runs the command of a new invitation on a client.
func (l *moonLab) runInstallCommand(c *whyClient) {
	l.Helper()
	var invitation admin.NewInvitation
	l.must(json.Unmarshal([]byte(l.ctl("network", "invite", "home", "-o", "json")), &invitation))
	l.Log(l.sh(c.Machine, fmt.Sprintf("export ZEROTIER_HOME=%s no_proxy='*'; %s 2>&1", c.Dir, invitation.Shell)))
}

var pingTime = regexp.MustCompile(`time=([0-9.]+) ms`)

// roundTrips returns the times of the pings that are answered, the shortest first.
func (l *moonLab) roundTrips(from, to *whyClient, count int) []time.Duration {
	script := fmt.Sprintf("ping -n -c %d -i 0.2 -W 1 %s || true", count, to.ip)
	var times []time.Duration
	for _, found := range pingTime.FindAllStringSubmatch(l.sh(from.Machine, script), -1) {
		ms, _ := strconv.ParseFloat(found[1], 64) // the pattern has only numbers
		times = append(times, time.Duration(ms*float64(time.Millisecond)))
	}
	slices.Sort(times)
	return times
}

// roundTrip returns the median of some pings, or 0 if none is answered.
func (l *moonLab) roundTrip(from, to *whyClient, count int) time.Duration {
	times := l.roundTrips(from, to, count)
	if len(times) == 0 {
		return 0
	}
	return times[len(times)/2]
}

// settle pings until the round trip is on the wanted side of [nearBelow], and logs how long that took.
func (l *moonLab) settle(what string, from, to *whyClient, near bool, limit time.Duration) {
	l.Helper()
	began := time.Now()
	for {
		times := l.roundTrips(from, to, 5) // a busy machine delays some pings, so only the shortest one shows the path
		if len(times) > 0 && (times[0] < nearBelow) == near {
			break
		}
		if time.Since(began) > limit {
			l.Fatalf("%s: after %v the round trips are %v\n%s\n%s", what, limit, times, l.cli(from, "peers"), l.cli(to, "peers"))
		}
	}
	took, rtt := time.Since(began), l.roundTrip(from, to, 20)
	if rtt == 0 || (rtt < nearBelow) != near {
		l.Errorf("%s: the round trip has gone back to %v", what, rtt)
	}
	l.Logf("figure: %s: round trip %v, after %v", what, rtt.Round(time.Millisecond), took.Round(100*time.Millisecond))
}

func (l *moonLab) isDirect(from, to *whyClient) bool {
	return slices.ContainsFunc(strings.Split(l.cli(from, "peers"), "\n"), func(row string) bool {
		return strings.HasPrefix(row, to.address) && strings.Contains(row, "DIRECT")
	})
}

// explainFailure logs where the devices are, and why, if the test has failed.
func (l *moonLab) explainFailure() {
	if !l.Failed() {
		return
	}
	l.Log(l.ctlAt(0, "upstream", "devices"))
	for _, c := range l.clients {
		l.Log(l.ctlAt(0, "explain", c.address))
		l.Log(l.cli(c, "peers"))
	}
}

// TestMoon has devices with the default planet that find no direct path to each other.
func TestMoon(t *testing.T) {
	t.Parallel()
	bin, inside := buildForWhy(t)
	if !inside {
		return
	}
	strict, ordinary := moonHome{0, internet.Forgetful}, moonHome{0, internet.Ordinary}
	l := newMoonLab(t, bin, []float64{4}, []moonHome{strict, strict, strict, ordinary, ordinary})
	a, b, phone, c, d := l.clients[0], l.clients[1], l.clients[2], l.clients[3], l.clients[4]

	l.settle("without the moon", a, b, false, 2*time.Minute)
	for _, client := range []*whyClient{a, b, c} {
		l.runInstallCommand(client)
	}
	l.settle("with the moon", a, b, true, time.Minute)
	root := l.network[:10]
	l.cli(d, "orbit "+root+" "+root)
	l.await("a client gets the moon by its ID", func() bool { return strings.Contains(l.cli(d, "peers"), "MOON") })
	l.await("devices behind ordinary NATs get a direct path", func() bool { return l.roundTrip(c, d, 1) != 0 && l.isDirect(c, d) })

	// The NAT of a device forgets the foreign roots after 30 s, unless the device sends to them.
	for began := time.Now(); time.Since(began) < 45*time.Second; {
		if rtt := l.roundTrip(a, b, 20); rtt == 0 || rtt > nearBelow {
			t.Errorf("after %v with the moon, the round trip is %v", time.Since(began), rtt)
		}
	}
	l.settle("from a device without the moon", phone, a, false, 20*time.Second)

	l.must(l.members[0].Renumber(t.Context()))
	l.settle("after the server has got a new address", a, b, true, time.Minute)

	l.processes[0].Kill() // it waits for the end of the process, which holds the lock of the data directory
	l.await("the relay is gone", func() bool { return l.roundTrip(a, b, 1) == 0 })
	l.startFirstMember()
	l.settle("after the server has restarted", a, b, true, time.Minute)

	l.ctl("upstream", "relay", "off")
	l.settle("after the relay was turned off", a, b, false, time.Minute)
	l.ctl("upstream", "relay", "on")
	for _, client := range []*whyClient{a, b} {
		client.Process.Kill()
		l.startClient(client, l.planet)
	}
	l.settle("after both clients have restarted", a, b, true, 2*time.Minute)

	l.processes[0].Kill()
	l.settle("after the server has died", a, b, false, 8*time.Minute)
}

// TestMoonOfThreeMembers relays between devices at different members, one of which dies.
func TestMoonOfThreeMembers(t *testing.T) {
	t.Parallel()
	bin, inside := buildForWhy(t)
	if !inside {
		return
	}
	l := newMoonLab(t, bin, []float64{0, 12, 24}, []moonHome{{0, internet.Forgetful}, {24, internet.Forgetful}})
	a, b := l.clients[0], l.clients[1]
	defer l.explainFailure()
	l.runInstallCommand(a)
	l.runInstallCommand(b)
	l.await("each device is at its nearest member", func() bool {
		devices := l.ctl("upstream", "devices")
		return regexp.MustCompile(a.address+` +m1 `).MatchString(devices) && regexp.MustCompile(b.address+` +m3 `).MatchString(devices)
	})
	l.settle("across two members", a, b, true, time.Minute)
	l.processes[2].Kill()
	l.settle("after the member of one device has died", a, b, true, time.Minute)
}
