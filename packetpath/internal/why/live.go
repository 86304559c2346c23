package why

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

const askAgain = "ask again in two minutes; rootctl status shows whether all servers are up and upgraded"

func (d *diagnosis) reportOf(p *Party) *Report {
	if p == d.Sender {
		return &d.seen.Sender
	}
	return &d.seen.Receiver
}

// devices asks both devices. Test packets go out only if the rules pass the connection: the root must not open what they close.
func (d *diagnosis) devices() bool {
	d.dropped, d.passed = d.judge()
	d.chooseSenderTests()
	d.seen = d.world.Observe(&d.flow, d.dropped == "")
	if d.route != nil && d.seen.Sender.InLAN {
		return d.outside(&Route{Target: d.route.Target, LeftOut: IsInLAN})
	}
	for _, p := range d.parties() {
		r := d.reportOf(p)
		if c := d.unwell(p, r); c != nil {
			return d.fail("device", d.aboutGateway(c))
		}
		switch {
		case r.Failure != "" && r.Seen.Has(Alive):
			d.skip("device", fmt.Sprintf("%s answers, but %s", p, r.Failure), askAgain)
		case r.Failure != "":
			d.skip("device", fmt.Sprintf("%s was not reached: %s", p, r.Failure), askAgain)
		case r.FormerRules:
			why := fmt.Sprintf("%s still has the rules from before the first policy, until all devices have its tags", p)
			d.skip("device", why, "ask again in half a minute")
		case r.Missed:
			why := fmt.Sprintf("%s had missed its last configuration, and got it from this check", p)
			d.skip("device", why, "try the connection again; if devices often miss configurations, their paths lose large UDP packets")
		case r.Ahead:
			d.skip("device", fmt.Sprintf("server %s has newer settings for %s than this server", r.Member, p), "ask that server")
		default:
			d.pass("device", "%s answers server %s, and has confirmed the current configuration and rules", p, r.Member)
		}
	}
	return true
}

// unwell returns why a device cannot take part, or nil.
func (d *diagnosis) unwell(p *Party, r *Report) *cause {
	c := &cause{at: p}
	switch {
	case r.Failure != "", r.Seen.Has(Configured):
		return nil
	case !r.Seen.Has(Alive) && p.Stranger:
		c.kind, c.finding = admin.CausePlanet, fmt.Sprintf("the root does not know %s: it has another planet, or has long been offline", p)
		c.hint, c.command = "run the install command of an invitation on it, which installs the planet file", d.command("invite NETWORK")
	case !r.Seen.Has(Alive):
		c.kind, c.finding = admin.CauseSilent, fmt.Sprintf("%s does not answer now", p)
		if !r.Reaches {
			c.finding += ": no server has seen it in the last minutes"
		}
		if p.DownMember != "" {
			c.finding += fmt.Sprintf("; its last server, %s, is down", p.DownMember)
		}
		c.hint = "check that it is on and online, that ZeroTier runs there, and that it still has the planet of this root"
		if p == d.Sender && slices.ContainsFunc(d.Routes, func(r Route) bool { return r.Target.Bits() == 0 && r.LeftOut == Given }) {
			c.hint += "; on Linux with allowDefault=1, rp_filter=1 drops all packets from the root, so set net.ipv4.conf.all.rp_filter=2"
		}
		c.command = "zerotier-cli peers"
	case r.Behind:
		c.kind = admin.CauseOldConfig
		c.finding = fmt.Sprintf("%s has an old configuration: its server, %s, lacks the last changes", p, r.Member)
		c.hint, c.command = "that server is cut off from the leader, or cannot write to its disk", "rootctl status"
	case !r.Seen.Has(Joined):
		c.kind, c.finding = admin.CauseNotJoined, fmt.Sprintf("%s answers, but it has left this network", p)
		c.hint, c.command = "join the network on the device", "zerotier-cli join "+d.Network.ID.String()
	default:
		c.kind = admin.CauseOldConfig
		c.finding = fmt.Sprintf("%s answers small packets, but does not confirm the current configuration, so it keeps an old one", p)
		c.hint = fmt.Sprintf("look for something that drops large UDP packets between server %s and the device, such as a tunnel", r.Member)
	}
	return c
}

// mostQuiet is a little more than the second after which a client answers the next [Flow.Challenge].
const mostQuiet = 1600 * time.Millisecond

// packets follows the test packets.
func (d *diagnosis) packets() bool {
	if slices.ContainsFunc(d.parties(), func(p *Party) bool { return !d.reportOf(p).Seen.Has(Configured) }) {
		d.note("packets", admin.CheckNotMade, "test packets need both devices")
		return true
	}
	for _, p := range d.parties() {
		if why := d.reportOf(p).Untestable; why != "" {
			return d.skip("packets", fmt.Sprintf("%s got no test packets: %s", p, why), d.tryIt())
		}
	}
	for _, p := range d.parties() {
		if r := d.reportOf(p); r.Quiet > mostQuiet+r.RoundTrip { // its silence would look like a firewall
			return d.skip("packets", fmt.Sprintf("%s fell silent during the check, or went to another server", p), "ask again")
		}
	}
	if !d.interfaces() || !d.path() {
		return false
	}
	if d.out.Path != nil && !d.quality() {
		return false
	}
	return d.senderRoute() && d.answer() && d.senderFirewall()
}

func (d *diagnosis) tryIt() string {
	return fmt.Sprintf("try the connection to %s on %s", d.flow.Dest, d.Sender)
}

// setting returns the command for the setting that a client needs before it takes an address or a route.
func (d *diagnosis) setting(target netip.Prefix) string {
	name := "allowManaged"
	switch ip := target.Addr(); {
	case target.Bits() == 0:
		name = "allowDefault"
	case !ip.IsPrivate() && !netip.MustParsePrefix("100.64.0.0/10").Contains(ip):
		name = "allowGlobal"
	}
	return fmt.Sprintf("zerotier-cli set %s %s=1", d.Network.ID, name)
}

func (d *diagnosis) interfaces() bool {
	for i, p := range d.parties() {
		if d.reportOf(p).Seen.Has(HasAddress) {
			continue
		}
		ip := [2]netip.Addr{d.flow.Source, d.flow.Hop}[i]
		c := &cause{
			kind: admin.CauseNoAddress, at: p,
			finding: fmt.Sprintf("%s has its configuration, but its system does not answer for %s", p, ip),
			hint:    "on the device, allow ZeroTier to set the address, and check that its interface is up",
			command: d.setting(netip.PrefixFrom(ip, ip.BitLen())),
		}
		if ip == p.Unrecorded || slices.Contains(p.SharedAddresses, ip) {
			c.hint, c.command = "ZeroTier does not set this address; check the program that does, such as keepalived, on each holder", ""
		}
		return d.fail("interface", d.aboutGateway(c))
	}
	return true
}

func (d *diagnosis) path() bool {
	if d.receiver == nil {
		return d.pass("path", "server %s offers the service to %s", d.seen.Sender.Member, d.Sender)
	}
	untested := "" // the other direction may still show that the path is broken
	for _, way := range [2][2]*Party{{d.Sender, d.receiver}, {d.receiver, d.Sender}} {
		from, to := way[0], way[1]
		switch {
		case d.reportOf(to).Seen.Has(HearsPeer):
		case d.reportOf(from).Seen.Has(SendsToPeer):
			return d.fail("path", d.lost(from, to))
		case untested == "":
			untested = fmt.Sprintf("%s sent no test frame to %s", from, to)
		}
	}
	if untested != "" {
		return d.skip("path", untested, "check that the rules pass ARP and neighbour discovery")
	}
	d.notePlanets()
	d.out.Path = &admin.WhyPath{Relayed: d.seen.Sender.relayed() || d.seen.Receiver.relayed()}
	switch {
	case d.seen.FoundDeadPath && !d.seen.isLossy():
		const finding = "when the check began, %s sent its frames for %s on a dead path; the packets of the check have restored the path"
		return d.fail("path", &cause{
			kind: admin.CausePath, at: d.Sender, finding: fmt.Sprintf(finding, d.Sender, d.receiver),
			hint: fmt.Sprintf("try the connection again; if other devices use %s, watch it, so that all are reset when it restarts", d.receiver),
		})
	case d.out.Path.Relayed:
		d.out.Path.Members = slices.Compact([]string{d.seen.Sender.Member, d.seen.Receiver.Member})
		d.out.Path.Why = d.whyRelayed()
		return d.pass("path", "relayed through %s: %s", strings.Join(d.out.Path.Members, " and "), d.out.Path.Why)
	case d.OtherRoots || ((d.Sender.Upstream != nil || d.receiver.Upstream != nil) && !d.isJoined()):
		return d.pass("path", "frames arrive both ways: directly, or through a root outside this cluster")
	}
	return d.pass("path", "direct: frames arrive both ways, and no server relays them")
}

// lost explains frames that leave one device and are not accepted by the other.
func (d *diagnosis) lost(from, to *Party) *cause {
	if c := d.unjoined(); c != nil {
		return c
	}
	c := &cause{kind: admin.CausePath, at: from, finding: fmt.Sprintf("frames leave %s, but do not arrive at %s", from, to)}
	switch {
	case d.reportOf(to).Relayed != 0: // these packets are encrypted, and need not be the frames
		c.at = to
		c.finding += fmt.Sprintf(", although server %s relays packets from %s", d.reportOf(to).Member, from)
		c.hint = fmt.Sprintf("%s may have an old certificate or old tags of %s, or the frames take a dead direct path; "+
			"ask again, and restart ZeroTier on both if this stays", to, from)
	default:
		c.finding += ", and no server is asked to relay them"
		c.hint = fmt.Sprintf("%s uses a dead direct path, or another root; wait a few minutes, or restart ZeroTier on it", from)
	}
	return c
}

func (d *diagnosis) whyRelayed() string {
	for _, p := range d.parties() {
		if d.reportOf(p).TCP {
			return fmt.Sprintf("%s reaches the root by TCP, because its UDP is blocked", p)
		}
	}
	var shareVersion, shareAddress bool
	for _, a := range d.seen.Sender.Endpoints {
		for _, b := range d.seen.Receiver.Endpoints {
			shareVersion, shareAddress = shareVersion || a.Is4() == b.Is4(), shareAddress || a == b
		}
	}
	switch {
	case shareAddress:
		return "both are behind one public address, and have found no direct path inside or through its router"
	case !shareVersion && len(d.seen.Sender.Endpoints) > 0 && len(d.seen.Receiver.Endpoints) > 0:
		return "one has only IPv4, and the other only IPv6"
	}
	if nats := d.describeNATs(); nats != "" {
		return nats + "; opening UDP port 9993 to one of them helps"
	}
	return "no direct path came about; usually a NAT or a firewall prevents it, and opening UDP port 9993 to one of them helps"
}

// senderRoute checks that the system of the sender uses the route that the network has for it.
func (d *diagnosis) senderRoute() bool {
	seen := d.seen.Sender.Seen
	c := &cause{kind: admin.CauseNoRoute, at: d.Sender}
	switch {
	case seen.Has(RoutesElsewhere):
		c.finding = fmt.Sprintf("the system of %s sends packets for %s to another device than the network says", d.Sender, d.flow.Dest)
		c.hint = "it has an old route, or one that was set by hand; remove that, or restart ZeroTier on it"
	case d.route != nil && seen.Has(PingsHop) && !seen.HasAny(PingsDest|ResetsDest):
		c.finding = fmt.Sprintf("%s answers its gateway, but its system sends nothing for %s into this network", d.Sender, d.flow.Dest)
		c.hint = "on the device, allow ZeroTier to set the route; if it is allowed, another route or a firewall there comes first"
		c.command = d.setting(d.route.Target)
	default:
		return true
	}
	return d.fail("sender", c)
}

func (d *diagnosis) answer() bool {
	if d.receiver == nil {
		return d.service()
	}
	seen := d.seen.Receiver.Seen
	switch {
	case d.seen.Receiver.LinkOnly:
		return d.skip("answer", fmt.Sprintf("%s runs Android, whose app cannot take test packets", d.receiver), d.tryIt())
	case d.Internet && seen.Has(Forwards):
		why := fmt.Sprintf("the exit node %s forwards, but no packet was sent beyond it", d.receiver)
		return d.skip("answer", why, "name a public IP address to test the whole way")
	case seen.Has(Open) && d.seen.Sender.Seen.Has(GetsAnswer):
		return d.pass("answer", "%s answers %s from %s, and the answer arrives", d.out.To, d.Traffic, d.flow.Source)
	case seen.Has(Open):
		return d.fail("answer", &cause{
			kind: admin.CausePath, at: d.Sender, finding: fmt.Sprintf("%s answers, but %s does not accept the answer", d.out.To, d.Sender),
			hint: "it may have old tags of the other device, or the path loses packets; ask again",
		})
	case seen.Has(Closed):
		return d.fail("answer", &cause{
			kind: admin.CauseClosed, at: d.Device, finding: fmt.Sprintf("%s refuses %s", d.out.To, d.Traffic),
			hint: fmt.Sprintf("start the program, and let it listen at %s; if it does, a firewall rejects the port", d.flow.Dest),
		})
	case !seen.HasAny(Answers) && d.Protocol == UDP && (d.route == nil || seen.Has(Forwards)):
		return d.skip("answer", fmt.Sprintf("%s does not answer a test datagram, which an open UDP port need not do", d.out.To), d.tryIt())
	case d.flow.routed():
		return d.fail("answer", d.behindGateway(seen))
	}
	verb := "drops"
	if seen.Has(Rejected) {
		verb = "rejects"
	}
	return d.fail("answer", &cause{
		kind: admin.CauseFirewall, at: d.receiver,
		finding: fmt.Sprintf("a firewall on %s %s %s from %s", d.receiver, verb, d.Traffic, d.flow.Source),
		hint:    "allow it on the ZeroTier interface; if it is allowed, look for a route on the device that leads the answer elsewhere",
	})
}

// behindGateway explains why a host in a routed network does not answer.
func (d *diagnosis) behindGateway(seen Seen) *cause {
	c := &cause{kind: admin.CauseHost, at: d.receiver}
	switch {
	case seen.Has(HasDest):
		c.kind = admin.CauseFirewall
		c.finding = fmt.Sprintf("%s is an address of the gateway %s itself, whose firewall drops %s to it", d.flow.Dest, d.receiver, d.Traffic)
		c.hint = fmt.Sprintf("a gateway closes its own addresses; use %s, or run this invitation on it to open the address", d.flow.Hop)
		c.command = d.command("invite NETWORK --gateway %s/32", d.flow.Dest)
	case seen.Has(Rejected):
		c.kind, c.hint = admin.CauseFirewall, "allow it on the gateway and on the host"
		c.finding = fmt.Sprintf("a firewall on the gateway %s or behind it rejects %s to %s", d.receiver, d.Traffic, d.flow.Dest)
	case seen.Has(NoHost):
		c.finding = fmt.Sprintf("the gateway %s reports that it does not reach %s", d.receiver, d.flow.Dest)
		c.hint = "check that the host is on, and that the gateway is connected to its network"
	case seen.Has(Forwards):
		c.finding = fmt.Sprintf("the gateway %s routes packets, but %s does not answer %s", d.receiver, d.flow.Dest, d.Traffic)
		c.hint = "the host is off, a firewall on it or on the gateway drops the packet, or the gateway does not masquerade"
	default:
		c.kind = admin.CauseGateway
		c.finding = fmt.Sprintf("the gateway %s answers, but does not forward packets to %s", d.receiver, d.flow.Dest)
		c.hint, c.command = "turn on forwarding on the gateway, and check its firewall", "sysctl -w net.ipv4.ip_forward=1"
		if d.flow.Dest.Is6() {
			c.hint += "; if the address is one of the gateway's own, open it by an invitation for that address"
			c.command = "sysctl -w net.ipv6.conf.all.forwarding=1"
		}
	}
	return c
}

// IsForwarded reports whether a service passes traffic on to a target.
func IsForwarded(s *admin.NetworkService, t Traffic) bool {
	return slices.ContainsFunc(s.Forwards, func(f admin.ServiceForward) bool { return fmt.Sprint(f.Protocol, "/", f.Port) == t.String() })
}

func (d *diagnosis) service() bool {
	const dnsPort = 53
	switch forwarded := IsForwarded(d.Service, d.Traffic); {
	case !forwarded && (d.Protocol == ICMP || d.Service.DNS && d.Port == dnsPort):
		return d.pass("answer", "servers answer %s for %s themselves", d.Traffic, d.Service.Name)
	case !forwarded:
		return d.fail("answer", &cause{
			kind: admin.CauseClosed, finding: fmt.Sprintf("the service %s has no forward for %s", d.Service.Name, d.Traffic),
			hint: "add one, or use a port that it has", command: d.command("service list NETWORK"),
		})
	}
	tried := slices.DeleteFunc(slices.Clone(d.seen.Targets), func(t Target) bool { return t.To == "" })
	good := slices.IndexFunc(tried, func(t Target) bool { return t.Failure == "" })
	switch {
	case len(tried) == 0:
		return d.skip("answer", "no server that has a target for the port has tried it", askAgain)
	case good < 0:
		t := tried[0]
		return d.fail("answer", &cause{
			kind: admin.CauseHost, hint: "start the program, or correct the forward",
			finding: fmt.Sprintf("the target %s of %s does not answer server %s: %s", t.To, d.Service.Name, t.Member, t.Failure),
		})
	case d.Protocol == UDP:
		why := fmt.Sprintf("the target %s does not refuse a datagram, which is all that UDP shows", tried[good].To)
		return d.skip("answer", why, d.tryIt())
	}
	return d.pass("answer", "the target %s answers server %s", tried[good].To, tried[good].Member)
}

// senderFirewall is last, because its failure proves nothing: a firewall that ignores strangers still lets its own connections out.
func (d *diagnosis) senderFirewall() bool {
	hint := fmt.Sprintf("if the connection fails, the cause is on %s: its firewall, or another route to %s", d.Sender, d.flow.Dest)
	if d.route != nil {
		hint += "; to use the route, it needs " + d.setting(d.route.Target)
	}
	switch seen := d.seen.Sender.Seen; {
	case !d.flow.testsSender():
		why := fmt.Sprintf("the rules allow no packet that %s would answer, so its firewall and its routes are unknown", d.Sender)
		return d.skip("sender", why, hint)
	case d.seen.Sender.LinkOnly:
		return d.skip("sender", fmt.Sprintf("%s runs Android, whose app cannot take test packets", d.Sender), hint)
	case !seen.HasAny(PingsDest | ResetsDest):
		return d.skip("sender", fmt.Sprintf("%s ignores test packets, so its firewall and its routes are unknown", d.Sender), hint)
	case d.Protocol == TCP && !seen.Has(ResetsDest):
		return d.skip("sender", fmt.Sprintf("%s answers a ping, but its firewall drops a test packet of %s", d.Sender, d.Traffic), hint)
	}
	d.pass("sender", "%s routes %s into this network", d.Sender, d.flow.Dest)
	unseen := "large packets; a firewall on %s that blocks outgoing connections; whether its programs choose another source " +
		"address than %s or another route, as with a second address or another VPN; whether the devices had old tags before this check"
	if d.receiver == nil || d.route != nil {
		unseen = "loss and delay on the way to the destination; " + unseen
	}
	d.note("other", admin.CheckNotMade, fmt.Sprintf(unseen, d.Sender, d.flow.Source))
	return true
}
