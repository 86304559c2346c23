package comparelab

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// rootd implements [root] with the default settings.
type rootd struct {
	*world
	first zerotier.Node
	admin *admin.Client
}

func (r *rootd) dir(member int) string { return filepath.Join(r.out, r.servers[member].Name) }

// ctl runs rootctl at a member.
func (r *rootd) ctl(member int, input string, args ...string) error {
	args = append([]string{"--data-dir", r.dir(member), "--timeout", patience.String()}, args...)
	_, err := r.servers[member].Run(r.ctx, input, filepath.Join(r.bin, "rootctl"), args...)
	return err
}

func (r *rootd) found(endpoints []netip.AddrPort) {
	r.must(r.ctl(0, "", "init", "--name", "first", "--endpoint", endpoints[0].String(), "--endpoint", endpoints[1].String()))
	r.admin = admin.NewClient(filepath.Join(r.dir(0), "admin.sock"))
	r.start()
	r.retry(func() error {
		status, err := r.admin.Status(r.ctx)
		if err == nil && !status.Ready {
			return errors.New("set-up: rootd does not serve")
		}
		return err
	})
	for part := range slices.Chunk(r.crowdIDs, admin.MaxImport) {
		_, err := r.admin.ImportPeers(r.ctx, part)
		r.must(err)
	}
	if r.members != nil {
		r.addMember()
	}
}

func (r *rootd) start() { r.first = r.startMember(0) }

func (r *rootd) startMember(member int) zerotier.Node {
	site := r.servers[member]
	n := zerotier.Node{On: site.Machine, Dir: r.dir(member)}
	args := []string{"-data-dir", n.Dir}
	if r.members != nil {
		const clusterPort = 9995
		address := site.IPv4()
		if r.members.ipv6 {
			address = site.IPv6()
		}
		args = append(args, "-cluster-address", netip.AddrPortFrom(address, clusterPort).String())
	}
	var err error
	n.Process, err = site.Start(r.log(site.Name), filepath.Join(r.bin, "rootd"), args...)
	r.must(err)
	return n
}

// addMember lets the second server join, and waits until the planet lists it.
func (r *rootd) addMember() {
	token, err := r.admin.CreateToken(r.ctx, admin.TokenRequest{})
	r.must(err)
	endpoint := netip.AddrPortFrom(r.servers[1].IPv4(), clientPort)
	r.must(r.ctl(1, "", "join", token.Text, "--name", "second", "--endpoint", endpoint.String(), "--yes", "--wait", "0"))
	r.startMember(1)
	r.retry(func() error {
		planet, _, err := vl1.DecodeWorld(r.planet())
		if err == nil && !slices.Contains(planet.Roots[0].Endpoints, endpoint) {
			return errors.New("set-up: the planet lacks the second member")
		}
		return err
	})
}

func (r *rootd) node() *zerotier.Node { return &r.first }

func (r *rootd) planet() []byte {
	planet, err := os.ReadFile(filepath.Join(r.dir(0), "planet"))
	r.must(err)
	return planet
}

func (r *rootd) relay() netip.Addr { return r.servers[0].IPv4() }

func (r *rootd) admit(network vl2.NetworkID, devices []entry) {
	var table strings.Builder
	table.WriteString("address,ip\n")
	for _, d := range devices {
		fmt.Fprintf(&table, "%v,%v\n", d.address, d.ip)
	}
	r.must(r.ctl(0, table.String(), "network", "device", "import", network.String(), "-", "--yes"))
}

// changeDevices runs a subcommand of "network device" for devices of the first network.
func (r *rootd) changeDevices(command string, devices []vl1.Address, flags ...string) {
	args := append([]string{"network", "device", command, r.network.String(), "--yes"}, flags...)
	for _, d := range devices {
		args = append(args, d.String())
	}
	r.must(r.ctl(0, "", args...))
}

func (r *rootd) block(devices []vl1.Address)  { r.changeDevices("deauthorize", devices) }
func (r *rootd) forget(devices []vl1.Address) { r.changeDevices("forget", devices) }

// expire ends the access of devices after a time. ZeroTier's controller has nothing like it.
func (r *rootd) expire(devices []vl1.Address, after time.Duration) {
	r.changeDevices("authorize", devices, "--for", after.String())
}

func (r *rootd) restrict(ports int) {
	var policy strings.Builder
	policy.WriteString("everybody reaches everybody on ping\n")
	for port := range ports {
		fmt.Fprintf(&policy, "everybody reaches everybody on tcp/%d\n", allowedPort(port))
	}
	r.must(r.ctl(0, policy.String(), "network", "rules", "set", r.network.String(), "-", "--yes"))
}

func (r *rootd) running() (online int) {
	r.must(r.admin.Devices(r.ctx, r.network, "", func(d *admin.Device) error {
		if d.Online {
			online++
		}
		return nil
	}))
	return online
}

// alarms returns the limits that the first member reports. No situation is an abuse, and ZeroTier's root has no such limits.
func (r *rootd) alarms() (texts []string) {
	status, err := r.admin.Status(r.ctx)
	r.must(err)
	for _, p := range status.ProblemList {
		if p.Is(problem.LimitReached) {
			texts = append(texts, p.Text)
		}
	}
	return texts
}
