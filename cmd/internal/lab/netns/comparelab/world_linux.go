package comparelab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// layout is the machines of a situation.
type layout struct {
	subject, partner link
	relayed          bool // no packet passes between two devices
	hasOthers        bool // see [world.others]
	hasFar           bool // see [world.far]

	carrier       bool // all devices are behind one NAT of their provider, in place of their links
	hairpin       bool // of that NAT
	secondAddress bool // the planet names the second IPv4 address of the server
	members       *memberLink
	crowd         int // simulated devices in the network
}

// link is how a device is connected. The zero value is IPv4 behind an ordinary NAT.
type link struct {
	nat          internet.NAT
	ipv6, noIPv4 bool
	tcp          bool // the client uses only the TCP relay
	mtu          int  // 0: 1,500
	noICMP       bool // the router does not report a packet that is too large
}

// memberLink gives rootd two members, one for the subjects and one for the partner. Larger packets between them get lost without an error.
type memberLink struct {
	ipv6 bool
	mtu  int
}

// world is one situation with one root. It is a process, so its methods end the process if they fail, and the kernel cleans up.
type world struct {
	*options
	layout
	ctx      context.Context
	internet internet.Internet
	servers  []*internet.Site // the second one has the second member, or ZeroTier's TCP relay
	provider *internet.Carrier
	root     root
	network  vl2.NetworkID
	ids      []*vl1.SecretIdentity // that are not used yet
	crowdIDs []vl1.Identity

	subjects []*device // one for each version; the situation measures at them
	partner  *device   // has the last version
	others   []*device // one more for each version
	far      *device   // is always relayed
	devices  []*device // all

	result result

	mu      sync.Mutex                  // guards the following, and the counters of the devices
	drop    func(*internet.Packet) bool // nil: nothing
	expired []expiredPacket
}

const (
	// mostClients keeps the addresses of the devices apart: see [world.addDevices].
	mostClients = 5
	// spareIdentities are for a root, the devices and an office.
	spareIdentities = 100
	// patience limits each wait. Version 1.10.6 repeats a lost HELLO after 224 s, and always loses its first one to a TCP relay.
	patience = 5 * time.Minute
	// tick is the pause between two pings or polls.
	tick = 200 * time.Millisecond
)

// place puts all sites 10 ms apart.
var place = internet.Place{Line: 5}

func runWorld(ctx context.Context, o *options) error {
	if err := internet.EnterLab(ctx); err != nil {
		return err
	}
	// The goroutines of a world outlive this function, and fail the process if their context ends. So only an interrupt may end it.
	untilInterrupt, interrupt := context.WithCancel(context.WithoutCancel(ctx))
	stopFollowing := context.AfterFunc(ctx, interrupt)
	defer stopFollowing()

	s := &o.situations[0]
	w := &world{options: o, layout: s.layout, ctx: untilInterrupt}
	w.build()
	w.startRoot()
	s.run(w)
	w.result.Alarms = w.root.alarms()
	w.keepCapture()
	data, err := json.Marshal(w.result)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(o.out, resultFile), data, 0o600)
}

func (w *world) must(err error) {
	if err != nil {
		w.keepCapture()
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (w *world) keepCapture() {
	_ = w.internet.WriteCapture(filepath.Join(w.out, "capture.pcap"), time.Time{}) // it only helps to find a cause
}

func (w *world) log(name string) io.Writer {
	file, err := os.OpenFile(filepath.Join(w.out, name+".log"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	w.must(err)
	return file
}

// build makes the machines, and the internet between them.
func (w *world) build() {
	file, err := os.Open(w.identities)
	w.must(err)
	defer file.Close()
	w.ids, err = client.ReadIdentities(file, spareIdentities)
	w.must(err)
	if len(w.ids) < spareIdentities {
		w.must(fmt.Errorf("%s has %d identities, but the lab needs %d", w.identities, len(w.ids), spareIdentities))
	}
	w.servers = []*internet.Site{w.addSite("server1"), w.addSite("server2")}
	if w.carrier {
		w.provider, err = internet.AddCarrier(w.ctx, w.addSite("carrier"))
		w.must(err)
	}
	w.addDevices()
	w.internet.Pass, w.internet.Expired = w.pass, w.noteExpired
	go func() { w.must(errors.Join(w.internet.Run(w.ctx), w.ctx.Err())) }()
}

func (w *world) addSite(name string) *internet.Site {
	site, err := w.internet.AddSite(w.ctx, name, place, place)
	w.must(err)
	site.OwnShares = true
	return site
}

func (w *world) takeIdentity() *vl1.SecretIdentity {
	id := w.ids[0]
	w.ids = w.ids[1:]
	return id
}

// addDevices gives the devices that a sweep must find the last addresses of a /24.
func (w *world) addDevices() {
	last := w.clients[len(w.clients)-1]
	w.partner = w.addDevice("partner", last, w.layout.partner, 250)
	if w.hasFar {
		w.far = w.addDevice("far", last, link{}, 251)
	}
	for i, program := range w.clients {
		w.subjects = append(w.subjects, w.addDevice(fmt.Sprint("subject", i+1), program, w.subject, byte(1+i)))
		if w.hasOthers {
			w.others = append(w.others, w.addDevice(fmt.Sprint("other", i+1), program, link{}, byte(240+i)))
		}
		w.result.Clients = append(w.result.Clients, w.subjects[i].version())
	}
}

func (w *world) isServer(s *internet.Site) bool { return slices.Contains(w.servers, s) }

// pass decides whether a packet arrives, and counts it.
func (w *world) pass(p *internet.Packet) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	isFar := w.far != nil && (p.From == w.far.Router || p.To == w.far.Router)
	for _, d := range w.subjects {
		if p.From == d.Router && !isFar {
			d.sent++
		}
	}
	switch {
	case w.drop != nil && w.drop(p):
		return false
	case w.isServer(p.From) || w.isServer(p.To):
		return w.members == nil || w.inside != rootdKind || w.passesWithMembers(p)
	case p.From == p.To:
		return w.hairpin
	}
	return !w.relayed && !isFar
}

func (w *world) passesWithMembers(p *internet.Packet) bool {
	if w.isServer(p.From) && w.isServer(p.To) {
		return p.Size <= w.members.mtu
	}
	usesFirst := p.From == w.servers[0] || p.To == w.servers[0]
	isPartner := p.From == w.partner.Router || p.To == w.partner.Router
	return usesFirst == isPartner
}

// setDrop makes the internet lose some packets, or with nil none.
func (w *world) setDrop(drop func(*internet.Packet) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.drop = drop
}

func (w *world) touchesServer(p *internet.Packet) bool { return w.isServer(p.From) || w.isServer(p.To) }

func (w *world) sleep(d time.Duration) {
	wait.For(w.ctx, d)
	w.must(w.ctx.Err())
}

// retry repeats a step of the set-up until it succeeds.
func (w *world) retry(try func() error) {
	var err error
	w.secondsUntil(time.Now(), patience, func() bool {
		err = try()
		return err == nil
	})
	w.must(err)
}

// secondsUntil returns how long after a time something is done, or [never] at the limit.
func (w *world) secondsUntil(since time.Time, limit time.Duration, isDone func() bool) float64 {
	for !isDone() {
		if time.Since(since) > limit {
			return never
		}
		w.sleep(tick)
	}
	return time.Since(since).Seconds()
}

// each calls f for all versions at once, with the index of the version and its subject.
func (w *world) each(f func(i int, d *device)) {
	var group sync.WaitGroup
	for i, d := range w.subjects {
		group.Go(func() { f(i, d) })
	}
	group.Wait()
}

// record takes a measure for all versions at once.
func (w *world) record(m measure, take func(i int, d *device) float64) {
	values := make([]float64, len(w.subjects))
	w.each(func(i int, d *device) { values[i] = take(i, d) })
	w.result.Figures = append(w.result.Figures, figure{m, values})
}

// subnet is that of a network. The first one has room for a crowd.
func subnet(network int) netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(100 + network), 0, 0}), 16)
}

// hostIn returns the address with a number in the subnet of a network.
func hostIn(network, host int) netip.Addr {
	b := subnet(network).Addr().As4()
	b[2], b[3] = byte(host>>8), byte(host)
	return netip.AddrFrom4(b)
}
