package why

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// Question is a connection whose names are resolved.
type Question struct {
	Traffic
	Network *admin.Network
	Root    vl1.Address
	Sender  *Party
	// The destination is a device, a service, or only an IP address. With one of the first two, IP may select one of their addresses.
	Device  *Party
	Service *admin.NetworkService
	IP      netip.Addr
	// Internet stands for any public address. The check then ends at the exit node.
	Internet bool

	Routes     []Route // of the sender
	OtherRoots bool    // the planet has roots beside this cluster
}

// diagnosis is the state of [Diagnose]. Each check returns false if it has found the cause.
type diagnosis struct {
	*Question
	world    World
	out      *admin.Diagnosis
	flow     Flow
	receiver *Party // the other device, or the gateway; nil: a service
	route    *Route // through the gateway; nil: there is none
	seen     Observation
	dropped  string   // why the rules drop the connection; empty: they pass it
	passed   string   // the rule that accepts it
	open     []string // what could not be checked, and keeps the result from being OK
	openHint string
	caveat   string // follows "all is well"
}

// Diagnose makes one check after the other, and ends at the first cause.
func Diagnose(q *Question, world World) *admin.Diagnosis {
	d := &diagnosis{Question: q, world: world, receiver: q.Device}
	d.out = &admin.Diagnosis{From: q.Sender.String(), To: q.destination(), Protocol: q.Traffic.String(), Checks: []admin.WhyCheck{}}
	d.flow = Flow{Traffic: q.Traffic, Network: q.Network.ID, Root: q.Root, Sender: q.Sender.Address, Receiver: q.Root}
	d.flow.EndsAtGateway = q.Internet
	for _, check := range []func() bool{d.access, d.addresses, d.routes, d.devices, d.rules, d.packets} {
		if !check() {
			return d.out
		}
	}
	if len(d.open) > 0 {
		d.out.Cause, d.out.Hint, d.out.Command = admin.CauseUnknown, d.openHint, ""
		d.out.Finding = "no cause was found, but not everything could be checked: " + strings.Join(d.open, "; ")
		return d.out
	}
	d.out.OK = true
	d.out.Finding = fmt.Sprintf("all is well: %s reaches %s on %s%s", d.out.From, d.out.To, d.out.Protocol, d.caveat)
	return d.out
}

func (q *Question) destination() string {
	switch {
	case q.Device != nil:
		return q.Device.String()
	case q.Service != nil:
		return q.Service.Name
	case q.Internet:
		return "the internet"
	}
	return q.IP.String()
}

// cause is why a check fails.
type cause struct {
	kind                   string
	at                     *Party // may be nil
	finding, hint, command string
}

func (d *diagnosis) note(what, result, detail string) {
	d.out.Checks = append(d.out.Checks, admin.WhyCheck{What: what, Result: result, Detail: detail})
}

func (d *diagnosis) pass(what, format string, args ...any) bool {
	d.note(what, admin.CheckPassed, fmt.Sprintf(format, args...))
	return true
}

// mostLate is the delay beyond which an answer that is missing may only be slow.
const mostLate = 500 * time.Millisecond

func (d *diagnosis) fail(what string, c *cause) bool {
	if c.at != nil && !c.at.Unlisted {
		d.out.Device = c.at.Address
	}
	if late := d.seen.Late; late > mostLate && what != "rules" { // all other checks after the observation wait for packets
		const text = "not certain, because the timers of this check were late by %.1f s: it seems that %s"
		c = &cause{kind: admin.CauseUnknown, finding: fmt.Sprintf(text, late.Seconds(), c.finding)}
		c.hint = "ask again when the servers are less busy"
	}
	d.note(what, admin.CheckFailed, c.finding)
	d.out.Cause, d.out.Finding, d.out.Hint, d.out.Command = c.kind, c.finding, c.hint, c.command
	return false
}

// skip records a check that could not be made. Later checks may still find a cause.
func (d *diagnosis) skip(what, why, hint string) bool {
	d.note(what, admin.CheckNotMade, why)
	d.open, d.openHint = append(d.open, why), cmp.Or(d.openHint, hint)
	return true
}

var plainName = regexp.MustCompile(`^\w[\w.-]*$`)

// command returns a line for a shell. NETWORK stands for the network.
func (d *diagnosis) command(format string, args ...any) string {
	network := d.Network.Name
	if !plainName.MatchString(network) {
		network = d.Network.ID.String()
	}
	return "rootctl network " + strings.Replace(fmt.Sprintf(format, args...), "NETWORK", network, 1)
}

// parties returns the sender, and the receiver unless it is a service.
func (d *diagnosis) parties() []*Party {
	if d.receiver == nil {
		return []*Party{d.Sender}
	}
	return []*Party{d.Sender, d.receiver}
}

func (d *diagnosis) access() bool {
	for _, p := range d.parties() {
		if c := d.keptOut(p); c != nil {
			return d.fail("access", c)
		}
	}
	if d.receiver == nil {
		return d.pass("access", "%s is authorized", d.Sender)
	}
	return d.pass("access", "%s and %s are authorized", d.Sender, d.receiver)
}

// keptOut returns why a device is not in the network, or nil.
func (d *diagnosis) keptOut(p *Party) *cause {
	c := &cause{at: p, kind: admin.CauseNotAuthorized, hint: "authorize it", command: d.command("device authorize NETWORK %s", p.Address)}
	neverAsked := p.Identity == "" && p.Upstream == nil
	switch {
	case p.Lapsed:
		c.kind, c.finding = admin.CauseAccessEnded, fmt.Sprintf("the access of %s has ended", p)
		c.hint = "its owner can sign in or use an invitation again, or you authorize it"
	case neverAsked && p.Stranger:
		c.kind = admin.CausePlanet
		c.finding = fmt.Sprintf("%s has never contacted this root: it has another planet, or has never been online", p)
		c.hint, c.command = "run the install command of an invitation on it, which installs the planet file", d.command("invite NETWORK")
	case p.Refused:
		c.finding = fmt.Sprintf("the access rules of the root refuse %s", p)
		c.hint, c.command = "change the access rules", "rootctl access"
	case neverAsked && (p.Authorized || p.Unlisted || p.Prepared):
		c.kind, c.finding = admin.CauseNotJoined, fmt.Sprintf("%s has never asked to join this network", p)
		c.hint, c.command = "join the network on the device", "zerotier-cli join "+d.Network.ID.String()
	case p.Waiting, p.Prepared, p.Unlisted:
		c.finding = fmt.Sprintf("%s is not authorized: it has asked to join, and waits", p)
	case !p.Authorized:
		c.finding = fmt.Sprintf("%s is not authorized: it was blocked", p)
		c.hint = "if that was a mistake, authorize it; it does not get the tags and the end of its invitation or sign-in back"
	case p.Unrecorded.IsValid() && d.Network.Policy != "":
		c.kind = admin.CauseNoAddress
		c.finding = fmt.Sprintf("%s uses the address %s, which the network has not given it, so the policy drops its packets", p, p.Unrecorded)
		c.hint = "record the address at each device that may hold it"
		c.command = d.command("device set NETWORK %s --add-shared-address %s", p.Address, p.Unrecorded)
	case len(p.CloneSources) > 0:
		c.kind, c.finding = admin.CauseCloned, fmt.Sprintf("two machines use the identity of %s, so neither is reached reliably", p)
		c.hint, c.command = admin.CloneHint, ""
	default:
		return nil
	}
	return c
}

func (d *diagnosis) addresses() bool {
	for _, p := range d.parties() {
		if len(p.IPs) == 0 {
			return d.fail("addresses", d.withoutAddress(p))
		}
	}
	d.flow.Source, d.flow.Dest = pair(d.Sender.IPs, d.destinations())
	if !d.flow.Source.IsValid() {
		return d.fail("addresses", &cause{
			kind: admin.CauseNoAddress, at: d.Sender, hint: "give both an IPv4 address, or both an IPv6 address",
			finding: fmt.Sprintf("%s has no address in the IP version of %s", d.Sender, d.out.To),
		})
	}
	d.out.Source, d.out.Dest = d.flow.Source, d.flow.Dest
	return d.pass("addresses", "from %s to %s", d.flow.Source, d.flow.Dest)
}

func (d *diagnosis) withoutAddress(p *Party) *cause {
	if len(p.Addresses) > 0 {
		return &cause{
			kind: admin.CauseNoRoute, at: p, hint: "add its subnet as a route without a gateway, or give it another address",
			finding: fmt.Sprintf("no route of the network covers %s, so %s does not get this address", p.Addresses[0], p),
		}
	}
	c := &cause{
		kind: admin.CauseNoAddress, at: p, hint: "give it one; if it has one by hand or by DHCP, enter that",
		command: d.command("device set NETWORK %s --address ADDRESS", p.Address),
	}
	reason := "the pools of the network have no free one"
	switch {
	case p.NoAutoAssign:
		reason = "it is set to get none from the pools"
	case len(d.Network.Pools) == 0 || !d.Network.Assign.IPv4 && !d.Network.Assign.IPv6:
		reason = "the network assigns none"
	}
	c.finding = fmt.Sprintf("%s has no IP address: %s", p, reason)
	return c
}

func (d *diagnosis) destinations() (all []netip.Addr) {
	switch {
	case d.Internet: // addresses for documentation, which no host has
		return []netip.Addr{netip.MustParseAddr("198.51.100.1"), netip.MustParseAddr("2001:db8::1")}
	case d.IP.IsValid():
		return []netip.Addr{d.IP}
	case d.Service != nil:
		return d.Service.Addresses
	}
	for _, p := range d.Device.IPs {
		all = append(all, p.Addr())
	}
	return all
}

// pair chooses the addresses of a connection. It prefers IPv4, and then two of one subnet.
func pair(sources []netip.Prefix, dests []netip.Addr) (source, dest netip.Addr) {
	best := 0
	for _, from := range sources {
		for _, to := range dests {
			score := 1
			if to.Is4() {
				score += 2
			}
			if from.Contains(to) {
				score++
			}
			if from.Addr().Is4() == to.Is4() && score > best {
				best, source, dest = score, from.Addr(), to
			}
		}
	}
	return source, dest
}

// ends returns the sender, the destination and the receiver of the frames, each with its one address of the flow.
func (d *diagnosis) ends() (from, dest, hop *admin.Device) {
	var receiver *admin.Device
	if d.receiver != nil {
		receiver = &d.receiver.Device
	} else {
		receiver, _ = d.Network.ServiceDevice(d.Service.Name, d.Root)
	}
	dest = only(receiver, d.flow.Dest)
	dest.Routed = d.route != nil
	return only(&d.Sender.Device, d.flow.Source), dest, only(receiver, d.flow.Hop)
}

// discovery returns the frame by which the sender finds the receiver, or "" if its client computes the answer.
func (d *diagnosis) discovery() string {
	id, assign, hop := d.Network.ID, d.Network.Assign, d.flow.Hop
	switch {
	case hop.Is4():
		return "arp"
	case assign.RFC4193 && id.RFC4193(0).Contains(hop), assign.SixPlane && id.SixPlane(0).Contains(hop):
		return ""
	}
	return "ndp"
}

// chooseSenderTests leaves out the test packets for the sender that the rules forbid.
func (d *diagnosis) chooseSenderTests() {
	from, dest, hop := d.ends()
	rules := d.Network.Explainer()
	mayPing := func(other *admin.Device) bool {
		verdicts, err := rules.Explain(other, from, []string{"icmp"})
		return err == nil && verdicts[0].Passes
	}
	d.flow.NoPing, d.flow.NoHopPing = !mayPing(dest), !mayPing(hop)
	if !d.flow.NoPing || d.Protocol == TCP {
		return
	}
	verdicts, _ := rules.Explain(from, dest, nil) // the common frames are valid
	for _, v := range verdicts {
		traffic, err := ParseTraffic(v.Frame)
		if err != nil || traffic.Protocol != TCP || !v.Passes {
			continue
		}
		if answer, err := rules.Answer(from, dest, v.Frame); err == nil && answer.Passes {
			d.flow.StrayPort = traffic.Port
			return
		}
	}
}

// judge applies the rules to all that the connection needs, and returns why they drop it. passed is the rule that accepts it.
func (d *diagnosis) judge() (dropped, passed string) {
	from, dest, hop := d.ends()
	frames := []string{d.Traffic.String()}
	if discovery := d.discovery(); discovery != "" {
		frames = append(frames, discovery)
	}
	for i, frame := range frames {
		to, name := dest, d.out.To
		if i > 0 {
			to, name = hop, (&Party{Device: *hop}).String()
		}
		there, err := d.Network.ExplainRules(from, to, []string{frame})
		if err != nil {
			return err.Error(), ""
		}
		if !there[0].Passes {
			return fmt.Sprintf("%s from %s to %s is dropped (%s)", frame, d.Sender, name, there[0].Why), ""
		}
		passed = cmp.Or(passed, there[0].Why)
		if back, _ := d.Network.ExplainAnswer(from, to, frame); !back.Passes { // the frame was understood above
			return fmt.Sprintf("%s passes, but the answer from %s to %s is dropped (%s)", frame, name, d.Sender, back.Why), ""
		}
	}
	return "", passed
}

// only returns a copy of a device that has one IP address.
func only(device *admin.Device, ip netip.Addr) *admin.Device {
	d := *device
	d.IPs = []netip.Prefix{netip.PrefixFrom(ip, ip.BitLen())}
	return &d
}

// withOtherRules returns the devices that have not confirmed the rules which were judged, or "".
func (d *diagnosis) withOtherRules() string {
	var names []string
	for _, p := range d.parties() {
		if r := d.reportOf(p); r.FormerRules || r.Ahead || !r.Seen.Has(Configured) {
			names = append(names, p.String())
		}
	}
	return strings.Join(names, " and ")
}

func (d *diagnosis) rules() bool {
	if d.dropped != "" {
		if others := d.withOtherRules(); others != "" {
			const finding = "it may still pass, because %s may have other rules; by the current ones, %s"
			return d.fail("rules", &cause{kind: admin.CauseRule, finding: fmt.Sprintf(finding, others, d.dropped), hint: d.openHint})
		}
		const hint = "change the rules or the policy, or the tags of a device"
		return d.fail("rules", &cause{kind: admin.CauseRule, finding: d.dropped, hint: hint})
	}
	return d.pass("rules", "%s and its answer pass (%s)", d.Traffic, d.passed)
}
