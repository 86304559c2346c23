package comparelab

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/transport/vl1"
)

// startAll authorizes and starts all devices, and waits until they have their configurations.
func (w *world) startAll() {
	w.admit(0, w.devices)
	for _, d := range w.devices {
		d.start()
	}
	for _, d := range w.devices {
		d.tap()
	}
}

// connectAll starts all devices, and returns the pings of the subjects when the partner answers them.
func (w *world) connectAll() []*pings {
	w.startAll()
	all := make([]*pings, len(w.subjects))
	w.each(func(i int, d *device) { all[i] = d.connect(w.partner) })
	return all
}

// startPartner starts the partner, and waits until it has subscribed to the requests for its address.
func (w *world) startPartner() {
	w.partner.start()
	w.partner.tap()
	w.sleep(subscribed)
}

// subscribed is the time after which a client has told its root about a new address or group.
const subscribed = 7 * time.Second

// recordStart starts the subjects, and measures how soon they reach the partner. Their pings go on.
func (w *world) recordStart() []*pings {
	all := make([]*pings, len(w.subjects))
	w.record(firstAnswer, func(i int, d *device) float64 {
		began := time.Now()
		d.start()
		all[i] = d.ping(w.partner, smallPing)
		return all[i].secondsToAnswer(began)
	})
	return all
}

// recordChange gives the network a configuration of several datagrams, and measures when it arrives.
func (w *world) recordChange(afterwards func()) {
	const name, randomPorts = "changed", 300
	var rules []object
	random := rand.New(rand.NewPCG(1, 0))
	for range randomPorts {
		rules = append(rules, matchPort(20_000+random.IntN(40_000)), object{"type": "ACTION_DROP"})
	}
	began := time.Now()
	w.changeNetwork(object{"name": name, "rules": append(rules, object{"type": "ACTION_ACCEPT"})})
	afterwards()
	w.record(newSettings, func(_ int, d *device) float64 {
		const nextRequest = 75 * time.Second
		return w.secondsUntil(began, nextRequest, func() bool {
			networks := d.networks()
			return len(networks) > 0 && networks[0].Name == name
		})
	})
}

func (w *world) sendLarge() {
	w.admit(0, w.devices)
	w.partner.start()
	w.each(func(_ int, d *device) {
		d.start()
		d.ping(w.partner, smallPing).secondsToAnswer(time.Now()) // a client that does not get that far fails both measures
	})
	w.recordChange(func() {}) // first, because large pings would teach the server the size of the path
	w.record(lostLarge, func(_ int, d *device) float64 { return d.ping(w.partner, largePing).lost(time.Now(), 25*tick) })
}

// meet measures the first contact, and whether the devices then manage without the root.
func (w *world) meet() {
	w.admit(0, w.devices)
	w.startPartner()
	all := w.recordStart()
	w.sleep(35 * time.Second) // a root introduces a pair again after 30 s
	w.setDrop(w.touchesServer)
	w.record(notDirect, func(i int, _ *device) float64 {
		if all[i].lost(time.Now(), time.Second) == never {
			return 1
		}
		return 0
	})
}

func (w *world) openOffice() {
	const colleagues = 50
	w.admit(0, w.devices)
	w.startPartner()
	var secrets strings.Builder
	for range colleagues {
		fmt.Fprintln(&secrets, w.takeIdentity().SecretString())
	}
	file := filepath.Join(w.out, "office.secret")
	w.must(os.WriteFile(file, []byte(secrets.String()), 0o600))
	office, err := w.provider.AddHome(w.ctx, "office")
	w.must(err)
	args := w.swarmArgs(colleagues, time.Second, "-identities", file, "-source", office.PrivateIPv4().String(),
		"-warmup", "0s", "-duration", "20s", "-min-online", "0.01")
	swarm, err := office.Start(w.log("office"), filepath.Join(w.bin, "rootswarm"), args...)
	w.must(err)
	w.sleep(time.Second)
	w.recordStart()
	code, err := swarm.Wait(w.ctx)
	w.must(err)
	if code != 0 {
		w.must(fmt.Errorf("set-up: no colleague has reached the root: %s", swarm.Output()))
	}
}

func (w *world) useManyAddresses() {
	for _, d := range w.subjects {
		address := d.PrivateIPv4()
		for range 9 {
			address = address.Next()
			w.must(d.IP(w.ctx, fmt.Sprintf("address add %v/24 dev eth0", address)))
		}
	}
	all := w.connectAll()
	w.record(lostPings, func(i int, _ *device) float64 { return all[i].lost(time.Now(), 70*time.Second) })
}

func (w *world) callIdle() {
	w.startAll()
	w.sleep(70 * time.Second)
	w.record(firstAnswer, func(_ int, d *device) float64 { return w.partner.ping(d, smallPing).secondsToAnswer(time.Now()) })
}

func (w *world) authorizeLater() {
	w.admit(0, []*device{w.partner})
	w.each(func(_ int, d *device) { d.start() })
	w.startPartner()
	began := time.Now()
	w.admit(0, w.subjects)
	w.record(firstAnswer, func(_ int, d *device) float64 { return d.ping(w.partner, smallPing).secondsToAnswer(began) })
}

func (w *world) blockOne() {
	all := w.connectAll()
	w.sleep(10 * time.Second)
	w.record(shutOut, func(i int, d *device) float64 {
		w.sleep(time.Duration(i) * 5 * time.Second) // each is a change of its own
		began := time.Now()
		w.root.block([]vl1.Address{d.id.Address})
		return all[i].secondsToSilence(began, 20*time.Second)
	})
}

func (w *world) losePush() {
	w.connectAll()
	w.setDrop(func(p *internet.Packet) bool { return w.isServer(p.From) })
	w.recordChange(func() {
		w.sleep(2 * time.Second)
		w.setDrop(nil)
	})
}

func (w *world) transfer() {
	const size = 5 << 20
	w.connectAll()
	var listener net.Listener
	address := netip.AddrPortFrom(hostIn(0, w.partner.host), 80).String()
	w.must(w.partner.Do(func() (err error) {
		listener, err = net.Listen("tcp", address)
		return err
	}))
	w.record(transferred, func(_ int, d *device) float64 {
		began := time.Now()
		sender, err := d.Dial(w.ctx, "tcp", address)
		w.must(err)
		go func() { _, _ = io.CopyN(sender, rand.NewChaCha8([32]byte{}), size) }() // the receiver sees a failure
		receiver, err := listener.Accept()
		w.must(err)
		w.must(receiver.SetDeadline(began.Add(patience)))
		if _, err := io.CopyN(io.Discard, receiver, size); err != nil {
			return never
		}
		return time.Since(began).Seconds()
	})
}

// recordRecovery interrupts relayed pings, and measures from the end of the interruption.
func (w *world) recordRecovery(interrupt func()) {
	all := w.connectAll()
	w.sleep(10 * time.Second)
	interrupt()
	w.record(backAgain, func(i int, _ *device) float64 { return all[i].secondsToAnswer(time.Now()) })
}

func (w *world) renumber() {
	w.recordRecovery(func() { w.each(func(_ int, d *device) { w.must(d.Router.Renumber(w.ctx)) }) })
}

func (w *world) restartClient() {
	w.recordRecovery(func() {
		w.each(func(_ int, d *device) {
			_ = d.node.Process.Stop(5 * time.Second) // a client that hangs is killed, which stops it too
			w.must(d.node.Start(w.log(d.Name)))
		})
	})
}

func (w *world) restartRoot() {
	w.recordRecovery(func() {
		_ = w.root.node().Process.Stop(patience) // see restartClient
		w.root.start()
	})
}

func (w *world) cutUplink() {
	w.recordRecovery(func() {
		w.setDrop(w.touchesServer)
		w.sleep(70 * time.Second)
		w.setDrop(nil)
	})
}

func (w *world) joinMany() {
	const networks = 60
	var paths []string
	for index := 1; index < networks; index++ {
		paths = append(paths, "/network/"+w.createNetwork(index).String())
		w.admit(index, w.subjects)
	}
	w.startAll()
	w.record(allJoined, func(_ int, d *device) float64 {
		began := time.Now()
		for _, path := range paths {
			w.must(d.node.Call(w.ctx, http.MethodPost, path, "{}", nil))
		}
		return w.secondsUntil(began, patience, func() bool { return len(d.networks()) == networks })
	})
	w.sleep(2 * subscribed) // an alarm would come with the subscriptions
}
