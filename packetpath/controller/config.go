package controller

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/packetpath/internal/why"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// recipient is a device that gets a configuration.
type recipient struct {
	id     vl1.Identity
	record *network.Device
	state  *fsm.State  // that has the record
	plain  bool        // its software has no rules engine
	checks []*why.Flow // that test it at the moment
	routes *routeState // nil or [noGateways]: those of the network
	hops   hopConfig

	edition     edition
	formerRules []byte // that it gets in place of those of a first policy; nil: none
	dropped     *dropList

	bindings []gateway.Binding // that its rules must have; they need routes

	time       int64 // ms, of the configuration
	membership membershipTimes

	space configSpace // for its configuration, which is valid until the next use of the space
}

// configSpace is memory for one configuration after the other. Each device asks every minute, and with a million sessions a run of the
// garbage collector takes seconds. All slices are empty. What does not fit into one is allocated, so the zero value works, too.
type configSpace struct {
	membership, ownerships, config, chunk []byte
}

func newConfigSpace() configSpace {
	const size = 16 << 10
	buffer := func() []byte { return make([]byte, 0, size) }
	return configSpace{buffer(), buffer(), buffer(), buffer()}
}

// configuration returns the network configuration of a device. Its tags, capabilities and certificates of ownership are issued at the
// given time. It depends on nothing but its arguments.
func configuration(n *network.Entry, to *recipient, issued int64, signer vl2.Signer) vl2.Dictionary {
	d, window := to.record, n.EffectiveWindow().Milliseconds()
	issue := vl2.Issue{Network: n.ID, Time: issued, Device: to.id.Address}
	addresses := n.Addresses(d)
	membership := vl2.Membership{
		Network: n.ID, Device: to.id, Issued: to.membership.issued, Renewed: to.membership.renewed, MaxDelta: window + to.membership.widened,
	}
	c := vl2.Config{
		Network: n.ID, Device: to.id.Address, Time: to.time, MaxDelta: window, Revision: to.routes.revision(n.Network),
		TraceTarget: n.TraceTarget, TraceLevel: uint64(n.TraceLevel), MulticastLimit: uint64(n.EffectiveMulticastLimit()),
		Public: n.Public, Name: n.Name, MTU: uint64(n.EffectiveMTU()), Routes: n.Routes, Addresses: addresses,
		DNSDomain: n.DNSDomain, DNSServers: n.DNSServers, Rules: reach.Rules(n.Network, d),
		Membership: vl2.AppendMembership(to.space.membership, &membership, signer), Ownerships: to.space.ownerships,
	}
	if to.formerRules != nil {
		c.Rules = to.formerRules
	}
	if to.routes != nil && to.routes != noGateways {
		c.Routes = to.routes.routes
	}
	c.Routes = to.hops.withRoutes(c.Routes)
	if !n.NoBroadcast {
		c.Flags |= vl2.FlagBroadcast
	}
	if n.RFC4193 || n.SixPlane {
		c.Flags |= vl2.FlagNDP
	}
	c.Specialists = specialists(n)
	if to.plain {
		c.Rules = vl2.AppendRules(nil, vl2.AcceptAll())
		to.dropped.notePartial()
	} else {
		first := to.hops.rulesBefore(c.Rules)
		if to.hops.takesRedirects && len(first) > 0 { // these limit what it takes
			c.Specialists = asBridge(c.Specialists, d.Address)
		}
		c.Rules, _ = withChecks(first, c.Rules, d.Address, to.checks)
		c.Rules = to.dropped.before(c.Rules)
		tags, capabilities := credentials(n.Network, d, &issue, signer)
		c.Tags, c.Capabilities = slices.Concat(tags...), slices.Concat(capabilities...)
	}
	addresses = append(slices.Clip(addresses), to.hops.owned...)
	for _, ip := range d.Shared {
		addresses = append(addresses, hostPrefix(ip))
	}
	for id := uint32(1); len(addresses) > 0 && id <= vl2.MaxOwnerships; id++ {
		ips := owned(addresses[:min(len(addresses), vl2.MaxThings)])
		addresses = addresses[len(ips):]
		c.Ownerships = vl2.AppendOwnership(c.Ownerships, &issue, id, ips, signer)
	}
	return vl2.AppendConfig(to.space.config, &c)
}

// specialists returns the bridges of a network, then its relays. A node with both roles has one entry.
func specialists(n *network.Entry) (all []vl2.Specialist) {
	bridges := n.Bridges[:min(len(n.Bridges), vl2.MaxSpecialists)]
	for _, a := range bridges {
		all = append(all, vl2.Bridge|vl2.Specialist(a))
	}
	for _, a := range n.Relays {
		if i := slices.Index(bridges, a); i >= 0 {
			all[i] |= vl2.Relay
		} else if len(all) < vl2.MaxSpecialists {
			all = append(all, vl2.Relay|vl2.Specialist(a))
		}
	}
	return all
}

// credentials returns the signed tags and capabilities of a device: its own and the defaults of the network, or those that the policy
// derives. d is nil for the root.
func credentials(n *network.Network, d *network.Device, issue *vl2.Issue, signer vl2.Signer) (tags, capabilities [][]byte) {
	subject := reach.Root(n)
	if d != nil {
		subject = reach.Device(d)
	} else {
		d = &network.Device{Tags: n.ServiceTags}
	}
	if p, _ := reach.Policy(n); p != nil { // one with a mistake drops every frame
		return signTags(p.TagsOf(subject), issue, signer), nil
	}
	own := slices.Clone(d.Tags)
	for i := range n.Tags {
		t := &n.Tags[i]
		if t.HasDefault && !slices.ContainsFunc(d.Tags, func(o vl2.Tag) bool { return o.ID == t.ID }) {
			own = append(own, vl2.Tag{ID: t.ID, Value: t.Default})
		}
	}
	slices.SortFunc(own, func(a, b vl2.Tag) int { return cmp.Compare(a.ID, b.ID) })
	tags = signTags(own[:min(len(own), vl2.MaxTags)], issue, signer)
	for i := range n.Capabilities { // ascending by ID: see [network.Network]
		c := &n.Capabilities[i]
		if !c.Default && !slices.Contains(d.Capabilities, c.ID) {
			continue
		}
		rules, err := vl2.DecodeRules(c.Rules)
		if err != nil {
			continue // the log accepts only valid rules
		}
		capabilities = append(capabilities, vl2.AppendCapability(nil, issue, &vl2.Capability{ID: c.ID, Rules: c.Rules, Count: len(rules)}, signer))
	}
	return tags, capabilities
}

func signTags(tags []vl2.Tag, issue *vl2.Issue, signer vl2.Signer) (signed [][]byte) {
	for _, t := range tags {
		signed = append(signed, signedTag(*issue, t, signer))
	}
	return signed
}

func owned(ps []netip.Prefix) []netip.Addr {
	ips := make([]netip.Addr, len(ps))
	for i, p := range ps {
		ips[i] = p.Addr()
	}
	return ips
}

// Credentials returns the certificates that make devices accept frames from the root. They have the tags of the services and the
// default capabilities, and prove ownership of the given addresses. It returns nil if the cluster is not the network's
// controller.
func (c *Controller) Credentials(n *network.Network, ips []netip.Addr) (creds *vl2.Credentials, issued int64) {
	signer := c.signer(n.ID)
	if signer == nil {
		return nil, 0
	}
	issue := vl2.Issue{Network: n.ID, Time: c.clock.now(), Device: c.self.Address}
	m := vl2.Membership{Network: n.ID, Issued: issue.Time, MaxDelta: n.EffectiveWindow().Milliseconds(), Device: c.self.Identity}
	creds = &vl2.Credentials{Membership: vl2.AppendMembership(nil, &m, signer)}
	creds.Tags, creds.Capabilities = credentials(n, nil, &issue, signer)
	for part := range slices.Chunk(ips, vl2.MaxThings) {
		creds.Ownerships = append(creds.Ownerships, vl2.AppendOwnership(nil, &issue, uint32(len(creds.Ownerships)+1), part, signer))
	}
	return creds, issue.Time
}
