package comparelab

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/transport/vl1"
)

// device is a machine with a real client.
type device struct {
	*internet.Home
	world *world
	node  zerotier.Node
	id    *vl1.SecretIdentity
	tcp   bool
	host  int // see [hostIn]
	sent  int // packets of a subject, except those to [world.far]
}

func (w *world) addDevice(name, program string, l link, host byte) *device {
	d := &device{world: w, id: w.takeIdentity(), tcp: l.tcp, host: int(host)}
	var err error
	if w.carrier {
		d.Home, err = w.provider.AddHome(w.ctx, name)
	} else {
		d.Home, err = internet.AddHome(w.ctx, w.addSite(name), l.nat, !l.noIPv4, l.ipv6)
	}
	w.must(err)
	d.OwnShares = true
	if l.mtu != 0 {
		w.must(d.Narrow(w.ctx, l.mtu, !l.noICMP))
	}
	// With a port of its own, a device behind the carrier has the same public port for all destinations.
	d.node = zerotier.Node{On: d.Machine, Program: program, Dir: filepath.Join(w.out, name), Port: 10_000 + d.host}
	w.devices = append(w.devices, d)
	return d
}

func (d *device) version() string {
	out, err := d.Run(d.world.ctx, "", d.node.Program, "-v")
	d.world.must(err)
	return strings.TrimSpace(string(out))
}

// start installs and starts the client, which joins the first network.
func (d *device) start() {
	w := d.world
	home := zerotier.Home{Planet: w.root.planet(), Secret: d.id.SecretString(), Joined: []string{w.network.String()}}
	if d.tcp {
		relay := fmt.Sprintf("%v/%d", w.root.relay(), relayPort)
		home.Settings = object{"allowTcpFallbackRelay": true, "forceTcpRelay": true, "tcpFallbackRelay": relay}
	}
	w.must(home.Write(d.node.Dir))
	w.must(d.node.Start(w.log(d.Name)))
}

// joined is a network as a client shows it.
type joined struct{ ID, Name, Status, PortDeviceName string }

// networks returns the networks whose configuration the client has. It returns none while the client does not answer.
func (d *device) networks() (configured []joined) {
	var all []joined
	if d.node.Call(d.world.ctx, http.MethodGet, "/network", "", &all) != nil {
		return nil
	}
	for _, n := range all {
		if n.Status == "OK" {
			configured = append(configured, n)
		}
	}
	return configured
}

// tap waits for the first network, and returns its interface.
func (d *device) tap() (tap *net.Interface) {
	d.world.retry(func() error {
		networks := d.networks()
		if len(networks) == 0 {
			return errors.New(d.Name + " gets no configuration")
		}
		return d.Do(func() (err error) {
			tap, err = net.InterfaceByName(networks[0].PortDeviceName)
			return err
		})
	})
	return tap
}

func (d *device) packetsSent() int {
	d.world.mu.Lock()
	defer d.world.mu.Unlock()
	return d.sent
}

func (d *device) cpu() time.Duration {
	used, err := procs.CPU(d.node.Process.PID())
	d.world.must(err)
	return used
}
