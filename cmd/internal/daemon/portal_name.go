package daemon

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// A server behind a home router cannot see its public address, but the router keeps a DNS name current. So the only server of a cluster
// follows the name of its portal, once that name has led to its endpoint. A cluster does not: its name may lead to any of its servers.
//
// Without hairpin NAT the server cannot test an address, and the record may be wrong. So it first publishes the new address beside the old
// one, and removes the old one only after a device has reached it by the name.

const (
	lookUpEvery   = 15 * time.Second
	lookUpTimeout = 5 * time.Second
	// staleAnswersFor is how long after a move a resolver may still return the address before it.
	staleAnswersFor = 10 * time.Minute
)

// nameAnswer is the address that the name has now.
type nameAnswer struct {
	address     netip.Addr
	since       time.Time
	judgedAt    time.Time
	wasDeserted bool // at that time, no device on the internet was heard
	isReported  bool
}

// nameMove is what the server has learned about a new address of its name.
type nameMove struct {
	oldIsOwn    bool // an interface has the old address, or this server answers there
	isOthers    bool // another root of the planet has the new one
	newAnswers  bool // this server answers at the new one; many routers do not let it test that
	isProxied   bool // the portal is served at the new one
	isJustAfter bool // the new one is the address that the server has left within [staleAnswersFor]

	wasDeserted bool // no device on the internet is heard, or none was at the lookup before
	jobCame     bool // the job of a device has reached this server by the name since that lookup
}

// nameStep is what the server does with a new address of its name.
type nameStep uint8

const (
	ignoreAddress nameStep = iota
	addAddress
	replaceAddress
)

// step returns replaceAddress only if the new address leads to this server. A job alone does not show that: its resolver may still have
// the old address. Devices that are heard do not disprove a move: one without a NAT answers the server at any address.
func (v nameMove) step() nameStep {
	switch {
	case v.oldIsOwn || v.isOthers:
		return ignoreAddress
	case v.newAnswers:
		return replaceAddress
	case v.isProxied || v.isJustAfter:
		return ignoreAddress
	case v.jobCame && v.wasDeserted:
		return replaceAddress
	case v.jobCame || v.wasDeserted:
		return addAddress
	}
	return ignoreAddress
}

// watchName looks up the name of the portal until ctx ends. The checks of a move take seconds, so they have their own goroutine.
func (o *ownAddresses) watchName(ctx context.Context) error {
	for wait.Tick(ctx, addressesEvery) {
		host := o.m.portal.Load().Host()
		_, notAddress := netip.ParseAddr(host)
		isOnlyServer := len(o.m.cluster.View().State().Members) == 1 && o.m.cluster.Epoch() != 0
		if host == "" || notAddress == nil || !isOnlyServer {
			continue
		}
		if ip, ok := onlyPublicIPv4(ctx, host); ok {
			o.followName(ctx, host, ip)
		}
		o.jobs.await(ctx, lookUpEvery)
	}
	return nil
}

// onlyPublicIPv4 returns the address of a name. ok is false if it has several, or a private one, as in the DNS of a LAN.
func onlyPublicIPv4(ctx context.Context, host string) (ip netip.Addr, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, lookUpTimeout)
	defer cancel()
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip4", host+".") // the status reports a name that does not resolve
	if len(ips) != 1 {
		return ip, false
	}
	return ips[0].Unmap(), datadir.IsPublic(ips[0].Unmap())
}

// followName notes that the name leads to an endpoint, or else examines its new address.
func (o *ownAddresses) followName(ctx context.Context, host string, now netip.Addr) {
	if now != o.answer.address {
		o.answer = nameAnswer{address: now, since: time.Now(), judgedAt: time.Now()}
	}
	endpoints := o.m.cluster.Endpoints()
	indexOf := func(ip netip.Addr) int {
		return slices.IndexFunc(endpoints, func(e netip.AddrPort) bool { return e.Addr() == ip })
	}
	o.mu.Lock()
	isAdded := slices.Contains(o.record.Named.Unproven, now)
	isOwn := indexOf(now) >= 0 && !isAdded
	if isOwn && o.record.Named.Confirm(host, now) {
		o.unsaved = true
	}
	named := o.record.Named
	o.mu.Unlock()
	o.jobs.isOn.Store(!isOwn)
	i := indexOf(named.Address)
	if i < 0 || named.Name != host {
		return
	}

	next := named
	if isOwn {
		if len(named.Unproven) > 0 && time.Since(o.answer.since) >= staleAnswersFor {
			next.Unproven = nil
			o.publishNamed(ctx, endpoints[i], next, "the name of the portal has its former address again, so the later ones leave the endpoints")
		}
		return
	}
	switch step := o.judge(ctx, endpoints[i], isAdded); {
	case step == replaceAddress:
		next.Move(now)
		o.publishNamed(ctx, endpoints[i], next, "the name of the portal leads to a new address, which replaces the old one in the endpoints")
	case step == addAddress && !isAdded:
		next.Add(now)
		o.publishNamed(ctx, endpoints[i], next, "the name of the portal leads to a new address, which is an endpoint beside the old one "+
			"until a device reaches it; if the address is wrong, correct the DNS record")
	case !isAdded && !o.answer.isReported:
		o.answer.isReported = true
		o.m.log.Info("the name of the portal leads to an address that is not published: nothing shows that this server has moved", "address", now)
	}
}

// judge decides about the address of the name. The tests take seconds, so an address that has passed them is not tested again.
func (o *ownAddresses) judge(ctx context.Context, old netip.AddrPort, hasPassed bool) nameStep {
	var v nameMove
	if !hasPassed {
		v = o.examine(ctx, old, o.answer.address)
	}
	isDeserted := !o.m.hearsInternet()
	v.wasDeserted = isDeserted || o.answer.wasDeserted // the device of a job may be back already
	v.jobCame = o.jobs.last().After(o.answer.judgedAt)
	o.answer.judgedAt, o.answer.wasDeserted = time.Now(), isDeserted
	return v.step()
}

// hearsInternet reports whether a device has sent from a public IPv4 address within the time of a keep-alive.
func (m *member) hearsInternet() bool {
	const sampled, keepAlive = 1000, 45 * time.Second
	now := m.cluster.View().Clock().Now()
	isHeard := func(p packetpath.PathInfo) bool {
		ip := p.Endpoint.Addr()
		return p.Confirmed && ip.Is4() && datadir.IsPublic(ip) && now.Sub(p.LastHeard) < keepAlive
	}
	return slices.ContainsFunc(m.root.HeardLately(sampled), func(device vl1.Address) bool {
		peer, _ := m.root.Peer(device) // one that has gone has no paths
		return slices.ContainsFunc(peer.Paths, isHeard)
	})
}

// publishNamed gives the endpoints the addresses of a new record. old is an endpoint with the address of the present record.
func (o *ownAddresses) publishNamed(ctx context.Context, old netip.AddrPort, named datadir.NamedAddress, reason string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := o.m.cluster
	endpoints := c.Endpoints()
	if inPlanet := c.OwnInPlanet(); slices.Contains(inPlanet, old) {
		endpoints = inPlanet // the operator may have added endpoints to the planet, which must stay
	}
	next := named.Rewrite(endpoints, o.record.Named)
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	if _, err := c.SetEndpoints(ctx, next); err != nil {
		o.m.log.Debug("new endpoints not announced yet", "error", err) // the next lookup tries again
		return
	}
	if named.Address != old.Addr() {
		o.left, o.leftAt = old.Addr(), time.Now()
	}
	o.record.Named = named
	if o.m.dir.Meta.Joined {
		o.record.Endpoints = next
	}
	o.unsaved = o.m.dir.SaveAddresses(o.record) != nil // the status reports a disk that takes nothing
	o.m.log.Warn("the endpoints follow a name", "reason", reason, "address", o.answer.address)
}

// examine tests an endpoint, and the same port at a new address.
func (o *ownAddresses) examine(ctx context.Context, old netip.AddrPort, now netip.Addr) (v nameMove) {
	answers := func(at netip.AddrPort) bool {
		_, err := o.m.prober.Hello(ctx, o.m.dir.Identity.Identity, at)
		return err == nil
	}
	machine, err := datadir.ReadInterfaces()
	v.oldIsOwn = err != nil || slices.Contains(machine.All, old.Addr()) || answers(old)
	if v.oldIsOwn {
		return v
	}
	if planet := o.m.cluster.View().State().Planet; planet != nil {
		v.isOthers = slices.ContainsFunc(planet.World.Roots, func(r vl1.Root) bool {
			hasIt := slices.ContainsFunc(r.Endpoints, func(e netip.AddrPort) bool { return e.Addr() == now })
			return hasIt && r.Identity != o.m.dir.Identity.Identity
		})
	}
	v.newAnswers = answers(netip.AddrPortFrom(now, old.Port()))
	v.isProxied = !v.newAnswers && o.m.portal.Load().IsServedAtName(ctx)
	v.isJustAfter = now == o.left && time.Since(o.leftAt) < staleAnswersFor
	return v
}
