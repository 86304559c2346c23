package main

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/judge"
	"github.com/rootd/rootd/transport/vl1"
)

//go:embed identities.txt
var identities string

// The virtual network.
const (
	networkName = "lab"
	subnet      = "10.99.0.0/24"
)

var dnsAddress = netip.AddrFrom4([4]byte{10, 99, 0, 1})

// device is a machine that runs a client.
type device struct {
	devicePlan
	home    *internet.Home
	dir     string
	log     io.Writer
	program string // "": the model
	version string
	secret  string
	address vl1.Address
	ip      netip.Addr // in the virtual network
	state   *judge.Device
	process *procs.Process
	traffic traffic
	nats    natTraffic

	quietUntil time.Time // until then it sends no pings and no queries
}

func (d *device) String() string { return d.name + "/" + d.version }

func (l *lab) addDevices(ctx context.Context) error {
	plans := devicePlans
	switch {
	case l.nats > 0:
		plans = natDevices(l.seed)
	case l.onGlobe():
		plans = globeDevices
	}
	ids, err := client.ReadIdentities(strings.NewReader(identities), len(plans))
	if err != nil {
		return err
	}
	secrets := strings.Split(identities, "\n")[1:]
	for i, plan := range plans {
		if !l.wants(plan) {
			continue
		}
		d := &device{devicePlan: plan, dir: filepath.Join(l.dir, plan.name), secret: secrets[i], address: ids[i].Address, version: "model"}
		d.ip = deviceIP(i)
		site, err := l.internet.AddSite(ctx, plan.name, *cmp.Or(plan.ipv4, plan.ipv6), *cmp.Or(plan.ipv6, plan.ipv4))
		if err != nil {
			return err
		}
		if d.home, err = internet.AddHome(ctx, site, plan.nat, plan.ipv4 != nil, plan.ipv6 != nil); err != nil {
			return err
		}
		if len(l.clients) > 0 {
			d.program = l.clients[(uint64(i)+l.seed)%uint64(len(l.clients))]
			version, err := d.home.Run(ctx, "", d.program, "-v")
			if err != nil {
				return err
			}
			d.version = strings.TrimSpace(string(version))
		}
		d.state = &judge.Device{
			Roots: []string{alice, bob}, Controller: alice,
			IPv4: plan.ipv4 != nil, IPv6: plan.ipv6 != nil, NoUDP: plan.onlyTCP, Relay: plan.relay,
		}
		if plan.island {
			d.state.Roots = []string{foreign}
			d.state.Controller = home
		}
		l.world.Devices[d.name] = d.state
		l.devices = append(l.devices, d)
	}
	return nil
}

func (l *lab) wants(plan devicePlan) bool {
	switch {
	case plan.island:
		return l.has(home)
	case plan.idle:
		return l.calm > 0
	case plan.onlyTCP:
		return len(l.clients) > 0
	}
	return true
}

func deviceIP(index int) netip.Addr { return netip.AddrFrom4([4]byte{10, 99, 0, byte(10 + index)}) }

func (l *lab) device(name string) *device {
	for _, d := range l.devices {
		if d.name == name {
			return d
		}
	}
	return nil
}

// createNetworks makes a network with a DNS at each controller, and authorizes its devices.
func (l *lab) createNetworks(ctx context.Context) error {
	for _, d := range l.devices {
		controller := l.cluster(d.state.Controller)[0]
		if l.networks[controller.cluster] == "" {
			if err := l.createNetwork(ctx, controller); err != nil {
				return err
			}
		}
	}
	var group errgroup.Group // on the globe, each command takes a second
	for _, d := range l.devices {
		group.Go(func() error { return l.admit(ctx, d) })
	}
	return group.Wait()
}

// admit authorizes a device, and gives it its address.
func (l *lab) admit(ctx context.Context, d *device) error {
	if err := l.authorize(ctx, d, "authorize"); err != nil {
		return err
	}
	controller := l.cluster(d.state.Controller)[0]
	_, err := l.operate(ctx, controller, "network", "device", "set", networkName, d.address.String(), "--address", d.ip.String(), "--yes")
	return err
}

func (l *lab) createNetwork(ctx context.Context, m *member) error {
	identity, err := os.ReadFile(filepath.Join(m.dir, "identity.public"))
	if err != nil {
		return err
	}
	root, _, _ := strings.Cut(string(identity), ":")
	id := root + "000001"
	l.networks[m.cluster] = id
	if _, err := l.operate(ctx, m, "network", "create", networkName, "--id", id, "--subnet", subnet, "--yes"); err != nil {
		return err
	}
	_, err = l.operate(ctx, m, "network", "service", "add", networkName, "dns", "--address", dnsAddress.String(), "--yes")
	return err
}

// authorize runs "authorize" or "deauthorize" for a device.
func (l *lab) authorize(ctx context.Context, d *device, verb string) error {
	_, err := l.operate(ctx, l.cluster(d.state.Controller)[0], "network", "device", verb, networkName, d.address.String(), "--yes")
	return err
}

// installClient writes the home directory of a client.
func (l *lab) installClient(d *device) error {
	settings := map[string]any{"portMappingEnabled": false, "softwareUpdate": "disable", "allowTcpFallbackRelay": d.relay != ""}
	if d.relay != "" {
		settings["tcpFallbackRelay"] = fmt.Sprintf("%v/%d", l.member(d.relay).site.IPv4(), relayPort)
		settings["forceTcpRelay"] = d.onlyTCP
	}
	config, err := json.Marshal(map[string]any{"settings": settings})
	if err != nil {
		return err
	}
	planet, err := os.ReadFile(l.planetFile(d.state.Roots[0]))
	if err != nil {
		return err
	}
	if d.log, err = os.Create(d.dir + ".log"); err != nil {
		return err
	}
	return errors.Join(
		os.MkdirAll(filepath.Join(d.dir, "networks.d"), 0o700),
		os.WriteFile(filepath.Join(d.dir, "networks.d", l.networks[d.state.Controller]+".conf"), nil, 0o600),
		os.WriteFile(filepath.Join(d.dir, "identity.secret"), []byte(d.secret), 0o600),
		os.WriteFile(filepath.Join(d.dir, "planet"), planet, 0o600),
		os.WriteFile(filepath.Join(d.dir, "local.conf"), config, 0o600))
}

func (l *lab) startClient(d *device) (err error) {
	if d.program == "" {
		d.process, err = d.home.Start(d.log, fmt.Sprintf("/proc/%d/exe", os.Getpid()), "-model", d.dir)
	} else {
		d.process, err = d.home.Start(d.log, d.program, "-U", d.dir)
	}
	l.change(func() { d.state.Down = false })
	return err
}

// restartClient stops a client as a service manager does, and starts it again.
func (l *lab) restartClient(d *device) error {
	l.change(func() { d.state.Down = true })
	_ = d.process.Stop(5 * time.Second) // a client that hangs is killed, which is a restart too
	return l.startClient(d)
}
