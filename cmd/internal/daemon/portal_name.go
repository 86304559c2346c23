package daemon

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// A server behind a home router cannot see its public address, but the router keeps a DNS name current. So the only server of a cluster
// follows the name of its portal, once that name has led to its endpoint. A cluster does not: its name may lead to any of its servers.

const (
	lookUpEvery   = 15 * time.Second
	lookUpTimeout = 5 * time.Second
	// staleAnswersFor is how long after a move a resolver may still return the address before it.
	staleAnswersFor = 10 * time.Minute
)

// nameMove is what the server has learned about a new address of its name.
type nameMove struct {
	oldIsOwn    bool // an interface has the old address, or this server answers there
	isOthers    bool // another root of the planet has the new one
	newAnswers  bool // this server answers at the new one; many routers do not let it test that
	isProxied   bool // the portal is served at the new one
	isJustAfter bool // the new one is the address that the server has left within [staleAnswersFor]
}

// isReal reports whether the server has moved, and not only its name.
func (v nameMove) isReal() bool {
	return !v.oldIsOwn && !v.isOthers && (v.newAnswers || (!v.isProxied && !v.isJustAfter))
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
		wait.For(ctx, lookUpEvery)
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

// followName notes that the name leads to an endpoint, or else replaces the address to which it has led before.
func (o *ownAddresses) followName(ctx context.Context, host string, now netip.Addr) {
	c := o.m.cluster
	endpoints := c.Endpoints()
	o.mu.Lock()
	isOwn := slices.ContainsFunc(endpoints, func(e netip.AddrPort) bool { return e.Addr() == now })
	if isOwn && o.record.Named.Confirm(host, now) {
		o.unsaved = true
	}
	named := o.record.Named
	o.mu.Unlock()
	i := slices.IndexFunc(endpoints, func(e netip.AddrPort) bool { return e.Addr() == named.Address })
	if isOwn || i < 0 || named.Name != host || !o.examine(ctx, endpoints[i], now).isReal() {
		return
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	if inPlanet := c.OwnInPlanet(); slices.Contains(inPlanet, endpoints[i]) {
		endpoints = inPlanet // the operator may have added endpoints to the planet, which must stay
	}
	next := datadir.ReplaceAddress(endpoints, named.Address, now)
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	if _, err := c.SetEndpoints(ctx, next); err != nil {
		o.m.log.Debug("new endpoints not announced yet", "error", err) // the next lookup tries again
		return
	}
	o.record.Named.Move(now)
	o.left, o.leftAt = named.Address, time.Now()
	if o.m.dir.Meta.Joined {
		o.record.Endpoints = next
	}
	o.unsaved = o.m.dir.SaveAddresses(o.record) != nil // the status reports a disk that takes nothing
	o.m.log.Warn("the name of the portal leads to a new address, which replaces the old one in the endpoints", "address", now)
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
