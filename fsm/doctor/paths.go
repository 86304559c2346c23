package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

const (
	tcpWait    = time.Second      // for any answer to a TCP connection
	clockLimit = 10 * time.Second // largest tolerated difference between two clocks
)

// path is the result of probing one endpoint.
type path struct {
	root   vl1.Identity
	at     netip.AddrPort
	answer probe.Answer
	err    error // nil: the root answers
	alive  bool  // no answer to the HELLO, but the machine answers TCP
}

// paths are the results for all endpoints of a planet.
type paths struct {
	planet  *vl1.World
	here    surroundings
	all     []*path
	mapped  []netip.AddrPort // addresses of one socket here, as several endpoints see it; empty: not behind a NAT, or unknown
	members *admin.Members   // nil: unknown
	stopped []netip.Addr     // addresses of this machine if its rootd is stopped, which explains why their endpoints are silent
}

// probeAll sends a HELLO to all endpoints.
func probeAll(ctx context.Context, planet *vl1.World, self *vl1.SecretIdentity, around surroundings) (*paths, error) {
	if self == nil {
		var err error
		if self, err = vl1.NewHasher().Generate(); err != nil {
			return nil, fmt.Errorf("make an identity: %w", err)
		}
	}
	p := &paths{planet: planet, here: around}
	for _, r := range planet.Roots {
		for _, at := range r.Endpoints {
			p.all = append(p.all, &path{root: r.Identity, at: at})
		}
	}
	prober := probe.New(func(to netip.AddrPort) (net.Conn, error) { return dial(to, 0) })
	prober.UseIdentity(self)
	var wg sync.WaitGroup
	for _, to := range p.all {
		wg.Go(func() {
			if to.answer, to.err = prober.Examine(ctx, to.root, to.at); to.err == nil || errors.Is(to.err, probe.ErrNoRoute) {
				return
			}
			if to.alive = answersTCP(ctx, to.at); to.alive && to.reason() == silent {
				to.answer, to.err = prober.Examine(ctx, to.root, to.at) // a busy root may need seconds to check a new identity
			}
		})
	}
	wg.Wait()
	p.findNAT(ctx, self)
	return p, ctx.Err()
}

// dial opens a UDP socket like that of a client: large datagrams may be fragmented. Port 0 selects any port.
func dial(to netip.AddrPort, port int) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.UDPAddr{Port: port}, Control: allowFragments}
	c, err := d.Dial("udp", to.String())
	if err != nil {
		return nil, err
	}
	reportRefusals(c.(*net.UDPConn))
	return c, nil
}

// answersTCP reports whether there is a machine at an address. A refused connection is an answer, too.
func answersTCP(ctx context.Context, at netip.AddrPort) bool {
	ctx, cancel := context.WithTimeout(ctx, tcpWait)
	defer cancel()
	c, err := new(net.Dialer).DialContext(ctx, "tcp", at.String())
	if err == nil {
		_ = c.Close()
	}
	return err == nil || isAny(err, syscall.ECONNREFUSED)
}

// findNAT sends a HELLO to two endpoints from the same local port. A symmetric NAT maps it to a different port or address for each.
func (p *paths) findNAT(ctx context.Context, self *vl1.SecretIdentity) {
	var to []*path
	for _, t := range p.all {
		behind := t.err == nil && t.at.Addr().Is4() && t.answer.SeenAt.IsValid() && t.answer.SeenAt.Addr() != t.answer.Local.Addr()
		if behind && !p.isProxied(t) && !slices.ContainsFunc(to, func(o *path) bool { return o.at.Addr() == t.at.Addr() }) && len(to) < 2 {
			to = append(to, t)
		}
	}
	if len(to) < 2 {
		return
	}
	port := 0
	prober := probe.New(func(to netip.AddrPort) (net.Conn, error) {
		c, err := dial(to, port)
		if err == nil {
			port = c.LocalAddr().(*net.UDPAddr).Port
		}
		return c, err
	})
	prober.UseIdentity(self)
	for _, t := range to {
		ok, _, err := prober.Exchange(ctx, t.root, t.at)
		if err != nil {
			p.mapped = nil
			return
		}
		p.mapped = append(p.mapped, ok.SeenAt)
	}
}

// Reasons for a missing answer.
type reason int

const (
	silent   reason = iota
	noRoute         // from this machine
	denied          // by a firewall of this machine
	refused         // by the remote machine: nothing listens on the port
	rejected        // by a router
)

func (r reason) String() string {
	return [...]string{silent: "no answer", noRoute: "no route from here", denied: "the firewall here refuses it", refused: "nothing listens", rejected: "rejected on the way"}[r]
}

func (p *path) reason() reason {
	switch err := p.err; {
	case isAny(err, syscall.EPERM, syscall.EACCES):
		return denied
	case errors.Is(err, probe.ErrNoRoute):
		return noRoute
	case isAny(err, syscall.ECONNREFUSED, syscall.ECONNRESET): // the second on Windows
		return refused
	case isAny(err, syscall.EHOSTUNREACH, syscall.ENETUNREACH):
		return rejected
	}
	return silent
}

// judge returns the problems between this machine and the roots, causes before consequences.
func (p *paths) judge() (found []Finding) {
	answered, lost := pick(p.all, func(t *path) bool { return t.err == nil })
	lost = slices.DeleteFunc(lost, func(t *path) bool { return slices.Contains(p.stopped, t.at.Addr()) })
	forwarded, lost := pick(lost, p.isForwarded)
	found = p.judgeForwarded(forwarded, answered)
	switch {
	case len(answered)+len(lost) == 0 && len(p.all) > 0:
		return found
	case len(p.all) == 0:
		return []Finding{finding("planet", Problem, "The planet names no endpoint of a root.", "make another one: rootctl planet make --help")}
	case len(answered) == 0 && len(forwarded) > 0: // the member on this machine runs, so not all roots are down
		return append(found, p.judgeSilent(slices.DeleteFunc(lost, func(t *path) bool { return t.reason() == noRoute }), nil)...)
	case len(answered) == 0:
		return []Finding{p.explainNoAnswer(lost)}
	}
	found = slices.Concat(found, p.judgePlanet(answered), p.judgeProxies(answered))
	var single []*path
	for _, v4 := range []bool{true, false} {
		is := func(t *path) bool { return t.at.Addr().Is4() == v4 }
		here, _ := pick(answered, is)
		gone, _ := pick(lost, func(t *path) bool { return is(t) && t.reason() != noRoute })
		if len(here) == 0 && len(gone) > 0 {
			found = append(found, deadFamily(v4, gone))
			continue
		}
		single = append(single, gone...)
	}
	found = append(found, p.judgeSilent(single, answered)...)
	found = append(found, p.judgeSizes(answered)...)
	found = append(found, judgeClocks(answered)...)
	if len(p.mapped) == 2 && p.mapped[0] != p.mapped[1] {
		found = append(found, finding(
			"nat", Warning,
			fmt.Sprintf("This network has a symmetric NAT: one port here is %s for one root and %s for another. Most devices reach this one through the root only, which is slower.", p.mapped[0], p.mapped[1]),
			"switch on UPnP or NAT-PMP in the router, or forward UDP port 9993 to this machine"))
	}
	return found
}

func pick(all []*path, f func(*path) bool) (yes, no []*path) {
	for _, t := range all {
		if f(t) {
			yes = append(yes, t)
		} else {
			no = append(no, t)
		}
	}
	return yes, no
}

func list(all []*path) string {
	texts := make([]string, len(all))
	for i, t := range all {
		texts[i] = t.at.String()
	}
	return human.List(texts, 4)
}

// ports names the UDP ports of endpoints.
func ports(all []*path) string {
	var texts []string
	for _, t := range all {
		if s := fmt.Sprint(t.at.Port()); !slices.Contains(texts, s) {
			texts = append(texts, s)
		}
	}
	if len(texts) == 1 {
		return "port " + texts[0]
	}
	return "ports " + strings.Join(texts, " and ")
}

// explainNoAnswer explains why no root answers at all.
func (p *paths) explainNoAnswer(lost []*path) Finding {
	by := func(r reason) []*path {
		yes, _ := pick(lost, func(t *path) bool { return t.reason() == r })
		return yes
	}
	routed, _ := pick(lost, func(t *path) bool { return t.reason() != noRoute })
	alive, _ := pick(lost, func(t *path) bool { return t.alive })
	switch {
	case len(routed) == 0:
		return finding("offline", Problem, "This machine has no route to a root.", "connect it to a network, or repair its default route: "+here.routes)
	case len(by(denied)) > 0:
		return finding("firewall", Problem, "The firewall of this machine refuses UDP to "+list(by(denied))+".", "allow outgoing UDP to "+ports(routed))
	case len(by(refused)) > 0:
		return finding("down", Problem, "No root runs at "+list(by(refused))+": the machine answers, but nothing listens on UDP "+ports(by(refused))+".", "start rootd there: sudo systemctl start rootd")
	case len(alive) > 0:
		return finding(
			"udp", Problem,
			"UDP is blocked: no root answers it, but TCP passes to "+list(alive)+".",
			"allow outgoing UDP to "+ports(routed)+" in the firewall of this network. If other networks do not reach the root either, open the port at the root")

	}
	f := finding(
		"unreachable", Problem,
		"Nothing answers at "+list(routed)+", neither UDP nor TCP.",
		"check the internet connection here. If it works, the root is down, or has new addresses: then copy its current planet "+
			"to this machine. If the root is behind the same router, the router may not forward from inside (hairpin)")

	if w := datadir.EndpointWarnings([]netip.AddrPort{routed[0].at}); len(w) > 0 {
		f.Fix = w[0]
	}
	return f
}

// deadFamily explains why the endpoints of one IP family are silent while those of the other one answer.
func deadFamily(v4 bool, lost []*path) Finding {
	name, kind, other := "IPv6", "ipv6", "IPv4"
	if v4 {
		name, kind, other = other, "ipv4", name
	}
	if alive, _ := pick(lost, func(t *path) bool { return t.alive }); len(alive) > 0 {
		return finding(
			kind, Warning,
			fmt.Sprintf("UDP over %s is blocked: no root answers it, but TCP passes to %s.", name, list(alive)),
			fmt.Sprintf("allow UDP over %s to %s, as over %s", name, ports(lost), other))
	}
	return finding(
		kind, Warning,
		fmt.Sprintf("%s is configured here, but does not work: nothing answers at %s. Devices lose time with it.", name, list(lost)),
		fmt.Sprintf("repair %s in this network, or switch it off. If other networks do not reach these addresses either, repair it at the root", name))
}

// judgeSilent explains why endpoints are silent while others of their family answer. Those with the same cause share a finding.
func (p *paths) judgeSilent(lost, answered []*path) (found []Finding) {
	lost = slices.DeleteFunc(lost, func(t *path) bool {
		m := p.owner(t.at)
		if m == nil {
			return false
		}
		i := slices.IndexFunc(m.Reach, func(r admin.Reach) bool { return r.Endpoint == t.at })
		// Skip it if it is reported already, or if only this network has no route. A single blocked port is still reported.
		return m.Status != admin.StatusUp || i >= 0 && m.Reach[i].OK && workingPort(t, answered) == 0
	})
	for len(lost) > 0 {
		t := lost[0]
		other := workingPort(t, answered)
		private := datadir.EndpointWarnings([]netip.AddrPort{t.at})
		var same []*path
		same, lost = pick(lost, func(o *path) bool {
			return o.root == t.root && o.reason() == t.reason() && o.alive == t.alive && o.at.Port() == t.at.Port() && workingPort(o, answered) == other &&
				(len(private) > 0) == (len(datadir.EndpointWarnings([]netip.AddrPort{o.at})) > 0)
		})
		f := Finding{Kind: "endpoint", Severity: Warning}
		if !slices.ContainsFunc(answered, func(o *path) bool { return o.root == t.root }) {
			f.Severity = Problem
		}
		switch why := t.reason(); {
		case why == denied:
			f.Kind, f.Text, f.Fix = "firewall", "The firewall of this machine refuses UDP to "+list(same)+".", "allow outgoing UDP to "+ports(same)
		case why == refused:
			f.Text, f.Fix = "Nothing listens at "+list(same)+": rootd does not run there, or has another port.", "start rootd there, or correct its settings listen and endpoints"
		case other != 0:
			f.Kind, f.Text = "port", fmt.Sprintf("UDP does not pass to %s, but to port %d there it does.", list(same), other)
			f.Fix = fmt.Sprintf("open UDP port %d in the firewall of this network, or of the root if no other network reaches it. Until then devices use the other port", t.at.Port())
		case t.alive:
			f.Text = fmt.Sprintf("Root %s does not answer at %s, but the machine does.", t.root.Address, list(same))
			f.Fix = "open UDP " + ports(same) + " in the firewall of that machine"
		case len(private) > 0:
			f.Text, f.Fix = fmt.Sprintf("Root %s does not answer at %s.", t.root.Address, list(same)), private[0]
		default:
			f.Text = fmt.Sprintf("Nothing answers at %s of root %s.", list(same), t.root.Address)
			f.Fix = "start that machine, or repair its network. If it is permanently gone: rootctl server remove"
		}
		found = append(found, f)
	}
	return found
}

// workingPort returns another port at which the machine of a silent endpoint answers, or 0.
func workingPort(t *path, answered []*path) uint16 {
	for _, o := range answered {
		if o.at.Addr() == t.at.Addr() {
			return o.at.Port()
		}
	}
	return 0
}

// owner returns the member with an endpoint, nil if it is unknown.
func (p *paths) owner(at netip.AddrPort) *admin.Member {
	if p.members != nil {
		for i := range p.members.Members {
			if m := &p.members.Members[i]; slices.Contains(m.Endpoints, at) {
				return m
			}
		}
	}
	return nil
}

// judgePlanet compares the planet with those that the members have.
func (p *paths) judgePlanet(answered []*path) []Finding {
	newest, oldest := p.planet.Timestamp, uint64(0)
	for _, t := range answered {
		r := t.answer.Report
		if r == nil || r.PlanetID == 0 {
			continue
		}
		if r.PlanetID != p.planet.ID {
			return []Finding{finding(
				"planet", Problem,
				fmt.Sprintf("The root at %s has another planet (%016x) than this one (%016x), so devices with this one never get an update.", t.at, r.PlanetID, p.planet.ID),
				"copy the planet of the root to the devices again: rootctl help clients.md")}
		}
		newest = max(newest, r.PlanetTimestamp)
		if oldest == 0 || r.PlanetTimestamp < oldest {
			oldest = r.PlanetTimestamp
		}
	}
	date := func(ms uint64) string { return time.UnixMilli(int64(ms)).UTC().Format("2006-01-02 15:04:05Z") }
	switch {
	case oldest == 0 || oldest == newest && p.planet.Timestamp == newest:
		return nil
	case oldest == newest:
		return []Finding{finding(
			"planet", Warning,
			fmt.Sprintf("This planet is from %s, the roots have one from %s.", date(p.planet.Timestamp), date(newest)),
			"devices take the new one from the root within minutes. For new devices, copy it again")}

	}
	return []Finding{finding(
		"planet", Warning,
		fmt.Sprintf("The servers have different planets, from %s and from %s.", date(oldest), date(newest)),
		"wait two minutes, as after a change; then see rootctl server list for servers that are cut off")}
}

// judgeSizes finds paths on which small datagrams pass and large ones do not.
func (p *paths) judgeSizes(answered []*path) []Finding {
	small, _ := pick(answered, func(t *path) bool { return t.answer.Largest > 0 && t.answer.Largest < vl1.MTU })
	large, _ := pick(answered, func(t *path) bool { return t.answer.Largest == vl1.MTU })
	if len(small) == 0 {
		return nil
	}
	t := slices.MinFunc(small, func(a, b *path) int { return cmp.Compare(a.answer.Largest, b.answer.Largest) })
	headers := 28 // of IP and UDP
	if !t.at.Addr().Is4() {
		headers = 48
	}
	f := finding(
		"mtu", Problem,
		fmt.Sprintf("Packets of more than %d bytes are lost on the way to %s. Pings pass, but transfers hang.", t.answer.Largest+headers, list(small)),
		"lower the MTU of the network interface: "+fmt.Sprintf(here.mtu, interfaceOf(t.answer.Local.Addr()), t.answer.Largest+headers))

	if len(large) > 0 {
		f.Fix = fmt.Sprintf("lower the MTU of the network interface at %s to %d, because other roots are reached with full packets", t.at.Addr(), t.answer.Largest+headers)
	}
	return []Finding{f}
}

// interfaceOf names the interface with an address, "eth0" if it is unknown.
func interfaceOf(a netip.Addr) string {
	all, _ := net.Interfaces()
	for _, i := range all {
		addrs, _ := i.Addrs()
		for _, has := range addrs {
			if p, err := netip.ParsePrefix(has.String()); err == nil && p.Addr().Unmap() == a.Unmap() {
				return i.Name
			}
		}
	}
	return "eth0"
}

// judgeClocks compares the members' clocks with the local one. If several members agree, it can name the clock that is wrong.
func judgeClocks(answered []*path) []Finding {
	ahead := map[string]time.Duration{}
	for _, t := range answered {
		if r := t.answer.Report; r != nil {
			ahead[t.root.Address.String()+" "+r.Member] = t.answer.Ahead.Round(time.Second)
		}
	}
	wrong := slices.DeleteFunc(slices.Sorted(maps.Keys(ahead)), func(who string) bool { return ahead[who].Abs() <= clockLimit })
	const fix = "switch on time synchronization there: sudo timedatectl set-ntp true" // on a server
	direction := func(d time.Duration) string {
		if d < 0 {
			return fmt.Sprintf("%v behind", -d)
		}
		return fmt.Sprintf("%v ahead", d)
	}
	switch {
	case len(wrong) == 0:
		return nil
	case len(wrong) == len(ahead) && len(wrong) > 1:
		return []Finding{finding("clock", Warning, fmt.Sprintf("The clock of this machine is wrong: it is %s of the servers.", direction(-ahead[wrong[0]])), "switch on time synchronization here: "+here.clock)}
	case len(wrong) == len(ahead):
		return []Finding{finding("clock", Warning, fmt.Sprintf("The clock of server %s is %s of the one here. One of them is wrong.", strings.Fields(wrong[0])[1], direction(ahead[wrong[0]])), "switch on time synchronization on both machines. Here: "+here.clock)}
	}
	var found []Finding
	for _, who := range wrong {
		found = append(found, finding("clock", Warning, fmt.Sprintf("The clock of server %s is wrong: it is %s.", strings.Fields(who)[1], direction(ahead[who])), fix))
	}
	return found
}

// endpoints converts the paths for the report.
func (p *paths) endpoints() []Endpoint {
	all := make([]Endpoint, len(p.all))
	for i, t := range p.all {
		e := Endpoint{Root: t.root.Address, Endpoint: t.at, Answers: t.err == nil}
		if m := p.owner(t.at); m != nil {
			e.Member = m.Name
		}
		if t.err != nil {
			e.Error = t.reason().String()
			all[i] = e
			continue
		}
		a := &t.answer
		e.RTTMillis, e.SeenAt = float64(a.RoundTrip.Microseconds())/1000, a.SeenAt
		if a.Major != 0 || a.Minor != 0 || a.Revision != 0 {
			e.Version = fmt.Sprintf("%d.%d.%d", a.Major, a.Minor, a.Revision)
		}
		if a.Report != nil {
			e.Member, e.Planet = a.Report.Member, a.Report.PlanetTimestamp
		}
		all[i] = e
	}
	return all
}
