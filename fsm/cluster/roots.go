package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
	"github.com/rootd/rootd/transport/wait"
)

// OtherRoots are the other roots of the planet. Clusters share nothing, so this member treats them as any client does: it probes
// their public endpoints, has them relay a packet to a peer, and takes a newer planet from them.
//
// One root can serve the clients while another is changed. [OtherRoots.Serve] checks this before a change that reduces this cluster's
// capacity.
type OtherRoots struct {
	self
	identity vl1.Identity  // of this root
	client   *probe.Prober // sends with the identity of this root
	prober   *prober
	heard    func(vl1.Address) (planet uint64, from []netip.AddrPort) // see [PacketPath]
	seen     atomic.Pointer[[]join.Probe]                             // results of the last probes

	probedPlanet *fsm.Planet // at the last probe of all endpoints; belongs to the goroutine of run

	// Foreign, if set, returns what is known of a root that is not a rootd. Such a root is somebody else's, so it gets no probes. Set it
	// before the cluster runs.
	Foreign func(root vl1.Address) (_ []join.Probe, foreign bool)
	// Reports, if set, reports whether a root sends its planet by itself, as the partner does. Set it before the cluster runs.
	Reports func(root vl1.Address) bool
}

func (r *OtherRoots) foreign(root vl1.Address) ([]join.Probe, bool) {
	if r.Foreign == nil {
		return nil, false
	}
	return r.Foreign(root)
}

const (
	rootsEvery = 15 * time.Second // between two probes of the other roots
	rootsRetry = 2 * time.Second  // while none of them answers

	exchangeEvery = 10 * time.Second // concurrent changes in two clusters need two exchanges
	maxPlaces     = 4                // most addresses to try for a root
)

// otherRoot is another root with the results of its probes.
type otherRoot struct {
	identity vl1.Identity
	probes   []join.Probe // of the endpoints whose family this member has
}

func (r *OtherRoots) run(ctx context.Context) error {
	for turn := 0; ; turn++ {
		if !r.spotCheck(ctx, turn) {
			r.refresh(ctx)
		}
		pause := rootsEvery
		if len(r.Answering()) == 0 {
			pause = rootsRetry
		}
		if !wait.Tick(ctx, pause) {
			return nil
		}
	}
}

// spotCheck probes the nearest endpoint, and another one in turn. It reports whether the last results still hold: these two are as they
// were, and the planet is the same.
func (r *OtherRoots) spotCheck(ctx context.Context, turn int) bool {
	planet, answering := r.view.State().Planet, r.Answering()
	if planet == nil || planet != r.probedPlanet || len(answering) == 0 {
		return false
	}
	seen := *r.seen.Load()
	chosen := slices.Compact([]netip.AddrPort{answering[0], seen[(turn+int(r.id))%len(seen)].Endpoint})
	for _, o := range planet.World.Roots {
		if _, foreign := r.foreign(o.Identity.Address); foreign {
			return false // what is known of it costs no probes, and may change at any time
		}
		own := slices.DeleteFunc(slices.Clone(chosen), func(e netip.AddrPort) bool { return !slices.Contains(o.Endpoints, e) })
		for _, p := range r.prober.probe(ctx, o.Identity, own) {
			if p.OK != slices.Contains(answering, p.Endpoint) {
				return false
			}
		}
	}
	return true
}

func (r *OtherRoots) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, rootsEvery)
	defer cancel()
	r.probedPlanet = r.view.State().Planet
	var all []join.Probe
	for _, o := range r.probe(ctx) {
		all = append(all, o.probes...)
	}
	r.seen.Store(&all)
}

func (r *OtherRoots) probe(ctx context.Context) (all []otherRoot) {
	p := r.view.State().Planet
	if p == nil {
		return nil
	}
	for _, o := range p.World.Roots {
		if known, foreign := r.foreign(o.Identity.Address); foreign {
			all = append(all, otherRoot{o.Identity, known})
		} else if o.Identity != r.identity {
			all = append(all, otherRoot{o.Identity, r.prober.probe(ctx, o.Identity, r.prober.reachable(o.Endpoints))})
		}
	}
	return all
}

// Silent sends a HELLO to the endpoints of a root in the families that this member has, and returns those without an answer.
func (r *OtherRoots) Silent(ctx context.Context, root vl1.Identity, endpoints []netip.AddrPort) (silent []string) {
	for _, p := range r.prober.probe(ctx, root, r.prober.reachable(endpoints)) {
		if !p.OK {
			silent = append(silent, p.Endpoint.String())
		}
	}
	return silent
}

// Answering returns the endpoints that answered the last probe, the nearest first.
func (r *OtherRoots) Answering() []netip.AddrPort {
	all := r.seen.Load()
	if all == nil {
		return nil
	}
	found := slices.DeleteFunc(slices.Clone(*all), func(p join.Probe) bool { return !p.OK })
	slices.SortStableFunc(found, func(a, b join.Probe) int { return cmp.Compare(a.RTTMillis, b.RTTMillis) })
	via := make([]netip.AddrPort, len(found))
	for i := range found {
		via[i] = found[i].Endpoint
	}
	return via
}

// Serve refuses a change while no other root could serve the clients, unless the operator allows an outage.
func (r *OtherRoots) Serve(ctx context.Context, what string, allowOutage bool) error {
	if allowOutage || r.calls == nil {
		return nil
	}
	return canServe(what, r.probe(ctx))
}

// canServe returns nil if one of the roots could serve the clients, or if there is none.
func canServe(what string, all []otherRoot) error {
	var problems []string
	for i := range all {
		why := all[i].problem()
		if why == "" {
			return nil
		}
		problems = append(problems, why)
	}
	if len(problems) == 0 {
		return nil
	}
	return admin.Refuse(what, "no other root of the planet could serve the devices: "+strings.Join(problems, "; "), "wait until one can; --allow-outage overrides this")
}

// problem returns why the root could not serve the clients: at most half of its endpoints answer. It returns "" if the root could, or if that
// is unknown.
func (o *otherRoot) problem() string {
	var silent []string
	for _, p := range o.probes {
		if !p.OK {
			silent = append(silent, p.Endpoint.String())
		}
	}
	if 2*len(silent) < len(o.probes) || len(o.probes) == 0 {
		return ""
	}
	return fmt.Sprintf("root %v answers at %d of %d endpoints, not at %s", o.identity.Address, len(o.probes)-len(silent), len(o.probes), strings.Join(silent, ", "))
}

// exchangePlanets makes all clusters of a fleet publish the same planet. Each cluster changes the planet when its members change, and the
// others are not notified. So the leader sends a HELLO to the other roots, and gets a newer planet as any client does. This needs no
// extra trust, because the planet is signed. If the newer planet lacks endpoints of this cluster, they are added as after a join.
//
// A root that was restored on other machines is not at any of its known endpoints. But it probes the other roots, and its HELLO has the
// timestamp of its newer planet. A member that gets such a HELLO looks for the root at the sender's address.
func (r *OtherRoots) exchangePlanets(ctx context.Context) error {
	for wait.For(ctx, exchangeEvery) {
		r.takePlanet(ctx, r.moved)
		if r.log.IsLeader() {
			r.takePlanet(ctx, r.unlessReporting)
		}
	}
	return nil
}

// unlessReporting returns where to ask a root for its planet, if that is necessary.
func (r *OtherRoots) unlessReporting(o *vl1.Root) []netip.AddrPort {
	if r.Reports != nil && r.Reports(o.Identity.Address) {
		return nil
	}
	return r.best(o)
}

func (r *OtherRoots) best(o *vl1.Root) []netip.AddrPort {
	all := r.Answering()
	if i := slices.IndexFunc(all, func(e netip.AddrPort) bool { return slices.Contains(o.Endpoints, e) }); i >= 0 {
		return all[i : i+1]
	}
	return nil
}

// moved returns the likely addresses of a root that has moved: it sent a HELLO with a newer planet, but none of its known endpoints
// answers.
func (r *OtherRoots) moved(o *vl1.Root) []netip.AddrPort {
	planet, from := r.heard(o.Identity.Address)
	if planet <= r.view.State().Planet.World.Timestamp || len(r.best(o)) > 0 {
		return nil
	}
	return placesOf(from, o)
}

// placesOf returns the addresses that a root sends from, with the ports that it serves at.
func placesOf(from []netip.AddrPort, o *vl1.Root) (all []netip.AddrPort) {
	for _, f := range from {
		for _, e := range o.Endpoints {
			if at := netip.AddrPortFrom(f.Addr(), e.Port()); !slices.Contains(all, at) && len(all) < maxPlaces {
				all = append(all, at)
			}
		}
	}
	return all
}

// takePlanet asks each other root for a newer planet, and publishes it.
func (r *OtherRoots) takePlanet(ctx context.Context, where func(*vl1.Root) []netip.AddrPort) {
	held := r.view.State().Planet
	if held == nil {
		return
	}
	for i := range held.World.Roots {
		o := &held.World.Roots[i]
		if _, foreign := r.foreign(o.Identity.Address); foreign {
			continue
		}
		for _, at := range where(o) {
			raw, err := r.client.Worlds(ctx, o.Identity, at, r.view.State().Planet.World) // the previous root may have sent a newer one
			if err != nil {
				r.logger.Warn("planet of another root not taken", "root", o.Identity.Address.String(), "error", err)
			} else if raw != nil && r.Take(ctx, o.Identity.Address, raw) {
				break
			}
		}
	}
}

// Take publishes the planet at the start of raw, which another root has sent, if it is the next version of the present one.
func (r *OtherRoots) Take(ctx context.Context, from vl1.Address, raw []byte) bool {
	raw, err := newer(r.view.State().Planet.World, raw)
	if err == nil && !namesRoot(raw, r.identity) {
		err = errors.New("it lacks this root, which devices would leave")
	}
	if err == nil {
		_, err = r.log.Propose(ctx, &fsm.PublishPlanet{World: raw})
	}
	if err != nil {
		r.logger.Warn("planet of another root not taken", "root", from.String(), "error", err)
		return false
	}
	r.logger.Info("planet of another root taken", "root", from.String())
	return true
}

// newer returns the planet at the start of raw if it replaces ours.
func newer(ours *vl1.World, raw []byte) ([]byte, error) {
	w, size, err := vl1.DecodeWorld(raw)
	if err != nil {
		return nil, err
	}
	if err := ours.ReplacedBy(w); err != nil {
		return nil, err
	}
	return raw[:size], nil
}

func namesRoot(planet []byte, root vl1.Identity) bool {
	w, _, err := vl1.DecodeWorld(planet)
	return err == nil && slices.ContainsFunc(w.Roots, func(r vl1.Root) bool { return r.Identity == root })
}

// prober sends HELLOs to many endpoints at the same time.
type prober struct {
	hello *probe.Prober
	own   []netip.AddrPort // where this member serves clients
}

func (p *prober) reachable(all []netip.AddrPort) []netip.AddrPort {
	return slices.DeleteFunc(slices.Clone(all), func(e netip.AddrPort) bool {
		return !slices.ContainsFunc(p.own, func(o netip.AddrPort) bool { return o.Addr().Is4() == e.Addr().Is4() })
	})
}

// routed returns the endpoints to which this machine has a route. A member listens on IPv6 by default, even without an address.
func (p *prober) routed(all []netip.AddrPort) []netip.AddrPort {
	return slices.DeleteFunc(slices.Clone(all), func(e netip.AddrPort) bool { return !p.hello.HasRoute(e) })
}

// probe waits at each endpoint for an answer that only the owner of the identity can give.
func (p *prober) probe(ctx context.Context, root vl1.Identity, endpoints []netip.AddrPort) []join.Probe {
	found := make([]join.Probe, len(endpoints))
	var wg sync.WaitGroup
	for i, e := range endpoints {
		wg.Go(func() {
			rtt, err := p.hello.Hello(ctx, root, e)
			found[i] = join.Probe{Endpoint: e, OK: err == nil, RTTMillis: float64(rtt.Microseconds()) / 1000}
			if err != nil {
				found[i].Why = err.Error()
			}
		})
	}
	wg.Wait()
	return found
}
