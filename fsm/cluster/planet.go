package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// Publisher publishes the planet: the signed list of roots and their endpoints that clients have.
//
// If the cluster keeps the signing key and the setting planet_auto is on, the leader updates the planet when the members' endpoints change.
// Otherwise an operator does the same with rootctl planet prepare, sign and publish.
type Publisher struct {
	self
	dir         *datadir.Dir
	members     *Membership
	incarnation *Incarnation
	adoption    adoptionCurve
}

var _ admin.Rollout = (*Publisher)(nil)

// publishAfter is how long the members' endpoints must be stable before the leader signs a new planet. A new member may leave again.
const publishAfter = 5 * time.Second

func (p *Publisher) run(ctx context.Context) error {
	if p.dir.SigningKey == nil {
		return nil
	}
	var wanted *admin.NextPlanet
	var since time.Time
	for wait.Tick(ctx, time.Second) {
		next := p.due()
		switch {
		case next == nil:
			wanted = nil
			continue
		case wanted == nil || !sameRoots(next.World, wanted.World):
			wanted, since = next, time.Now()
			continue
		case time.Since(since) < publishAfter:
			continue
		}
		w := next.World
		w.Sign(p.dir.SigningKey)
		if _, err := p.log.Propose(ctx, &fsm.PublishPlanet{World: w.AppendBinary(nil)}); err != nil {
			p.logger.Warn("planet not published", "error", err)
		}
		p.incarnation.moved.Store(true) // look once more: the last other member may have been removed meanwhile
		wanted = nil
	}
	return nil
}

// maySign reports whether this member has the key of the planet, and the setting planet_auto is on.
func (p *Publisher) maySign(s *fsm.State) bool {
	key := p.dir.SigningKey
	return key != nil && s.Settings.PlanetAuto && s.Planet != nil && s.Planet.World.UpdateKey == key.Public()
}

// automatic reports whether the cluster signs and publishes the planet by itself. It assumes that either all members have the key, or none.
func (p *Publisher) automatic(s *fsm.State) bool {
	return (len(s.Members) > 1 || s.Records.Get(PartnerDocument, "") != nil) && p.maySign(s)
}

// followsRemoval reports whether the only member publishes the planet by itself once more, because it is older than the removal of another
// member. Members that a restore or a recovery has dropped do not count: their machines are expected to join again.
func (p *Publisher) followsRemoval(s *fsm.State) bool {
	return p.maySign(s) && slices.ContainsFunc(s.Removed, func(r fsm.Removed) bool {
		return r.At > s.Cluster.Restored && uint64(r.At) >= s.Planet.World.Timestamp
	})
}

// PartnerDocument names the record, or document, about the second cluster. With it, a planet can come from elsewhere, and lack this cluster's endpoints.
const PartnerDocument = "partner"

// SignPlanet signs a planet, if this member has the key and the setting planet_auto is on. Otherwise it returns nil.
func (p *Publisher) SignPlanet(w *vl1.World) []byte {
	if !p.maySign(p.view.State()) {
		return nil
	}
	w.Sign(p.dir.SigningKey)
	return w.AppendBinary(nil)
}

// due returns the planet that this member should publish, nil if there is none. A single member keeps its planet until the
// endpoints in its configuration change, or the addresses of its machine.
func (p *Publisher) due() *admin.NextPlanet {
	moved := p.incarnation.moved.Load() // before the state, which then has the new endpoints
	s := p.view.State()
	follows := p.automatic(s) || p.followsRemoval(s) || moved && p.maySign(s)
	if !follows || !p.log.IsLeader() {
		return nil
	}
	next, err := p.next(s, s.Planet.World)
	if err != nil {
		return nil
	}
	if !next.Changed() {
		p.incarnation.moved.CompareAndSwap(moved, false) // from now on, a planet that the operator publishes stays
		return nil
	}
	return next
}

// unpublished returns a warning if the planet has no endpoint of this member and will not be updated automatically, else "".
func (p *Publisher) unpublished() string {
	s := p.view.State()
	me, ok := s.Member(p.id)
	if !ok || s.Planet == nil || me.Status != fsm.StatusUp || p.automatic(s) || p.due() != nil {
		return ""
	}
	for _, r := range s.Planet.World.Roots {
		if r.Identity == p.dir.Identity.Identity && !slices.ContainsFunc(me.Endpoints, func(e netip.AddrPort) bool { return slices.Contains(r.Endpoints, e) }) {
			return fmt.Sprintf("the planet does not have the endpoints of this member, %v: clients do not find it; rootctl planet prepare, sign and publish change that", me.Endpoints)
		}
	}
	return ""
}

// PlanetIsDue reports whether the cluster will publish the present endpoints of this member by itself, if the planet lacks them.
func (p *Publisher) PlanetIsDue() bool { return p.automatic(p.view.State()) || p.due() != nil }

// OwnInPlanet returns the endpoints of this root in the planet that belong to no other member.
func (p *Publisher) OwnInPlanet() []netip.AddrPort { return ownInPlanet(p.view.State(), p.id) }

func ownInPlanet(s *fsm.State, self table.MemberID) (own []netip.AddrPort) {
	if s.Planet == nil {
		return nil
	}
	for _, r := range s.Planet.World.Roots {
		if r.Identity == s.Cluster.Root {
			own = slices.Clone(r.Endpoints)
		}
	}
	return slices.DeleteFunc(own, func(e netip.AddrPort) bool {
		return slices.ContainsFunc(s.Members, func(m fsm.Member) bool { return m.ID != self && slices.Contains(m.Endpoints, e) })
	})
}

// next returns the successor of a planet, with the current endpoints of the members.
func (p *Publisher) next(s *fsm.State, held *vl1.World) (*admin.NextPlanet, error) {
	date := time.Now()
	if len(s.Members) == 2 { // a removal may be under way, and [Publisher.followsRemoval] must find the planet older than that
		date = time.UnixMilli(s.Time)
	}
	return admin.Next(held, p.dir.Identity.Identity, p.members.all(s), date)
}

func sameRoots(a, b *vl1.World) bool {
	x, y := *a, *b
	x.Timestamp, y.Timestamp = 0, 0
	return string(x.SignedContent()) == string(y.SignedContent())
}

// Planet returns the published planet for the admin API.
func (p *Publisher) Planet(context.Context) (*admin.Planet, error) {
	s := p.view.State()
	if s.Planet == nil {
		return nil, errNoPlanet
	}
	return &admin.Planet{PlanetSummary: *Summary(s.Planet), Raw: s.Planet.Raw, Auto: p.automatic(s) || p.followsRemoval(s)}, nil
}

var errNoPlanet = fmt.Errorf("planet: %w: none is published yet", admin.ErrNotFound)

// Summary describes a planet.
func Summary(p *fsm.Planet) *admin.PlanetSummary {
	s := &admin.PlanetSummary{
		WorldID: fmt.Sprintf("%016x", p.World.ID), Timestamp: p.World.Timestamp,
		Time: time.UnixMilli(int64(p.World.Timestamp)).UTC(), Fingerprint: datadir.Fingerprint(p.Raw),
		Bytes: len(p.Raw), Roots: len(p.World.Roots),
	}
	for _, r := range p.World.Roots {
		s.Endpoints += len(r.Endpoints)
	}
	return s
}

// PublishPlanet publishes a signed planet for an operator. It refuses one that clients would ignore, or that would cut them off.
func (p *Publisher) PublishPlanet(ctx context.Context, world []byte) (*admin.Planet, error) {
	const what = "publish planet"
	w, n, err := vl1.DecodeWorld(world)
	if err != nil || n != len(world) {
		return nil, admin.Refuse(what, fmt.Sprintf("not a signed world (%v)", err), "make one with rootctl planet make and planet sign")
	}
	if w.Type != vl1.WorldPlanet {
		return nil, admin.Refuse(what, fmt.Sprintf("it is a %v", w.Type), "moons go into moons.d in the data directory")
	}
	if !slices.ContainsFunc(w.Roots, func(r vl1.Root) bool { return r.Identity == p.dir.Identity.Identity }) {
		return nil, admin.Refuse(what, fmt.Sprintf("it does not name this root, %v: devices would leave it permanently", p.dir.Identity.Address), "add it with rootctl planet make --from")
	}
	s := p.view.State()
	if s.Planet != nil {
		if string(s.Planet.Raw) == string(world) {
			return p.Planet(ctx) // published before: a second try is harmless
		}
		if err := s.Planet.World.ReplacedBy(w); err != nil {
			return nil, admin.Refuse(what, fmt.Sprintf("devices would reject it: %v", err), "sign a newer version of the current planet with its key: rootctl planet make --from")
		}
	}
	if err := p.wouldReplace(s, w); err != nil {
		return nil, err
	}
	if _, err := p.log.Change(ctx, what, &fsm.PublishPlanet{World: world}); err != nil {
		return nil, err
	}
	return p.Planet(ctx)
}

// wouldReplace refuses a planet that the cluster would replace within seconds by one of its own.
func (p *Publisher) wouldReplace(s *fsm.State, w *vl1.World) error {
	if p.calls == nil || !p.automatic(s) {
		return nil
	}
	next, err := p.next(s, w)
	if err != nil || !next.Changed() {
		return nil //nolint:nilerr // then the cluster publishes nothing
	}
	var why strings.Builder
	why.WriteString("the cluster keeps the signing key, and would replace it within seconds to match the endpoints of its servers:")
	for _, ap := range next.Added {
		fmt.Fprintf(&why, " +%v", ap)
	}
	for _, ap := range next.Removed {
		fmt.Fprintf(&why, " -%v", ap)
	}
	return admin.Refuse("publish planet", why.String(), "change the endpoints of the servers; or rootctl config set planet_auto off, then publish again: nothing is published by itself until planet_auto is on")
}

func (p *Publisher) Adoption(ctx context.Context) (*admin.Adoption, error) {
	state := p.view.State()
	if state.Planet == nil {
		return nil, errNoPlanet
	}
	a := &admin.Adoption{Planet: *Summary(state.Planet), Auto: p.automatic(state)}
	versions := map[uint64]int{}
	EachPeer(ctx, state, func(r *table.Record) {
		a.Peers++
		if r.Planet == 0 {
			a.Unknown++
			return
		}
		versions[r.Planet]++
	})
	a.Adopted = versions[state.Planet.World.Timestamp]
	for ts, n := range versions {
		a.Versions = append(a.Versions, admin.AdoptionVersion{Timestamp: ts, Time: time.UnixMilli(int64(ts)).UTC(), Peers: n})
	}
	slices.SortFunc(a.Versions, func(x, y admin.AdoptionVersion) int { return cmp.Compare(y.Timestamp, x.Timestamp) })
	a.Curve = p.adoption.with(state.Planet.World.Timestamp, admin.AdoptionPoint{Time: time.Now().UTC(), Peers: a.Peers, Adopted: a.Adopted})
	return a, ctx.Err()
}

// adoptionCurve remembers how many peers had the current planet since it was published, or since this member started.
type adoptionCurve struct {
	mu     sync.Mutex // guards the following fields
	planet uint64
	every  time.Duration // between two points
	points []admin.AdoptionPoint
}

const (
	adoptionEvery  = 10 * time.Second // clients take a new planet within minutes
	adoptionPoints = 60
)

// with returns the curve with a new point. It stores the point unless the last one is too recent. A full curve drops every second point.
func (c *adoptionCurve) with(planet uint64, now admin.AdoptionPoint) []admin.AdoptionPoint {
	c.mu.Lock()
	defer c.mu.Unlock()
	if planet != c.planet {
		c.planet, c.every, c.points = planet, adoptionEvery, nil
	}
	n := len(c.points)
	if n > 0 && now.Time.Sub(c.points[n-1].Time) < c.every {
		return append(slices.Clone(c.points), now)
	}
	if n == adoptionPoints {
		for i := range n / 2 {
			c.points[i] = c.points[2*i]
		}
		c.points, c.every = c.points[:n/2], 2*c.every
	}
	c.points = append(c.points, now)
	return slices.Clone(c.points)
}

// watchAdoption adds points to the curve. It spends at most 1% of the time counting peers.
func (p *Publisher) watchAdoption(ctx context.Context) error {
	for took := time.Duration(0); wait.For(ctx, max(adoptionEvery, 100*took)); {
		began := time.Now()
		_, _ = p.Adoption(ctx) // there may be no planet yet
		took = time.Since(began)
	}
	return nil
}

// writeFile keeps the planet's file in the data directory current, until ctx ends: operators copy it to new clients.
func (p *Publisher) writeFile(ctx context.Context) error {
	for {
		if held := p.view.State().Planet; held != nil && held.World.Timestamp > p.dir.Planet.Timestamp {
			if err := p.dir.SetPlanet(held.Raw); err != nil {
				p.logger.Error("planet file not written", "error", err)
			} else {
				p.logger.Info("planet changed", "timestamp", held.World.Timestamp, "fingerprint", datadir.Fingerprint(held.Raw))
			}
		}
		if !wait.Tick(ctx, time.Second) {
			return nil
		}
	}
}
