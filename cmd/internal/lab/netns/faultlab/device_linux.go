package faultlab

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/transport/vl1"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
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
	*faults.Device
	home    *internet.Home
	dir     string
	log     io.Writer
	program string // "": the model
	secret  string
	address vl1.Address
	ip      netip.Addr // in the virtual network
	process *procs.Process
	traffic traffic
	nats    natTraffic
}

func (l *lab) addDevices(ctx context.Context) error {
	plans := faults.DevicePlans()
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
		d := &device{dir: filepath.Join(l.dir, plan.Name), secret: secrets[i], address: ids[i].Address}
		d.ip = deviceIP(i)
		site, err := l.internet.AddSite(ctx, plan.Name, *cmp.Or(plan.IPv4, plan.IPv6), *cmp.Or(plan.IPv6, plan.IPv4))
		if err != nil {
			return err
		}
		d.home, err = internet.AddHome(ctx, site, plan.NAT, plan.IPv4 != nil, plan.IPv6 != nil)
		if err != nil {
			return err
		}
		d.Device = l.AddDevice(plan, "model")
		if len(l.clients) > 0 {
			d.program = l.clients[(uint64(i)+l.seed)%uint64(len(l.clients))]
			version, err := d.home.Run(ctx, "", d.program, "-v")
			if err != nil {
				return err
			}
			d.Version = strings.TrimSpace(string(version))
		}
		l.devices = append(l.devices, d)
	}
	return nil
}

func (l *lab) wants(plan faults.DevicePlan) bool {
	switch {
	case plan.Island:
		return l.has(home)
	case plan.Idle:
		return l.calm > 0
	case plan.OnlyTCP:
		return len(l.clients) > 0
	}
	return true
}

func deviceIP(index int) netip.Addr { return netip.AddrFrom4([4]byte{10, 99, 0, byte(10 + index)}) }

func (l *lab) device(name string) *device {
	for _, d := range l.devices {
		if d.Name == name {
			return d
		}
	}
	return nil
}

// createNetworks makes a network with a DNS at each controller, and authorizes its devices.
func (l *lab) createNetworks(ctx context.Context) error {
	for _, d := range l.devices {
		controller := l.cluster(d.State.Controller)[0]
		if l.networks[controller.Cluster] == "" {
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
	controller := l.cluster(d.State.Controller)[0]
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
	l.networks[m.Cluster] = id
	if _, err := l.operate(ctx, m, "network", "create", networkName, "--id", id, "--subnet", subnet, "--yes"); err != nil {
		return err
	}
	_, err = l.operate(ctx, m, "network", "service", "add", networkName, "dns", "--address", dnsAddress.String(), "--yes")
	return err
}

// authorize runs "authorize" or "deauthorize" for a device.
func (l *lab) authorize(ctx context.Context, d *device, verb string) error {
	_, err := l.operate(ctx, l.cluster(d.State.Controller)[0], "network", "device", verb, networkName, d.address.String(), "--yes")
	return err
}

// installClient writes the home directory of a client.
func (l *lab) installClient(d *device) error {
	settings := map[string]any{"allowTcpFallbackRelay": d.Relay != ""}
	if d.Relay != "" {
		settings["tcpFallbackRelay"] = fmt.Sprintf("%v/%d", l.member(d.Relay).site.IPv4(), relayPort)
		settings["forceTcpRelay"] = d.OnlyTCP
	}
	planet, err := os.ReadFile(l.planetFile(d.State.Roots[0]))
	if err != nil {
		return err
	}
	if d.log, err = os.Create(d.dir + ".log"); err != nil {
		return err
	}
	return zerotier.Home{Planet: planet, Secret: d.secret, Joined: []string{l.networks[d.State.Controller]}, Settings: settings}.Write(d.dir)
}

func (l *lab) startClient(d *device) (err error) {
	if d.program == "" {
		d.process, err = d.home.Start(d.log, fmt.Sprintf("/proc/%d/exe", os.Getpid()), Name, "-model", d.dir)
	} else {
		node := zerotier.Node{On: d.home.Machine, Program: d.program, Dir: d.dir}
		err = node.Start(d.log)
		d.process = node.Process
	}
	return err
}
