package names

import (
	"cmp"
	"hash/maphash"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/btree"
	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// zone is a network whose names are served.
type zone struct {
	id    vl2.NetworkID
	names *Names
	index atomic.Pointer[index]
	// stale is set by a query that met many outdated items. The index is then rebuilt.
	stale   atomic.Bool
	pending sync.Map // the origin of each dns.Question that a resolver is being asked
	built   sync.Once

	// Names.mu guards the following fields.
	users   int
	used    time.Time // when the last use ended
	tree    *btree.BTreeG[item]
	changed bool // the tree has changed since it was published
	whole   int  // size of the tree after the last rebuild
}

// index maps names to devices and records, at one index of the log. It is immutable.
type index struct {
	at        uint64
	network   *network.Network // nil: it does not exist
	domain    string           // with a final dot
	server    string           // DNS name of the name server
	services  map[string]*network.Service
	upstreams []*upstream
	records   map[string][]dns.RR // by name; an empty list: only subdomains exist
	wildcards bool                // some records have wildcards
	devices   *btree.BTreeG[item]
}

// item indexes a device by the name that it had at its last change. Readers check it against the current Set, so outdated items can be removed
// later. Devices with the same name are sorted by creation time.
type item struct {
	hash    uint64
	created int64
	device  vl1.Address
}

func byHash(a, b item) bool {
	return cmp.Or(cmp.Compare(a.hash, b.hash), cmp.Compare(a.created, b.created), cmp.Compare(a.device, b.device)) < 0
}

const degree = 16

var seed = maphash.MakeSeed()

// hashOf returns the index key of a name, or the key for its subdomains.
func hashOf(name string, under bool) uint64 {
	h := maphash.String(seed, name)
	if under {
		h ^= 1
	}
	return h
}

// current returns the state of networks and an index that is at least as new.
func (z *zone) current() (*network.Set, *index) {
	set, ix := z.names.view.State().Networks, z.index.Load()
	if set.Changed() <= ix.at && !z.stale.Load() {
		return set, ix
	}
	return z.names.follow(z)
}

// follow brings an index up to date. It reads only devices that changed.
func (n *Names) follow(z *zone) (*network.Set, *index) {
	n.mu.Lock()
	defer n.mu.Unlock()
	set := n.view.State().Networks
	if set.Changed() > n.at {
		for d := range set.ChangedDevices(n.at) {
			if z := n.zones[d.Network]; z != nil && z.tree != nil {
				z.add(d, z.index.Load().domain)
			}
		}
		n.at = set.Changed()
	}
	next := *z.index.Load()
	next.at = n.at
	domain := next.domain
	if e, ok := set.Network(z.id); !ok {
		next = index{at: n.at}
	} else if next.network != e.Network {
		next.configure(e.Network, n.log)
	}
	// A device's name may end in the domain, so a new domain changes the index.
	if z.tree == nil || next.domain != domain || z.tree.Len() > 2*z.whole+1000 || z.stale.Load() {
		z.stale.Store(false)
		z.tree = btree.NewG(degree, byHash)
		for d := range set.Devices(z.id) {
			z.add(d, next.domain)
		}
		z.whole, z.changed = z.tree.Len(), true
	}
	if z.changed {
		next.devices, z.changed = z.tree.Clone(), false
	}
	z.index.Store(&next)
	return set, &next
}

// snapshotOf returns a zone that has the names of one state, and does not follow the log.
func snapshotOf(set *network.Set, n *network.Network) (*zone, *index) {
	z := &zone{id: n.ID, tree: btree.NewG(degree, byHash)}
	ix := &index{devices: z.tree}
	ix.configure(n, slog.New(slog.DiscardHandler))
	for d := range set.Devices(n.ID) {
		z.add(d, ix.domain)
	}
	return z, ix
}

// add indexes the name of a device.
func (z *zone) add(d *network.Device, domain string) {
	if !d.Authorized || d.Name == "" {
		return
	}
	name := hostName(d.Name, strings.TrimSuffix(domain, "."))
	if name == "" {
		return
	}
	z.tree.ReplaceOrInsert(item{hashOf(name, false), d.Created, d.Address})
	for strings.Contains(name, ".") {
		_, name, _ = strings.Cut(name, ".")
		z.tree.ReplaceOrInsert(item{hashOf(name, true), d.Created, d.Address})
	}
	z.changed = true
}

// configure copies the settings of a network into the index.
func (ix *index) configure(n *network.Network, log *slog.Logger) {
	ix.network, ix.domain = n, Domain(n)+"."
	ix.services, ix.server = map[string]*network.Service{}, ""
	for i := range n.Services {
		s := &n.Services[i]
		l := label(s.Name)
		ix.services[l] = s
		if s.Names && ix.server == "" {
			ix.server = l + "." + ix.domain
		}
	}
	if ix.server == "" {
		ix.server = ix.domain
	}
	ix.records, ix.upstreams, ix.wildcards = records(n, ix.domain, log), upstreams(n), false
	for name := range ix.records {
		ix.wildcards = ix.wildcards || name[0] == '*'
	}
}

// maxOutdated is how many outdated items a query may meet before the index is rebuilt.
const maxOutdated = 100

// named returns the oldest device with a name, relative to the domain. If under is true, it looks for a subdomain of the name instead.
func (z *zone) named(set *network.Set, ix *index, name string, under bool) (found *network.Device) {
	if ix.devices == nil {
		return nil
	}
	h, met := hashOf(name, under), 0
	domain := strings.TrimSuffix(ix.domain, ".")
	ix.devices.AscendGreaterOrEqual(item{hash: h}, func(i item) bool {
		if i.hash != h {
			return false
		}
		d, ok := set.Device(z.id, i.device)
		if ok && d.Authorized && d.Created == i.created {
			if own := hostName(d.Name, domain); own == name && !under || under && strings.HasSuffix(own, "."+name) {
				found = d
				return false
			}
		}
		met++
		return true
	})
	if met > maxOutdated {
		z.stale.Store(true)
	}
	return found
}

// device returns the device that a name stands for, relative to the domain.
func (z *zone) device(set *network.Set, ix *index, name string) *network.Device {
	if a, ok := addressOf(name); ok {
		if d := z.authorized(set, a); d != nil {
			return d
		}
	}
	return z.named(set, ix, name, false)
}

// nameOf returns the name of a device, relative to the domain. If that name resolves to something else, it returns the ZeroTier address.
func (z *zone) nameOf(set *network.Set, ix *index, d *network.Device) string {
	name := hostName(d.Name, strings.TrimSuffix(ix.domain, "."))
	whole := name + "." + ix.domain
	isTaken := ix.services[name] != nil || slices.ContainsFunc(ix.records[whole], leadsToAddress) || z.names.isPortal(whole)
	if name != "" && !isTaken && z.device(set, ix, name) == d {
		return name
	}
	return d.Address.String()
}
