package faults

import (
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

// Limit is a known limit of rootd or of the clients. The manual lists each, and a story shows that it is still there.
//
// A limit excuses only the outages of the devices that meet its condition. None excuses a leak.
type Limit struct {
	Name      string
	Situation string
	Effect    string

	// applies reports whether an outage meets the condition. It is nil for a limit that causes no outage.
	applies func(*outage) bool
	// adds is what the limit adds to the rule on outages. A step waits so much longer.
	adds time.Duration
	// measure is for a limit that lasts for as long as its cause does. It returns what the limit adds to this outage.
	measure func(*outage) time.Duration
}

// Limits returns all known limits, those of the client first. Places in the client's source are those of 1.14.1.
func Limits() []Limit {
	return []Limit{
		{
			Name: "new-lan", Situation: "a device moves to another LAN",
			Effect:  "it is out for up to 30 s, because the client looks for new local addresses only so often (`osdep/Binder.hpp:66`)",
			applies: func(o *outage) bool { return o.ownFault(sameMoment, "move") != nil }, adds: 30 * time.Second,
		},
		{
			Name: "udp-blocked", Situation: "UDP becomes blocked at a device",
			Effect:  "the client begins TCP after 60 s, and only after 2.5 s in which it sent nothing (`service/OneService.cpp:143`)",
			applies: func(o *outage) bool { return o.ownFault(sameMoment, "block-udp") != nil }, adds: beginsTCP,
		},
		{
			Name: "tcp-relay-cut-off", Situation: "the member of a TCP relay is cut off from other members, or from the other cluster",
			Effect: "devices that relay through these do not reach a device on that relay until the cut ends. A client knows one relay " +
				"(`service/OneService.cpp:2592`), and relays all its packets through one member (`Switch::_trySend`)",
			applies: func(o *outage) bool { return o.whileRelayIsCutOff() > 0 }, measure: (*outage).whileRelayIsCutOff,
		},
		{
			Name: "loss-at-tcp-relay", Situation: "a fifth of the packets or more get lost between a device and its TCP relay",
			Effect:  "TCP doubles its pause with each loss, so the device may be out while the loss lasts, and as long again",
			applies: func(o *outage) bool { return o.whileTCPBacksOff() > 0 }, measure: (*outage).whileTCPBacksOff,
		},
		{
			Name: "restart-in-a-lan", Situation: "a client restarts, and a peer in its LAN uses a port that the client no longer has",
			Effect: "that peer keeps the dead path for 19 s. A root in the internet cannot reset paths to private addresses " +
				"(`node/SelfAwareness.cpp:64`)",
			applies: (*outage).followsRestartInLAN, adds: deadPathLasts,
		},
		{
			Name: "peer-of-a-phone-changes", Situation: "a client restarts or gets a new address, and a device of the upstream has a direct path to it",
			Effect:  "that device keeps the dead path for 19 s, because only its own roots can reset it (`node/SelfAwareness.cpp:71`)",
			applies: (*outage).followsChangeAtPeerOfPhone, adds: deadPathLasts,
		},
		{
			Name: "new-address-at-death", Situation: "a device gets a new address at the moment when its member fails",
			Effect: "nothing passes its new NAT until the client turns to the other root, which takes up to four minutes " +
				"(`_PingPeersThatNeedPing` in `node/Node.cpp`)",
			applies: func(o *outage) bool { return o.whileUnseenAtNewAddress() > 0 }, measure: (*outage).whileUnseenAtNewAddress,
		},
		{
			Name: "restart-at-death", Situation: "a client restarts at the moment when a member fails",
			Effect:  "it tries one endpoint of the root every 5 s, and may choose the dead one again. Until it finds another, it has no names",
			applies: func(o *outage) bool { return o.whileSearchingMember() > 0 }, measure: (*outage).whileSearchingMember,
		},
		{
			Name: "ipv6-breaks-after-new-address", Situation: "IPv6 breaks at a device within 5 s after its IPv4 address has changed",
			Effect: "the client sends only over the dead IPv6 path, and nothing passes its new NAT. It turns to IPv4 after 19 s, " +
				"or only with its next HELLO if that path has been silent for longer",
			applies: func(o *outage) bool { return o.whileUnseenWithoutIPv6() > 0 }, measure: (*outage).whileUnseenWithoutIPv6,
		},
		{
			Name: "death-after-wake", Situation: "a device's member dies seconds after the device has woken, and its NAT has closed meanwhile",
			Effect:  "the client sends only to that member, so neither the standby nor the other root reaches it until its next HELLO",
			applies: (*outage).followsWake, measure: (*outage).untilNextHello,
		},
		{
			Name: "member-and-standby-die", Situation: "a device's member and its standby die together, without a second cluster",
			Effect:  "the device finds another member by itself, after minutes",
			applies: (*outage).followsTwoDeaths, measure: (*outage).untilNextHello,
		},
		{
			Name: "survivors-apart", Situation: "only two members run, and they do not hear each other, without a second cluster",
			Effect: "neither can tell whether the other one lives, so both offer themselves. Devices that end up at different ones " +
				"reach each other only directly, until the cut ends or a third member runs",
			applies: func(o *outage) bool { return o.whileSurvivorsAreApart() > 0 }, measure: (*outage).whileSurvivorsAreApart,
		},
		{
			Name:      "no-standby-yet",
			Situation: "a device's member dies seconds after the device has come to it, or after its standby has restarted, without a second cluster",
			Effect:    "the device may have no standby yet. If its NAT admits no other member, it finds one by itself, after minutes",
			applies:   (*outage).followsArrival, measure: (*outage).untilNextHello,
		},
		{
			Name: "nat-closes-in-long-pause",
			Situation: "a device in low-bandwidth mode has a NAT that closes within 100 s, and its member dies just when the standby " +
				"[finds that out](#standbys), without a second cluster",
			Effect:  "the device has no standby for up to 60 s. If its NAT admits no other member, it finds one by itself, after minutes",
			applies: (*outage).followsLongPause, measure: (*outage).untilNextHello,
		},
		{
			Name:      "standby-lost-its-path",
			Situation: "a gateway's member dies before the standby has [regained a lost path](controller.md#gateways), without a second cluster",
			Effect:    "the gateway is out for minutes if its NAT admits no other member",
			applies:   (*outage).followsLossOfStandby, measure: (*outage).untilNextHello,
		},
		{
			Name: "death-after-loss", Situation: "a member dies within a minute after heavy loss on its links",
			Effect:  "[more probes](#loss-is-not-failure) must be missed, so its devices may be out for up to 20 s",
			applies: (*outage).followsLoss, adds: 10 * time.Second,
		},
		{
			Name:      "restart-when-hello-is-due",
			Situation: "a client restarts when its regular HELLO is due, or within 2 s after that, a redirect or an offer",
			Effect: "its member does not notice the restart. Its partners may use a dead direct path for 19 s, or for four minutes if " +
				"its router has restarted, too",
			applies: (*outage).followsRestartAtHello, measure: (*outage).whileDirectPathsAreDead,
		},
		{
			Name: "restart-with-lost-partners",
			Situation: "in a network of more than 64 devices, a client restarts that is no gateway, bridge or watched device, " +
				"and its member has restarted since it met a peer",
			Effect:  "that peer may use a dead direct path for 19 s, or for four minutes if the client's router has restarted, too",
			applies: (*outage).followsRestartWithLostPartners, measure: (*outage).whileDirectPathsAreDead,
		},
		{
			Name: "tcp-wake-on-old-linux", Situation: "a device on the TCP relay wakes from sleep, and its member runs Linux before 6.15",
			Effect:  "the device may be out for 15 s",
			applies: (*outage).followsWakeOnOldLinux, adds: 6 * time.Second,
		},
		{
			Name:      "hello-time-unknown",
			Situation: "a device's member has restarted, or has got the device in a failover without being its standby",
			Effect: "the member does not know when its regular HELLO is due. If the device is a hub, it takes that for a restart, and " +
				"resets the network once. If not, it may miss a restart in these four minutes",
		},
		{
			Name: "link-to-leader-down", Situation: "the link between a member and the leader is down",
			Effect: "the member serves its devices from its last state, but cannot log new ones",
		},
		{
			Name: "tcp-to-leader-down", Situation: "only TCP is blocked between the leader and most voters",
			Effect: "the leader keeps its lease for 12 s after the first message without an answer",
		},
		{
			Name: "queue-at-leader", Situation: "a queue of more than half a second delays all packets of the leader",
			Effect: "it steps down. It may win the next elections, too, so the cluster may have no steady leader while the queue lasts",
		},
	}
}

// CausesOutage reports whether the judge excuses outages by the limit.
func (l *Limit) CausesOutage() bool { return l.applies != nil }

// recognize returns the limit that excuses most of an outage, and what it adds to the rule. The caller holds the lock.
func (t *Trial) recognize(p *Probe, o judge.Outage) (best *Limit, adds time.Duration) {
	if o.Length < time.Second { // most steps have no other outage, and a trial has many probes
		return nil, 0
	}
	all := Limits()
	for _, d := range p.devices() {
		at := &outage{Outage: o, trial: t, probe: p, device: d}
		for i := range all {
			l := &all[i]
			if !l.CausesOutage() || !l.applies(at) {
				continue
			}
			allowed := l.adds
			if l.measure != nil {
				allowed = l.measure(at)
			}
			if allowed > adds {
				best, adds = l, allowed
			}
		}
	}
	return best, adds
}

// delayByLimits returns how much longer a step waits for some probes, because they meet a limit that ends by itself.
func (t *Trial) delayByLimits(unwell []*Probe) (delay time.Duration) {
	t.Lock()
	defer t.Unlock()
	now := time.Now()
	for _, p := range unwell {
		if l, _ := t.recognize(p, judge.Outage{Ended: now, Length: p.Outage(now), IsOpen: true}); l != nil {
			delay = max(delay, l.adds)
		}
	}
	return delay
}
