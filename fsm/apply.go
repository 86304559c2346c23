package fsm

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/transport/vl1"
)

var (
	// ErrBootstrapped is returned for a second [Bootstrap].
	ErrBootstrapped = errors.New("the cluster is bootstrapped already")
	// ErrNotBootstrapped is returned for every command before [Bootstrap].
	ErrNotBootstrapped = errors.New("the cluster is not bootstrapped yet")
	// ErrPlanet is wrapped when a [PublishPlanet] is refused.
	ErrPlanet = errors.New("planet refused")
	// ErrHalted is wrapped by every result after the state machine has halted: see [State.Halted].
	ErrHalted = errors.New("this member has stopped applying the log")
)

func (f *FSM) apply(data []byte) Response {
	e, err := f.dec.decode(data)
	if err != nil { // the leader could read it, so the others may have applied it
		f.halt(err)
		return Response{Err: err}
	}
	f.prepareNetworks()
	before := f.st.Time
	f.st.Time = max(before, min(e.Time+f.st.Offsets.Date, maxTime))
	const minute = 60_000
	if before/minute != f.st.Time/minute {
		f.expire()
	}
	_, first := e.Command.(*Bootstrap)
	f.resp = Response{}
	if !first && !f.st.Cluster.Bootstrapped() {
		f.resp.Err = ErrNotBootstrapped
	} else {
		f.resp.Err = e.Command.apply(f)
	}
	f.st.Networks = f.nets.Set()
	switch {
	case f.st.Halted != "":
		return Response{Err: fmt.Errorf("%w: %s", ErrHalted, f.st.Halted)}
	case f.resp.Err != nil:
		f.st.Counters.Refused++
	}
	return f.resp
}

// halt stops the application of the log before the current entry.
func (f *FSM) halt(why error) { f.st.Halted, f.haltedBy = why.Error(), why }

// Halted returns the cause of [State.Halted], or nil. For an entry that cannot be read, it wraps [ErrTooNew], [ErrDamaged] or
// [ErrMalformed].
func (f *FSM) Halted() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.st.Halted == "" {
		return nil
	}
	return f.haltedBy
}

// prepareNetworks gives the writer of networks what it needs from the rest of the state.
func (f *FSM) prepareNetworks() {
	f.nets.SetLevel(f.st.Feature())
	f.nets.SetCertificateLead(f.st.CertificateTime() - f.st.Time)
}

// expire removes what has become too old. It runs once per minute of log time.
func (f *FSM) expire() {
	if !f.st.Networks.Empty() {
		f.nets.SetAllHeard(f.st.AllHeardUntil())
		f.nets.Expire(f.at, f.st.Time)
		f.st.Networks = f.nets.Set()
	}
	f.st.requests.expire(f.st.Steady())
}

func (c *Bootstrap) apply(f *FSM) error {
	if f.st.Cluster.Bootstrapped() {
		return ErrBootstrapped
	}
	f.st.Cluster = ClusterInfo{ID: c.ID, Name: c.Name, Root: c.Root, Created: c.Created}
	return nil
}

func (c *PublishPlanet) apply(f *FSM) error {
	raw := c.World
	w, n, err := vl1.DecodeWorld(raw)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrPlanet, err)
	case n != len(raw):
		return fmt.Errorf("%w: %d bytes after its end", ErrPlanet, len(raw)-n)
	case w.Type != vl1.WorldPlanet:
		return fmt.Errorf("%w: it is not of type planet", ErrPlanet)
	}
	if held := f.st.Planet; held != nil {
		if err := held.World.ReplacedBy(w); err != nil {
			return fmt.Errorf("%w: %w", ErrPlanet, err)
		}
	}
	before := f.st.Planet
	f.st.Planet = &Planet{World: w, Raw: raw, Fingerprint: sha256.Sum256(raw)}
	members := slices.Clone(f.st.Members)
	for i := range members {
		m := &members[i]
		v4, _ := f.st.publishedOn(before, m, false, 0)
		v6, _ := f.st.publishedOn(before, m, true, 0)
		f.st.updatePlanets(m, v4, v6)
	}
	f.st.Members = members
	return nil
}

func (cs Changes) apply(f *FSM) error {
	seen := f.st.Seconds()
	f.as = f.as[:0]
	keys := 0
	for i := range cs {
		f.as = append(f.as, cs[i].Address)
		if cs[i].HasKey {
			keys++
		}
	}
	var at table.Cursor
	f.st.peers.Visit(&at, f.as, keys > len(cs)/2)
	for i := range cs {
		f.change(&at, &cs[i], seen)
	}
	return nil
}

// change applies one change of a peer. The first identity of an address wins. An attachment counts only in its member's current
// epoch. Other fields replace the old values.
func (f *FSM) change(at *table.Cursor, c *Change, seen uint32) {
	n := &f.st.Counters
	known := at.Next()
	switch {
	case known && !at.KeyBegins(c.keyBytes()):
		n.Collisions++
		return
	case known:
	case !c.HasKey:
		n.Unknown++
		return
	case !f.st.HasRoomFor(c.Address, f.st.Settings.MaxPeers):
		n.Full++
		return
	default:
		f.st.Peers++
		n.Created++
	}
	n.Changes++
	w := at.Words()
	if !c.onlyPosition() {
		w.SetLastSeen(seen)
	}
	if c.V4.IsValid() || c.V6.IsValid() {
		f.attach(at, c, seen)
	}
	if c.Protocol != 0 {
		w.SetSoftware(c.Protocol, c.Major, c.Minor, c.Revision)
	}
	if c.Planet != 0 {
		w.SetPlanet(c.Planet)
	}
	if c.HasPosition {
		w.SetPosition(c.Position, w.Flags()&^(geo.RadiusClasses-1)|c.Radius)
	}
	if known {
		f.update(at)
	} else if err := at.Insert(&c.Key); err != nil {
		f.noMemory(at.Address(), err)
	} else {
		f.st.sum.plus(hashPeer(at.Address(), &c.Key, w))
	}
}

// keyBytes returns the whole key, or its first two bytes if the change has no more.
func (c *Change) keyBytes() []byte {
	if c.HasKey {
		return c.Key[:]
	}
	return c.Key[:2]
}

// onlyPosition reports whether the change only sets the location of a known peer, which does not count as activity of the peer.
func (c *Change) onlyPosition() bool {
	return c.HasPosition && !c.HasKey && !c.V4.IsValid() && !c.V6.IsValid() && c.Protocol == 0 && c.Planet == 0
}

// attach sets the attachments in c, unless they belong to an older epoch of the member.
func (f *FSM) attach(at *table.Cursor, c *Change, seen uint32) {
	if m, ok := f.st.Member(c.Member); !ok || m.Epoch != c.Epoch {
		f.st.Counters.Stale++
		return
	}
	w := at.Words()
	if c.V4.IsValid() {
		before, epoch := w.Attached(false)
		w.Attach4(c.V4, c.Member, c.Epoch)
		f.arrived(at, false, before, epoch == c.Epoch, seen)
	}
	if c.V6.IsValid() {
		before, epoch := w.Attached(true)
		w.Attach6(c.V6, c.Member, c.Epoch)
		f.arrived(at, true, before, epoch == c.Epoch, seen)
	}
}

func (f *FSM) update(at *table.Cursor) {
	changed, err := at.Store()
	if err != nil {
		f.noMemory(at.Address(), err)
		return
	}
	f.st.sum.replace(at.Address(), at.Held(), at.Words(), changed)
}

// noMemory halts, because this member could not store what the others have stored.
func (f *FSM) noMemory(a vl1.Address, err error) {
	f.halt(fmt.Errorf("store peer %s: %w", a, err))
}

func (c *KeepAlive) apply(f *FSM) error {
	seen := f.st.Seconds()
	var at table.Cursor
	f.st.peers.Visit(&at, c.Addresses, false)
	for range c.Addresses {
		if at.Next() && at.Words().LastSeen() < seen {
			at.Words().SetLastSeen(seen)
			f.update(&at)
		}
	}
	return nil
}

func (c *Expire) apply(f *FSM) error {
	var at table.Cursor
	f.st.peers.Visit(&at, c.Addresses, true)
	for range c.Addresses {
		switch {
		case !at.Next():
		case at.Held().LastSeen() >= c.Cutoff:
			f.st.Counters.Spared++
		default:
			at.Record(&f.rec)
			f.st.sum.remove(&f.rec)
			at.Delete()
			f.st.Peers--
			f.st.Counters.Expired++
		}
	}
	return nil
}
