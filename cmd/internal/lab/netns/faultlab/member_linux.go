package faultlab

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

// member is a machine that runs rootd.
type member struct {
	*faults.Member
	site     *internet.Site
	machine  *internet.Machine // that of the site, unless it is behind a router
	dir      string
	log      io.Writer
	endpoint netip.Addr // the IPv4 address that it publishes
	spare    netip.Addr // an IPv4 address that it has, but does not publish
	process  *procs.Process
	admin    *admin.Client // costs far less than a start of rootctl
	bytes    int           // of the IP packets that it has sent and received; guarded by the lock of the lab
}

func (l *lab) addMembers(ctx context.Context) error {
	plans := faults.MemberPlans()
	if l.onGlobe() {
		plans = globeMembers(l.seed)
	}
	for _, plan := range plans {
		if !l.has(plan.Cluster) {
			continue
		}
		site, err := l.internet.AddSite(ctx, plan.Name, plan.Place, plan.Place)
		if err != nil {
			return err
		}
		m := &member{Member: l.AddMember(plan), site: site, machine: site.Machine, dir: filepath.Join(l.dir, plan.Name), endpoint: site.IPv4()}
		if err := m.connect(ctx); err != nil {
			return err
		}
		if m.log, err = os.Create(m.dir + ".log"); err != nil {
			return err
		}
		m.admin = admin.NewClient(filepath.Join(m.dir, "admin.sock"))
		m.admin.Timeout = 2 * time.Second
		l.members = append(l.members, m)
	}
	return nil
}

// connect puts the server at home behind its router. Other members get their spare address.
func (m *member) connect(ctx context.Context) (err error) {
	if m.Cluster != home {
		m.spare, err = m.site.AddIPv4(ctx)
		return err
	}
	h, err := internet.AddHome(ctx, m.site, internet.Ordinary, true, false)
	if err != nil {
		return err
	}
	m.machine = h.Machine
	return nil
}

// cluster returns the members of a cluster, the founder first.
func (l *lab) cluster(name string) (members []*member) {
	for _, m := range l.members {
		if m.Cluster == name {
			members = append(members, m)
		}
	}
	return members
}

func (l *lab) member(name string) *member {
	for _, m := range l.members {
		if m.Name == name {
			return m
		}
	}
	return nil
}

// memberAt returns the member that publishes an address, or nil.
func (l *lab) memberAt(address netip.Addr) *member {
	for _, m := range l.members {
		if address == m.endpoint || address == m.site.IPv6() {
			return m
		}
	}
	return nil
}

// living returns those of some members that are not down.
func (l *lab) living(members []*member) []*member {
	l.Lock()
	defer l.Unlock()
	return slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return m.State.Down })
}

// rootctl runs a command on a member.
func (l *lab) rootctl(ctx context.Context, m *member, args ...string) ([]byte, error) {
	return m.machine.Run(ctx, "", filepath.Join(l.bin, "rootctl"), append([]string{"--data-dir", m.dir}, args...)...)
}

// operate runs a command on a member, and repeats it while the cluster is not ready for it.
func (l *lab) operate(ctx context.Context, m *member, args ...string) (out []byte, err error) {
	err = faults.Retry(ctx, time.Minute, func() error {
		out, err = l.rootctl(ctx, m, args...)
		return err
	})
	return out, err
}

// foundClusters makes the clusters as an operator does.
func (l *lab) foundClusters(ctx context.Context) error {
	for _, m := range l.members {
		if err := l.addToCluster(ctx, m); err != nil {
			return err
		}
	}
	if err := l.awaitClusters(ctx); err != nil {
		return err
	}
	if !l.has(home) {
		return nil
	}
	_, err := l.operate(ctx, l.cluster(home)[0], "upstream", "set", l.planetFile(foreign))
	return err
}

// addToCluster lets a machine found its cluster or join it, and starts it.
func (l *lab) addToCluster(ctx context.Context, m *member) error {
	if err := l.enrol(ctx, m); err != nil {
		return err
	}
	if err := l.configure(m); err != nil {
		return err
	}
	return l.Start(m.Member)
}

// awaitClusters waits until the clusters have all their members, and the planet lists them.
func (l *lab) awaitClusters(ctx context.Context) error {
	if err := l.awaitWhole(ctx); err != nil {
		return err
	}
	return faults.Retry(ctx, 3*time.Minute, l.planetIsComplete)
}

// flags returns the name and the endpoints, as init, join and restore take them.
func (m *member) flags() []string {
	flags := []string{"--name", m.Name}
	for _, endpoint := range m.endpoints() {
		flags = append(flags, "--endpoint", endpoint.String())
	}
	return flags
}

// enrol makes the data directory of a member.
func (l *lab) enrol(ctx context.Context, m *member) error {
	founder := l.cluster(m.Cluster)[0]
	args := m.flags()
	if m == founder {
		args = append(args, "--cluster", m.Cluster)
	}
	if m == founder && m.Cluster != bob {
		_, err := l.rootctl(ctx, m, append([]string{"init"}, args...)...)
		return err
	}
	issuer := founder
	create := []string{"token", "create", "-o", "json"}
	if m == founder {
		issuer = l.cluster(alice)[0]
		create = append(create, "--second-cluster")
	}
	out, err := l.operate(ctx, issuer, create...)
	if err != nil {
		return err
	}
	var created struct{ Token string }
	if err := json.Unmarshal(out, &created); err != nil {
		return fmt.Errorf("read the join token of %s: %w", issuer.Name, err)
	}
	_, err = l.operate(ctx, m, append([]string{"join", created.Token, "--yes", "--wait", "0"}, args...)...)
	return err
}

func (m *member) endpoints() []netip.AddrPort {
	all := []netip.AddrPort{netip.AddrPortFrom(m.endpoint, clientPort)}
	if m.Cluster != home {
		all = append(all, netip.AddrPortFrom(m.site.IPv6(), clientPort))
	}
	return all
}

// One worker is enough for so few devices. All else is the default.
const memberConfig = `data_dir = %q
endpoints = %s

[cluster]
address = "%v:%d"

[udp]
workers = 1

[geo]
overrides = %s
`

func (l *lab) configure(m *member) error {
	endpoints, err := json.Marshal(m.endpoints())
	if err != nil {
		return err
	}
	overrides, err := json.Marshal(l.overrides())
	if err != nil {
		return err
	}
	return os.WriteFile(m.dir+".toml", fmt.Appendf(nil, memberConfig, m.dir, endpoints, m.site.IPv4(), clusterPort, overrides), 0o600)
}

func (l *lab) startMember(m *member) (err error) {
	args := []string{"-config", m.dir + ".toml"}
	if l.noPrediction {
		args = append(args, "-relay-prediction-ports", "off")
	}
	m.process, err = m.machine.Start(m.log, l.rootd, args...)
	return err
}

func (l *lab) planetFile(cluster string) string {
	return filepath.Join(l.cluster(cluster)[0].dir, "planet")
}

// planetIsComplete returns an error while Alice's planet lacks an endpoint.
func (l *lab) planetIsComplete() error {
	planet, err := readPlanet(l.planetFile(alice))
	if err != nil {
		return err
	}
	listed := map[netip.AddrPort]bool{}
	for _, root := range planet.Roots {
		for _, endpoint := range root.Endpoints {
			listed[endpoint] = true
		}
	}
	for _, m := range l.fleet() {
		for _, endpoint := range m.endpoints() {
			if !listed[endpoint] {
				return fmt.Errorf("the planet lacks %v of %s", endpoint, m.Name)
			}
		}
	}
	return nil
}

func readPlanet(file string) (*vl1.World, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	planet, _, err := vl1.DecodeWorld(data)
	return planet, err
}

// fleet returns the members of Alice and Bob.
func (l *lab) fleet() []*member { return append(l.cluster(alice), l.cluster(bob)...) }
