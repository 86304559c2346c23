package controller

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/packetpath/internal/why"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// ArrivalStage is how far a new device has come. Its values are stable words.
type ArrivalStage string

// The stages of an [Arrival].
const (
	ArrivalSilent        ArrivalStage = "silent"         // it has not confirmed its configuration
	ArrivalNoAddress     ArrivalStage = "no-address"     // the network has given it none
	ArrivalAddressUnused ArrivalStage = "address-unused" // its system does not answer for its address
	ArrivalForbidden     ArrivalStage = "forbidden"      // the rules let it reach nothing, and nothing reach it
	ArrivalOthersOffline ArrivalStage = "others-offline"
	ArrivalUnreached     ArrivalStage = "unreached" // the test with another device has failed
	ArrivalAlone         ArrivalStage = "alone"     // it answers at its address, and the network has no other device
	ArrivalAnswers       ArrivalStage = "answers"   // it answers at its address, and may use only services or routes
	ArrivalUntested      ArrivalStage = "untested"  // it has its configuration, and test packets are not possible
	ArrivalReached       ArrivalStage = "reached"   // it has exchanged frames with another device
)

// Arrival is the result of [Controller.CheckArrival].
type Arrival struct {
	Stage ArrivalStage
	// Finding is why the device reaches nothing, and what to do; "": it is not known to reach nothing. It may name other devices, so it
	// is only for operators.
	Finding string

	turn           int  // selects the other device of the next check
	needsOtherPeer bool // the other device cannot take part
}

const (
	mostJudged = 2000 // devices whose rules one check compares with those of the new device
	// turnsOfPeer is how many checks in a row use the same other device. A phone accepts only one new identity in 10 s.
	turnsOfPeer = 4
)

// CheckArrival finds out whether an authorized device can use its network, with the test packets of [Controller.Why]. It takes up to five
// seconds, at any member. last is the result of the check before, or the zero value.
func (c *Controller) CheckArrival(ctx context.Context, id vl2.NetworkID, a vl1.Address, last Arrival) (next Arrival) {
	state := c.view.State()
	n, exists := state.Networks.Network(id)
	if d, known := state.Networks.Device(id, a); !exists || !known || !d.HasAccess(c.date()) {
		return Arrival{Stage: ArrivalSilent}
	}
	in := &inquiry{Controller: c, ctx: ctx, state: state, entry: n, described: c.admin.DescribeNetwork(state, n)}
	device := in.party(a)
	if len(device.IPs) == 0 {
		return in.arrivalWithoutAddress(device)
	}
	around := in.surroundingsOf(device)
	if len(around.online) == 0 {
		return in.arrivalAlone(device, &around)
	}
	next = in.arrivalWith(device, &around.online[last.turn/turnsOfPeer%len(around.online)])
	switch {
	case next.needsOtherPeer:
		next.turn = (last.turn/turnsOfPeer + 1) * turnsOfPeer
	case next.Stage == ArrivalUnreached:
		next.turn = last.turn + 1
	default:
		next.turn = last.turn
	}
	return next
}

func (in *inquiry) arrivalWithoutAddress(device *why.Party) Arrival {
	switch {
	case in.described.Assign != admin.Assign{}:
		const finding = "it has no IP address: widen the pool, or run rootctl network device set %s %s --address ADDRESS"
		return Arrival{Stage: ArrivalNoAddress, Finding: fmt.Sprintf(finding, in.entry.ID, device.Address)}
	case in.ConfirmsConfiguration(in.ctx, in.entry.ID, device.Address): // it gets an address by DHCP, or by hand
		return Arrival{Stage: ArrivalUntested}
	}
	return ownArrival(new(why.Report))
}

// connection is traffic that the rules pass between the new device and another one.
type connection struct {
	why.Traffic
	peer      *why.Party
	isInbound bool // only the other device may begin
}

// surroundings is what a new device may reach.
type surroundings struct {
	others, allowed int          // authorized devices, and those with which the rules pass any traffic
	online          []connection // the best first
	mayHaveMore     bool         // the rules may let it reach something that no test covers
}

func (in *inquiry) surroundingsOf(device *why.Party) (s surroundings) {
	rules := in.described.Explainer()
	var allowed []connection
	for d := range in.state.Networks.Devices(in.entry.ID) {
		if d.Address == device.Address || !d.HasAccess(in.date()) {
			continue
		}
		if s.others == mostJudged {
			s.mayHaveMore = true
			break
		}
		s.others++
		peer := in.party(d.Address)
		if traffic, ok := allowedTraffic(rules, &device.Device, &peer.Device); ok {
			allowed = append(allowed, connection{traffic, peer, false})
		} else if traffic, ok := allowedTraffic(rules, &peer.Device, &device.Device); ok {
			allowed = append(allowed, connection{traffic, peer, true})
		}
	}
	s.allowed, s.online = len(allowed), in.onlineOf(allowed)
	s.mayHaveMore = s.mayHaveMore || in.mayUseMore(rules, device)
	return s
}

// allowedTraffic returns some traffic that passes together with its answer. It prefers a ping.
func allowedTraffic(rules *admin.Explainer, from, to *admin.Device) (why.Traffic, bool) {
	if len(from.IPs) == 0 || len(to.IPs) == 0 {
		return why.Traffic{}, false
	}
	verdicts, _ := rules.Explain(from, to, nil) // without a common IP version, there are none
	for _, v := range verdicts {
		traffic, err := why.ParseTraffic(v.Frame)
		if err != nil || !v.Passes {
			continue
		}
		if answer, err := rules.Answer(from, to, v.Frame); err == nil && answer.Passes {
			return traffic, true
		}
	}
	return why.Traffic{}, false
}

// onlineOf takes connections in the order of their addresses. It puts gateways first, and devices of the upstream last: they are often
// phones, which sleep.
func (in *inquiry) onlineOf(all []connection) []connection {
	if len(all) == 0 {
		return nil
	}
	seen, _ := in.presence.Seen(in.ctx, in.entry, all[0].peer.Address, all[len(all)-1].peer.Address)
	all = slices.DeleteFunc(all, func(c connection) bool { return !seen[c.peer.Address].IsOnline(in.date()) })
	rank := func(c connection) int {
		switch {
		case c.peer.Upstream != nil:
			return 2
		case c.peer.Gateway:
			return 0
		}
		return 1
	}
	slices.SortStableFunc(all, func(a, b connection) int { return cmp.Compare(rank(a), rank(b)) })
	return all
}

// mayUseMore reports whether a device has a route through a gateway, or may use a service that forwards.
func (in *inquiry) mayUseMore(rules *admin.Explainer, device *why.Party) bool {
	for i := range in.described.Services {
		s := &in.described.Services[i]
		service, _ := in.described.ServiceDevice(s.Name, in.self.Address)
		for _, f := range s.Forwards {
			if v, err := rules.Explain(&device.Device, service, []string{fmt.Sprint(f.Protocol, "/", f.Port)}); err == nil && v[0].Passes {
				return true
			}
		}
	}
	return slices.ContainsFunc(in.routes(device.Address), func(r why.Route) bool {
		return r.Via.IsValid() && (len(r.Gateways) == 0 || slices.ContainsFunc(r.Gateways, in.isOnline))
	})
}

func (in *inquiry) isOnline(g admin.Gateway) bool {
	seen, _ := in.presence.Seen(in.ctx, in.entry, g.Address, g.Address)
	return seen[g.Address].IsOnline(in.date())
}

// arrivalAlone asks only the device itself for its address. It gets no IP packets, which the apps would take for those of another device.
func (in *inquiry) arrivalAlone(device *why.Party, s *surroundings) Arrival {
	source := slices.MinFunc(device.IPs, func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) }).Addr() // IPv4 first
	dest := netip.MustParseAddr("192.0.2.2")
	if source.Is6() {
		dest = netip.MustParseAddr("2001:db8::2")
	}
	root := in.self.Address
	in.service = "(none)" // with a service as the other end, only the sender is asked
	flow := &why.Flow{Protocol: why.ICMP, Network: in.entry.ID, Root: root, Sender: device.Address, Receiver: root, NoPing: true}
	flow.Source, flow.Dest, flow.Hop = source, dest, dest
	seen := in.Observe(flow, true).Sender
	if own := ownArrival(&seen); own.Stage != ArrivalAnswers {
		return own
	}
	return s.arrival(in.entry.ID, device.Address)
}

// arrival returns the stage of a device that answers, but has no other device to be tested with.
func (s *surroundings) arrival(id vl2.NetworkID, a vl1.Address) Arrival {
	switch {
	case s.mayHaveMore:
		return Arrival{Stage: ArrivalAnswers}
	case s.others == 0:
		return Arrival{Stage: ArrivalAlone, Finding: "the network has no other device yet"}
	case s.allowed == 0:
		const finding = "the policy or the rules pass none of the usual traffic between it and another device: " +
			"change them or its tags, and check with rootctl network why %s %s DEVICE"
		return Arrival{Stage: ArrivalForbidden, Finding: fmt.Sprintf(finding, id, a)}
	}
	const finding = "all devices that it may reach are offline: see rootctl network device list %s"
	return Arrival{Stage: ArrivalOthersOffline, Finding: fmt.Sprintf(finding, id)}
}

// ownArrival returns what the report about a device shows without another device.
func ownArrival(r *why.Report) Arrival {
	switch {
	case !r.Seen.Has(why.Configured) || r.Behind:
		const finding = "it does not confirm its configuration: it is offline, or the network is switched off in ZeroTier"
		return Arrival{Stage: ArrivalSilent, Finding: finding}
	case r.Untestable != "":
		return Arrival{Stage: ArrivalUntested}
	case !r.Seen.Has(why.HasAddress):
		const finding = "its system does not answer at its IP address: on a phone, allow the VPN connection; on a computer, set allowManaged=1"
		return Arrival{Stage: ArrivalAddressUnused, Finding: finding}
	}
	return Arrival{Stage: ArrivalAnswers}
}

// recording keeps the observation of a diagnosis.
type recording struct {
	*inquiry
	seen *why.Observation // nil: the diagnosis has ended before
}

func (r *recording) Observe(flow *why.Flow, test bool) why.Observation {
	r.seen = new(r.inquiry.Observe(flow, test))
	return *r.seen
}

// arrivalWith tests a connection.
func (in *inquiry) arrivalWith(device *why.Party, c *connection) Arrival {
	q := &why.Question{Traffic: c.Traffic, Network: &in.described, Root: in.self.Address, Sender: device, Device: c.peer}
	if c.isInbound {
		q.Sender, q.Device = c.peer, device
	}
	q.Routes = in.routes(q.Sender.Address)
	world := &recording{inquiry: in}
	d := why.Diagnose(q, world)
	finding := fmt.Sprintf("%s: see rootctl network why %s %s %s %s", d.Finding, in.entry.ID, q.Sender.Address, q.Device.Address, c.Traffic)
	switch {
	case world.seen == nil:
		return Arrival{Stage: ArrivalUnreached, Finding: finding, needsOtherPeer: true}
	case c.isInbound:
		return pairArrival(&world.seen.Receiver, &world.seen.Sender, finding)
	}
	return pairArrival(&world.seen.Sender, &world.seen.Receiver, finding)
}

// pairArrival judges by the frames that have arrived. A firewall that drops the ping on the other device is not a fault of the new one.
// The Android app answers the root in place of the other device, so it may send that device no frame.
func pairArrival(own, peer *why.Report, finding string) Arrival {
	alone := ownArrival(own)
	switch {
	case alone.Stage == ArrivalSilent, alone.Stage == ArrivalUntested:
		return alone
	case !peer.Seen.Has(why.Configured), peer.Untestable != "":
		return Arrival{Stage: ArrivalUnreached, Finding: finding, needsOtherPeer: true}
	case alone.Stage == ArrivalAddressUnused:
		return alone
	case own.Seen.Has(why.SendsToPeer) && !peer.Seen.Has(why.HearsPeer), peer.Seen.Has(why.SendsToPeer) && !own.Seen.Has(why.HearsPeer):
		return Arrival{Stage: ArrivalUnreached, Finding: finding}
	case (own.Seen | peer.Seen).Has(why.HearsPeer):
		return Arrival{Stage: ArrivalReached}
	}
	return Arrival{Stage: ArrivalUnreached, Finding: finding, needsOtherPeer: true}
}
