package cluster

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/geo/mmdb"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/wait"
)

// Locator finds the places of IP addresses. It tries the member's configuration, then the cluster's settings, then a database. The place of
// a peer goes into the log with the peer's endpoint. Steering uses only the places in the log.
type Locator struct {
	self
	o        LocatorOptions
	members  *Membership
	config   *geo.Overrides
	settings atomic.Pointer[geo.Overrides]
	last     fsm.Settings // the source of settings; only follow uses it
	file     *mmdb.File   // nil: no database
	changed  func()       // locates this member's peers again
	reload   func() (<-chan os.Signal, func())
}

// LocatorOptions are the settings about places in a member's configuration.
type LocatorOptions struct {
	Position  string // latitude and longitude of this member; "": the place of its endpoints
	Overrides []geo.Override
	Database  string // path; "": none
	Shared    string // path of the cluster's database, which counts without Database; the file may be missing
}

var (
	_ geo.Locator = (*Locator)(nil)
	_ admin.Geo   = (*Locator)(nil)
)

const (
	callLocate Call[string, admin.GeoPlace] = "geo/1" // an IP address

	locateTimeout = 5 * time.Second
	settingsEvery = time.Second // between checks of the places in the cluster's settings

	// Sources of a place. For a database, the source is its name.
	fromConfig   = "configuration"
	fromSettings = "settings"
)

// open prepares the locator; nothing is read yet.
func (l *Locator) open() {
	l.config, l.last = geo.NewOverrides(l.o.Overrides, fromConfig), l.view.State().Settings
	l.settings.Store(geo.NewOverrides(l.last.GeoOverrides(), fromSettings))
	if path := cmp.Or(l.o.Database, l.o.Shared); path != "" {
		l.file = mmdb.NewFile(mmdb.Options{
			Path: path, Files: safefs.Files{}, Logger: l.logger, Changed: l.changed, Optional: l.o.Database == "",
		})
	}
	callLocate.Handle(l.calls, func(_ context.Context, _ pki.Peer, text string) (admin.GeoPlace, error) {
		ip, err := netip.ParseAddr(text)
		if err != nil {
			return admin.GeoPlace{}, err
		}
		return l.lookup(ip), nil
	})
}

func (l *Locator) Locate(addr netip.Addr) (geo.Place, bool) {
	if p, ok := l.config.Locate(addr); ok {
		return p, true
	}
	if p, ok := l.settings.Load().Locate(addr); ok {
		return p, true
	}
	if l.file == nil {
		return geo.Place{}, false
	}
	return l.file.Locate(addr)
}

// ReloadDatabase reads the file of the database again.
func (l *Locator) ReloadDatabase() {
	if l.file != nil {
		l.file.Reload()
	}
}

// follow applies changes of the cluster's settings, and reloads the database on SIGHUP.
func (l *Locator) follow(ctx context.Context, i *Incarnation) error {
	var hangup <-chan os.Signal
	if l.reload != nil {
		c, stop := l.reload()
		defer stop()
		hangup = c
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-hangup:
			l.ReloadDatabase()
		case <-wait.NextTick(settingsEvery):
			if s := l.view.State().Settings; !s.GeoSame(&l.last) {
				l.last = s
				l.settings.Store(geo.NewOverrides(s.GeoOverrides(), fromSettings))
				l.changed()
			}
			l.logPosition(ctx, i)
		}
	}
}

// here returns the position of this member: from the configuration, else from the first endpoint with a known place.
func (l *Locator) here(endpoints []netip.AddrPort) (geo.Unit, bool) {
	if p, err := geo.ParsePoint(l.o.Position); err == nil {
		return p.Unit(), true
	}
	for _, e := range endpoints {
		if p, ok := l.Locate(e.Addr()); ok {
			return p.Unit, true
		}
	}
	return geo.Unit{}, false
}

// logPosition corrects this member's position in the log: the database is read after the member is up.
func (l *Locator) logPosition(ctx context.Context, i *Incarnation) {
	self, ok := l.view.State().Member(l.id)
	if !ok || self.Status != fsm.StatusUp || i.Epoch() != self.Epoch {
		return
	}
	at, ok := l.here(i.Endpoints())
	if !ok || !geo.Moved(self.Position, at, 1) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if _, err := l.log.Propose(ctx, &fsm.MemberSet{ID: l.id, Position: at}); err != nil && ctx.Err() == nil {
		l.logger.Debug("position not in the log yet", "error", err)
	}
}

// currentDB returns the database in use, or nil.
func (l *Locator) currentDB() *mmdb.DB {
	if l.file == nil {
		return nil
	}
	return l.file.DB()
}

// database identifies the database in use, for health reports.
func (l *Locator) database() (g fsm.GeoDatabase) {
	db := l.currentDB()
	if db == nil {
		return g
	}
	copy(g.Hash[:], db.SHA256[:])
	g.Built = uint32(max(0, min(db.Built.Unix()-table.Epoch.Unix(), 1<<32-1)))
	return g
}

// lookup is [Locator.Locate] with names, for operators.
func (l *Locator) lookup(ip netip.Addr) admin.GeoPlace {
	out := admin.GeoPlace{IP: ip.Unmap(), Member: l.name}
	p, ok := l.Locate(ip)
	if !ok {
		return out
	}
	if db := l.currentDB(); p.Source != fromConfig && p.Source != fromSettings && db != nil {
		if full, network, found := db.City(ip); found {
			p, out.Network = full, network.String()
		}
	}
	out.Known, out.Position, out.RadiusKm = true, p.Unit.String(), p.RadiusKm
	out.City, out.Country, out.Source = p.City, p.Country, p.Source
	return out
}

func (l *Locator) GeoLookup(ctx context.Context, ip netip.Addr, member string) (*admin.GeoPlace, error) {
	what := "locate " + ip.String()
	if member == "" || member == l.name || member == strconv.Itoa(int(l.id)) {
		p := l.lookup(ip)
		return &p, nil
	}
	_, of, err := l.members.Find(what, member)
	if err != nil {
		return nil, err
	}
	if l.calls == nil {
		return nil, noClusterPort(what)
	}
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	p, err := callLocate.Ask(ctx, l.calls, of.ID, ip.String())
	if err != nil {
		return nil, fmt.Errorf("ask server %s: %w: %w", of.Name, admin.ErrUnavailable, err)
	}
	return &p, nil
}

func (l *Locator) GeoStatus(ctx context.Context) (*admin.GeoStatus, error) {
	state := l.view.State()
	out := &admin.GeoStatus{
		Members: []admin.GeoMember{}, Overrides: l.config.Len(), Settings: len(state.Settings.GeoOverrides()), Peers: state.Peers, Path: l.o.Database,
	}
	if l.file != nil {
		if err := l.file.Refused(); err != nil {
			out.Refused = err.Error()
		}
	}
	usual := usualDatabase(state.Members, l.id, l.database())
	for i := range state.Members {
		m := &state.Members[i]
		g := admin.GeoMember{Name: m.Name, Position: m.Position.String()}
		db := databaseOf(m, l.id, l.database())
		if db != (fsm.GeoDatabase{}) {
			g.Hash, g.Built = hex.EncodeToString(db.Hash[:]), table.Epoch.Add(time.Duration(db.Built)*time.Second)
		}
		if own := l.currentDB(); m.ID == l.id && own != nil {
			g.Type = own.Type
		}
		g.Differs = m.Status == fsm.StatusUp && db != usual
		out.Differ = out.Differ || g.Differs
		out.Members = append(out.Members, g)
	}
	EachPeer(ctx, state, func(r *table.Record) {
		if geo.Unit(r.Position).Known() {
			out.Located++
		}
	})
	return out, ctx.Err()
}

// databaseOf returns which database a member has. The others report theirs with their health.
func databaseOf(m *fsm.Member, self table.MemberID, own fsm.GeoDatabase) fsm.GeoDatabase {
	switch {
	case m.ID == self:
		return own
	case m.Health == nil:
		return fsm.GeoDatabase{}
	}
	return m.Health.Geo
}

// usualDatabase returns the most common database among the running members. The newest wins a tie.
func usualDatabase(members []fsm.Member, self table.MemberID, own fsm.GeoDatabase) (usual fsm.GeoDatabase) {
	counts := map[fsm.GeoDatabase]int{}
	for i := range members {
		if m := &members[i]; m.Status == fsm.StatusUp {
			counts[databaseOf(m, self, own)]++
		}
	}
	for db, n := range counts {
		most := counts[usual]
		if n > most || n == most && (db.Built > usual.Built || db.Built == usual.Built && string(db.Hash[:]) > string(usual.Hash[:])) {
			usual = db
		}
	}
	return usual
}
