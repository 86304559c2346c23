package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"
)

// need is what a lab must have for a fault.
type need int

const (
	needsNothing need = iota
	needsBob
	needsIsland
	needsRealClients
	needsRealClientsAndBob
)

// fault is a kind of trouble. plan chooses the victims, and changes nothing.
type fault struct {
	name  string
	about string
	needs need
	plan  func(context.Context, *lab) (damage, repair action)
}

var faults = []fault{
	{"alice-dies", "all members of Alice are killed", needsBob, clusterDies(alice)},
	{"bob-dies", "all members of Bob are killed", needsBob, clusterDies(bob)},
	{"kill", "a member is killed", needsNothing, kill},
	{"stop", "a member is stopped cleanly", needsNothing, stop},
	{"pause", "a member is frozen for 2 to 15 s", needsNothing, pause},
	{"black-hole", "a member loses all packets", needsNothing, blackHole},
	{"member-away", "a member is away for 30 s, and its devices cannot be moved meanwhile", needsNothing, memberAway},
	{"port-closed", "a firewall closes a member's client port, and not its cluster port", needsNothing, portClosed(true, true)},
	{"port-closed-ipv4", "the same, for IPv4 only", needsNothing, portClosed(true, false)},
	{"partition", "a member hears the devices, but no other member", needsNothing, partition},
	{"clusters-apart", "Alice and Bob do not hear each other", needsBob, clustersApart},
	{"upgrade", "the members of a cluster hand over to new processes", needsNothing, upgrade},
	{"endpoint-dropped", "a member of Bob publishes another address in place of its own", needsBob, endpointDropped},
	{"new-address", "the router of a device gets a new address", needsNothing, newAddress},
	{"ipv4-changes", "the same, at a dual-stack device", needsNothing, ipv4Changes},
	{"ipv6-breaks", "IPv6 stops working at a dual-stack device", needsNothing, ipv6Breaks},
	{"move", "a device moves to another LAN", needsRealClients, move},
	{"sleep", "a device sleeps for 12 to 35 s", needsNothing, deviceSleeps},
	{"tcp-sleep", "the same, at a device on the TCP relay", needsRealClients, tcpDeviceSleeps},
	{"client-restart", "a client restarts", needsNothing, clientRestart},
	{"udp-blocked", "a firewall begins to block UDP at a device that has a TCP relay", needsRealClients, udpBlocked},
	{"relay-left", "a TCP relay's cluster is killed just after UDP has come back at its device", needsRealClientsAndBob, relayLeft},
	{"shut-out", "a device is shut out, and its partner restarts", needsRealClients, shutOut},
	{"upstream-new-address", "with an upstream, the server's home router gets a new address", needsIsland, upstreamNewAddress},
	{"two-at-once", "a fault of a member and a fault of a device, at the same moment", needsNothing, twoAtOnce},
}

// noticed is long enough for a cluster to notice a fault, and to act on it.
const noticed = 6 * time.Second

func pick[T any](l *lab, from []T) T { return from[l.random.Uint64()%uint64(len(from))] }

func (l *lab) between(least, most int) time.Duration {
	return time.Duration(least+l.random.IntN(most-least+1)) * time.Second
}

// victim chooses a member that devices relay through, if there is one.
func (l *lab) victim(members []*member) *member {
	first := l.random.IntN(len(members))
	for i := range members {
		m := members[(first+i)%len(members)]
		if len(l.users(m)) > 0 {
			return m
		}
	}
	return members[first]
}

// anyDevice chooses a device of Alice's network that meets a condition.
func (l *lab) anyDevice(fits func(*device) bool) *device {
	return pick(l, slices.DeleteFunc(slices.Clone(l.devices), func(d *device) bool { return d.island || !fits(d) }))
}

func always(*device) bool      { return true }
func onlyIPv4(d *device) bool  { return d.ipv6 == nil }
func dualStack(d *device) bool { return d.ipv4 != nil && d.ipv6 != nil }

// toggle returns the actions of a fault that only the internet applies.
func (l *lab) toggle(what string, set func(broken bool)) (damage, repair action) {
	apply := func(broken bool) func() error {
		return func() error {
			l.change(func() { set(broken) })
			return nil
		}
	}
	return action{what: what, do: apply(true), hold: noticed}, action{what: what, do: apply(false)}
}

// starts returns the action that starts members again.
func (l *lab) starts(what string, members ...*member) action {
	return action{what: what, do: func() (err error) {
		for _, m := range members {
			err = errors.Join(err, l.startMember(m))
		}
		return err
	}, hold: noticed}
}

func clusterDies(name string) func(context.Context, *lab) (action, action) {
	return func(_ context.Context, l *lab) (damage, repair action) {
		members := l.cluster(name)
		return action{what: name, do: func() error { return l.killMembers(members...) }, hold: noticed}, l.starts(name, members...)
	}
}

func kill(_ context.Context, l *lab) (damage, repair action) {
	m := l.victim(l.fleet())
	return action{what: m.name, do: func() error { return l.killMembers(m) }, hold: noticed}, l.starts(m.name, m)
}

func stop(_ context.Context, l *lab) (damage, repair action) {
	m := l.victim(l.fleet())
	damage = action{what: m.name, do: func() error {
		l.change(func() { m.state.Down = true })
		return m.process.Stop(time.Minute)
	}}
	return damage, l.starts(m.name, m)
}

func pause(_ context.Context, l *lab) (damage, repair action) {
	m := l.victim(l.fleet())
	hold := l.between(2, 15)
	what := fmt.Sprintf("%s for %v", m.name, hold)
	signal := func(s syscall.Signal) func() error {
		return func() error {
			l.change(func() { m.state.Down = s == syscall.SIGSTOP })
			return m.machine.Signal(s)
		}
	}
	return action{what: what, do: signal(syscall.SIGSTOP), hold: hold, timed: true}, action{what: what, do: signal(syscall.SIGCONT)}
}

func blackHole(_ context.Context, l *lab) (damage, repair action) {
	m := l.victim(l.fleet())
	return l.toggle(m.name, func(broken bool) {
		l.unplugged[m.name] = broken
		m.state.Down = broken
	})
}

// memberAway is a provider that loses its uplink: a member and its devices keep only each other.
func memberAway(_ context.Context, l *lab) (damage, repair action) {
	m := l.victim(l.cluster(alice))
	away := []string{m.name}
	for _, d := range l.users(m) {
		away = append(away, d.name)
	}
	var rest []string
	for _, other := range l.fleet() {
		rest = append(rest, other.name)
	}
	for _, d := range l.devices {
		rest = append(rest, d.name)
	}
	rest = slices.DeleteFunc(rest, func(name string) bool { return slices.Contains(away, name) })
	damage, repair = l.toggle(fmt.Sprint(away), func(broken bool) {
		for _, a := range away {
			for _, b := range rest {
				l.world.Cut(a, b, broken)
			}
		}
	})
	damage.hold = 30 * time.Second
	damage.timed = true
	return damage, repair
}

func portClosed(ipv4, ipv6 bool) func(context.Context, *lab) (action, action) {
	return func(_ context.Context, l *lab) (damage, repair action) {
		m := l.victim(l.fleet())
		return l.toggle(m.name, func(broken bool) {
			m.state.Closed4 = broken && ipv4
			m.state.Closed6 = broken && ipv6
		})
	}
}

func partition(_ context.Context, l *lab) (damage, repair action) {
	m := l.victim(l.fleet())
	damage, repair = l.toggle(m.name, func(broken bool) {
		for _, other := range l.fleet() {
			if other != m {
				l.world.Cut(m.name, other.name, broken)
			}
		}
	})
	damage.limit = l.cutOffWithRelay(m)
	return damage, repair
}

// cutOffWithRelay returns the limit of the device whose TCP relay is one of the members, or nil if there is none.
func (l *lab) cutOffWithRelay(members ...*member) *clientLimit {
	const why = "a client has one TCP relay (service/OneService.cpp:2592 of 1.14.1), and its partners relay all packets through one " +
		"member (Switch::_trySend in node/Switch.cpp), so a device is cut off together with its relay"
	for _, d := range l.devices {
		if d.onlyTCP && slices.Contains(names(members...), d.relay) {
			began := time.Now()
			return &clientLimit{device: d, why: why, measured: func(now time.Time) time.Duration { return now.Sub(began) }}
		}
	}
	return nil
}

func clustersApart(_ context.Context, l *lab) (damage, repair action) {
	damage, repair = l.toggle("alice and bob", func(broken bool) {
		for _, a := range l.cluster(alice) {
			for _, b := range l.cluster(bob) {
				l.world.Cut(a.name, b.name, broken)
			}
		}
	})
	damage.limit = l.cutOffWithRelay(l.fleet()...) // its partner may relay through the other cluster
	return damage, repair
}

// upgrade uses rootctl restart, which takes the turns of an upgrade with the same program.
func upgrade(ctx context.Context, l *lab) (damage, repair action) {
	m := l.victim(l.fleet())
	return action{what: m.cluster, do: func() error {
		_, err := l.operate(ctx, m, "restart", "--only", m.cluster, "--settle", "2s", "--force", "--yes")
		return err
	}}, action{}
}

// endpointDropped leaves the old address on the machine. Clients stop using it because it is not in the planet.
func endpointDropped(ctx context.Context, l *lab) (damage, repair action) {
	m := l.victim(l.cluster(bob))
	return action{what: fmt.Sprintf("%v of %s", m.endpoint, m.name), hold: noticed, do: func() error {
		m.endpoint, m.spare = m.spare, m.endpoint
		if err := l.configure(m); err != nil {
			return err
		}
		if _, err := m.machine.Run(ctx, "", l.rootd, "-config", m.dir+".toml", "-reload"); err != nil {
			return err
		}
		return retry(ctx, 3*time.Minute, l.planetIsComplete)
	}}, action{}
}

func renumber(ctx context.Context, d *device) action {
	return action{what: d.String(), do: func() error { return d.home.Router.Renumber(ctx) }}
}

func newAddress(ctx context.Context, l *lab) (damage, repair action) {
	return renumber(ctx, l.anyDevice(onlyIPv4)), action{}
}

func ipv4Changes(ctx context.Context, l *lab) (damage, repair action) {
	return renumber(ctx, l.anyDevice(dualStack)), action{}
}

func ipv6Breaks(_ context.Context, l *lab) (damage, repair action) {
	d := l.anyDevice(dualStack)
	return l.toggle(d.String(), func(broken bool) { d.state.IPv6 = !broken })
}

func move(ctx context.Context, l *lab) (damage, repair action) {
	d := l.anyDevice(func(d *device) bool { return onlyIPv4(d) && !d.onlyTCP })
	const why = "the client looks for new local addresses every 30 s (ZT_BINDER_REFRESH_PERIOD, osdep/Binder.hpp:66 of 1.14.1)"
	limit := &clientLimit{device: d, delay: 30 * time.Second, why: why}
	return action{what: d.String(), do: func() error { return d.home.Move(ctx) }, limit: limit}, action{}
}

func deviceSleeps(ctx context.Context, l *lab) (damage, repair action) {
	return l.sleeping(ctx, l.anyDevice(always))
}

func tcpDeviceSleeps(ctx context.Context, l *lab) (damage, repair action) {
	return l.sleeping(ctx, l.anyDevice(func(d *device) bool { return d.onlyTCP }))
}

func (l *lab) sleeping(ctx context.Context, d *device) (damage, repair action) {
	hold := l.between(12, 35)
	what := fmt.Sprintf("%v for %v", d, hold)
	damage = action{what: what, hold: hold, timed: true, do: func() error {
		l.change(func() { d.state.Down = true })
		// The kernel of a machine that sleeps stops, too. This one goes on, so it must have no TCP segment left to repeat.
		const lastSegments = 300 * time.Millisecond
		err := errors.Join(d.process.Signal(syscall.SIGSTOP), sleep(ctx, lastSegments))
		l.change(func() { l.unplugged[d.name] = true })
		return err
	}}
	return damage, action{what: what, do: func() error {
		l.change(func() {
			d.state.Down = false
			l.unplugged[d.name] = false
		})
		return d.process.Signal(syscall.SIGCONT)
	}}
}

func (l *lab) restarting(d *device) action {
	return action{what: d.String(), do: func() error { return l.restartClient(d) }}
}

func clientRestart(_ context.Context, l *lab) (damage, repair action) {
	return l.restarting(l.anyDevice(always)), action{}
}

// beginsTCP is the time without UDP after which a client that sends little has a connection to its relay.
const beginsTCP = 65 * time.Second

func fallsBackToTCP(d *device) bool { return d.relay != "" && !d.onlyTCP }

func udpBlocked(_ context.Context, l *lab) (damage, repair action) {
	d := l.anyDevice(fallsBackToTCP)
	const why = "the client begins TCP with its first packet after 60 s without UDP, which may come 5 s later, " +
		"and only if it has sent nothing for 2.5 s (service/OneService.cpp:143 and 3652 of 1.14.1)"
	damage, repair = l.toggle(d.String(), func(broken bool) {
		d.state.NoUDP = broken
		if broken {
			d.quietUntil = time.Now().Add(beginsTCP)
		}
	})
	damage.limit = &clientLimit{device: d, delay: beginsTCP, why: why}
	return damage, repair
}

// relayLeft judges only the end of the cluster. The fault udp-blocked judges the way to the relay.
func relayLeft(ctx context.Context, l *lab) (damage, repair action) {
	d := l.anyDevice(fallsBackToTCP)
	members := l.cluster(l.member(d.relay).cluster)
	pause := l.between(0, 4)
	what := fmt.Sprintf("%s, %v after %v", members[0].cluster, pause, d)
	damage = action{what: what, hold: noticed, do: func() error {
		l.change(func() {
			d.state.Down = true
			d.state.NoUDP = true
			d.quietUntil = time.Now().Add(beginsTCP)
		})
		if err := sleep(ctx, beginsTCP+noticed); err != nil {
			return err
		}
		l.change(func() {
			d.state.Down = false
			d.state.NoUDP = false
		})
		return errors.Join(sleep(ctx, pause), l.killMembers(members...))
	}}
	return damage, l.starts(what, members...)
}

func isGuest(d *device) bool { return d.guest }

// setAccess shuts a device out, or lets it in. The rule applies from the moment when rootctl has reported success.
func (l *lab) setAccess(ctx context.Context, d *device, out bool) error {
	verb := "authorize"
	if out {
		verb = "deauthorize"
	}
	l.change(func() { d.state.Down = true }) // meanwhile, answers are neither owed nor forbidden
	err := l.authorize(ctx, d, verb)
	l.change(func() {
		d.state.Down = false
		d.state.ShutOut = out
	})
	return err
}

func shutOut(ctx context.Context, l *lab) (damage, repair action) {
	d := l.anyDevice(isGuest)
	damage = action{what: d.String(), hold: noticed, do: func() error {
		if err := l.setAccess(ctx, d, true); err != nil {
			return err
		}
		if err := sleep(ctx, settled); err != nil {
			return err
		}
		return l.restartClient(l.device(d.pings))
	}}
	return damage, action{what: d.String(), do: func() error { return l.setAccess(ctx, d, false) }}
}

func upstreamNewAddress(ctx context.Context, l *lab) (damage, repair action) {
	m := l.cluster(home)[0]
	return action{what: m.name, do: func() error { return m.site.Renumber(ctx) }}, action{}
}

func twoAtOnce(ctx context.Context, l *lab) (damage, repair action) {
	ofMember := pick(l, []fault{
		{name: "kill", plan: kill}, {name: "black-hole", plan: blackHole}, {name: "port-closed", plan: portClosed(true, true)},
	})
	first, repair := ofMember.plan(ctx, l)
	both := func(name string, second action) action {
		what := fmt.Sprintf("%s %s and %s %s", ofMember.name, first.what, name, second.what)
		return action{what: what, hold: noticed, do: func() error { return errors.Join(first.do(), second.do()) }}
	}
	if l.random.IntN(2) == 0 {
		return both("client-restart", l.restarting(l.anyDevice(always))), repair
	}
	d := l.anyDevice(onlyIPv4)
	damage = both("new-address", renumber(ctx, d))
	damage.limit = unseenAtNewAddress(d)
	return damage, repair
}

// unseenAtNewAddress is the limit of a device whose NAT is new, and that sends only to a member that has failed. No packet passes the NAT.
// It applies only if the internet has carried no packet from the new address to a working member for longer than usual.
func unseenAtNewAddress(d *device) *clientLimit {
	const usual = 5500 * time.Millisecond // a client sends its member a request every 5 s
	const why = "a client sends only to the member in use, and to the other root every 224 s (_PingPeersThatNeedPing in node/Node.cpp " +
		"of 1.14.1), so after the loss of that member no other one learns its new address"
	began := time.Now()
	return &clientLimit{device: d, why: why, measured: func(now time.Time) time.Duration {
		unseen := now.Sub(began)
		if d.traffic.seenSince.After(began) {
			unseen = d.traffic.seenSince.Sub(began)
		}
		if unseen <= usual {
			return 0
		}
		return unseen
	}}
}
