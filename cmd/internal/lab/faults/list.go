package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Fault is a kind of trouble.
type Fault struct {
	Name  string
	About string
	Needs Need
	plan  plan
}

// plan chooses the victims, and changes nothing.
type plan func(context.Context, *Trial) (damage, repair Action)

// All returns the list of faults.
func All() []Fault {
	return []Fault{
		{"alice-dies", "all members of Alice are killed", NeedsBob, clusterDies(Alice)},
		{"bob-dies", "all members of Bob are killed", NeedsBob, clusterDies(Bob)},
		{"kill", "a member is killed", 0, kill},
		{"stop", "a member is stopped cleanly", 0, stop},
		{"pause", "a member is frozen for 2 to 15 s", 0, pause},
		{"black-hole", "a member loses all packets", 0, blackHole},
		{"member-away", "a member is away for 30 s, and its devices cannot be moved meanwhile", 0, memberAway},
		{"port-closed", "a firewall closes a member's client port, and not its cluster port", 0, portClosed(true, true)},
		{"port-closed-ipv4", "the same, for IPv4 only", 0, portClosed(true, false)},
		{"successor-closed", "a member is killed, and seconds later the client port closes at one that has taken its devices", 0, successorClosed},
		{"partition", "a member hears the devices, but no other member", 0, partition},
		{"clusters-apart", "Alice and Bob do not hear each other", NeedsBob, clustersApart},
		{"weather", "up to three links have loss or a queue for 20 to 40 s, and one of them may be down", NeedsBob, badWeather},
		{"upgrade", "the members of a cluster hand over to new processes", 0, upgrade},
		{"endpoint-dropped", "a member of Bob publishes another address in place of its own", NeedsBob, endpointDropped},
		{"new-address", "the router of a device gets a new address", 0, newAddress},
		{"ipv4-changes", "the same, at a dual-stack device", 0, ipv4Changes},
		{"ipv6-breaks", "IPv6 stops working at a dual-stack device", 0, ipv6Breaks},
		{"move", "a device moves to another LAN", NeedsWholeClients, move},
		{"sleep", "a device sleeps for 12 to 35 s", 0, deviceSleeps(always)},
		{"tcp-sleep", "the same, at a device on the TCP relay", NeedsWholeClients, deviceSleeps(onlyTCP)},
		{"client-restart", "a client restarts", 0, clientRestart},
		{"udp-blocked", "a firewall begins to block UDP at a device that has a TCP relay", NeedsWholeClients, udpBlocked},
		{"relay-left", "a TCP relay's cluster is killed just after UDP has come back at its device", NeedsWholeClients | NeedsBob, relayLeft},
		{"relay-left-restart", "a client restarts just after UDP has come back at its partner", NeedsWholeClients, restartAfterRelay},
		{"shut-out", "a device is shut out, and its partner restarts", NeedsWholeClients, shutOut},
		{"gateway-power-cut", "a gateway with many users loses power for 2 to 10 s, and its router gets a new address", NeedsOffice, powerCut},
		{"upstream-new-address", "with an upstream, the server's home router gets a new address", NeedsIsland, upstreamNewAddress},
		{"two-at-once", "a fault of a member and a fault of a device, at the same moment", 0, twoAtOnce},
	}
}

// Noticed is long enough for a cluster to notice a fault, and to act on it.
const Noticed = 6 * time.Second

func pick[T any](t *Trial, from []T) T { return from[t.random.Uint64()%uint64(len(from))] }

// Between returns a random number of seconds.
func (t *Trial) Between(least, most int) time.Duration {
	return time.Duration(least+t.random.IntN(most-least+1)) * time.Second
}

// Toggle returns the actions of a fault that only [Trial.Pass] applies.
func (t *Trial) Toggle(what string, set func(broken bool)) (damage, repair Action) {
	apply := func(broken bool) func() error {
		return func() error {
			t.Change(func() { set(broken) })
			return nil
		}
	}
	return Action{What: what, Do: apply(true), Hold: Noticed}, Action{What: what, Do: apply(false)}
}

func twoAtOnce(ctx context.Context, t *Trial) (damage, repair Action) {
	ofMember := pick(t, slices.DeleteFunc(All(), func(f Fault) bool {
		return !slices.Contains([]string{"kill", "black-hole", "port-closed"}, f.Name)
	}))
	first, repair := ofMember.plan(ctx, t)
	both := func(name string, second Action) Action {
		what := fmt.Sprintf("%s %s and %s %s", ofMember.Name, first.What, name, second.What)
		return Action{What: what, Hold: Noticed, Do: func() error { return errors.Join(first.Do(), second.Do()) }}
	}
	if t.random.IntN(2) == 0 {
		return both("client-restart", t.Restarting(t.anyDevice(always))), repair
	}
	d := t.anyDevice(onlyIPv4)
	damage = both("new-address", t.renumbering(ctx, d))
	damage.limit = unseenAtNewAddress(d)
	return damage, repair
}

// unseenAtNewAddress is the limit of a device whose NAT is new, and that sends only to a member that has failed. No packet passes the NAT.
// It applies only if the internet has carried no packet from the new address to a working member for longer than usual.
func unseenAtNewAddress(d *Device) *clientLimit {
	const usual = 5500 * time.Millisecond // a client sends its member a request every 5 s
	const why = "a client sends only to the member in use, and to the other root every 224 s (_PingPeersThatNeedPing in node/Node.cpp " +
		"of 1.14.1), so after the loss of that member no other one learns its new address"
	began := time.Now()
	return &clientLimit{device: d, why: why, measured: func(now time.Time) time.Duration {
		unseen := now.Sub(began)
		if d.seenSince.After(began) {
			unseen = d.seenSince.Sub(began)
		}
		if unseen <= usual {
			return 0
		}
		return unseen
	}}
}
