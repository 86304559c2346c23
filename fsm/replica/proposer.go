package replica

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// Proposer turns many observations of peers into few log entries.
//
// Most observations repeat what the view has: [Proposer.Offer] drops them. The others are merged, one fact a peer. They are proposed when
// there are enough for an entry, or when the first of them has waited long enough. Several entries can be under way, but each peer is in
// one of them at most, so they may be committed in any order.
//
// An entry that failed may have been applied anyway. So its facts are compared with the view before they are proposed again. A failed
// entry or a missing leader loses no facts. New facts are dropped only when [ProposerOptions.MaxPending] peers wait. Even that is harmless,
// because an active peer is seen again.
//
// A change of a peer's endpoint also has the peer's position. At the leader, the proposer expires old peers.
//
// Any goroutine may call Offer, Relocate and Metrics. The rest belongs to the goroutine of Run, which starts one goroutine for each entry.
type Proposer struct {
	opts   ProposerOptions
	log    *slog.Logger
	inbox  inbox
	moved  chan struct{} // peers are to be located again
	count  proposerCounters
	memory atomic.Uint64 // see [Proposer.SetMemory]

	// The following belong to the goroutine of Run.
	pending  map[vl1.Address]*fact    // to be proposed
	alive    map[vl1.Address]struct{} // to be named in a keep-alive
	inFlight map[vl1.Address]struct{} // in an entry under way
	since    time.Time                // when pending began to fill
	aliveAt  time.Time                // when alive began to fill
	retryAt  time.Time                // the last entry failed: nothing is proposed before this
	backoff  time.Duration
	entries  int // under way
	results  chan entryResult
}

// Log is what a proposer and a [Supervisor] write to. [Replica] is one.
type Log interface {
	// ProposeOnce returns when the command is applied here: the view must show it, or it would be proposed again.
	ProposeOnce(ctx context.Context, c fsm.Command) (fsm.Response, error)
	// IsLeader reports whether this member leads. Only the leader expires peers and supervises members.
	IsLeader() bool
}

// ProposerOptions are what a proposer needs. Zero numbers mean the default.
type ProposerOptions struct {
	View   *fsm.View
	Log    Log
	Logger *slog.Logger // nil: none

	Locator      geo.Locator    // finds the position of peers; nil: none
	Member       table.MemberID // this member
	RelocateRate int            // position updates per second after Relocate; 1000

	MaxBatch   int // changes in one entry; 1000
	MaxPending int // peers waiting to be proposed, and as many facts in the inbox; 200,000
}

// entryResult is the result of an entry.
type entryResult struct {
	err   error
	facts map[vl1.Address]*fact // of an entry with changes
	alive []vl1.Address         // of an entry with keep-alives
}

const (
	maxInFlight    = 4                     // entries under way at a time
	changeDelay    = 25 * time.Millisecond // how long the first change of an entry waits for others
	keepAliveDelay = 5 * time.Second       // how long the first keep-alive of an entry waits for others

	firstBackoff = 50 * time.Millisecond
	lastBackoff  = 2 * time.Second

	applyTimeout = 10 * time.Second // how long one entry may take before it is tried again
	flushTimeout = 2 * time.Second  // how long Run proposes what is left after its context has ended
)

// NewProposer returns a proposer.
func NewProposer(o ProposerOptions) *Proposer {
	setDefault(&o.RelocateRate, 1000)
	setDefault(&o.MaxBatch, 1000)
	setDefault(&o.MaxPending, 200_000)
	o.MaxBatch = min(o.MaxBatch, fsm.MaxChanges)
	return &Proposer{
		opts:     o,
		log:      orDiscard(o.Logger),
		inbox:    inbox{wake: make(chan struct{}, 1)},
		moved:    make(chan struct{}, 1),
		pending:  make(map[vl1.Address]*fact),
		alive:    make(map[vl1.Address]struct{}),
		inFlight: make(map[vl1.Address]struct{}),
		results:  make(chan entryResult, maxInFlight),
	}
}

// SetMemory sets the memory of the smallest member, in bytes, from which the limit of peers follows. Any goroutine may call it.
func (p *Proposer) SetMemory(bytes uint64) { p.memory.Store(bytes) }

func (p *Proposer) peerLimit(st *fsm.State) int { return st.PeerLimit(p.memory.Load()) }

// Offer takes the observations of one worker of the packet path. It never waits, and does not keep the slice.
func (p *Proposer) Offer(seen []fsm.Observation) {
	st := p.opts.View.State()
	now := p.opts.View.Clock().Now().UnixMilli()
	var rec table.Record
	var c fsm.Change
	var keep []offered
	limit := p.peerLimit(st)
	for i := range seen {
		s := &seen[i]
		a := s.Identity.Address
		if a.Reserved() {
			continue
		}
		f := factOf(s)
		v := judge(st, limit, &rec, st.Peer(a, &rec), a, &f, now, &c)
		p.count.verdicts[v].Add(1)
		if v == change || v == keepAlive {
			keep = append(keep, offered{a, f})
		}
	}
	if len(keep) > 0 && !p.inbox.push(keep, p.opts.MaxPending) {
		p.count.dropped.Add(uint64(len(keep)))
	}
}

// Run proposes until ctx ends. Then it takes a short time to propose what is left. It returns nil.
func (p *Proposer) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { p.expire(ctx) })
	if p.opts.Locator != nil {
		wg.Go(func() { p.relocate(ctx) })
	}
	proposing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()

	timer := time.NewTimer(0)
	defer timer.Stop()
	for ctx.Err() == nil {
		p.collect()
		p.launch(proposing, &wg, false)
		timer.Reset(p.idleTime())
		select {
		case <-ctx.Done():
		case <-p.inbox.wake:
		case <-timer.C:
		case l := <-p.results:
			p.finish(l)
		}
	}
	p.flush(proposing, &wg)
	return nil
}

// flush proposes what is left until an entry fails or the time is over.
func (p *Proposer) flush(ctx context.Context, wg *sync.WaitGroup) {
	timeout := time.NewTimer(flushTimeout)
	defer timeout.Stop()
	for {
		p.collect()
		p.launch(ctx, wg, true)
		if p.entries == 0 {
			return
		}
		select {
		case <-timeout.C:
			p.log.Warn("changes not proposed at shutdown", "peers", len(p.pending)+len(p.inFlight))
			return
		case l := <-p.results:
			if p.finish(l); l.err != nil {
				p.log.Warn("changes not proposed at shutdown", "peers", len(p.pending)+len(p.inFlight), "error", l.err)
				return
			}
		}
	}
}

// idleTime returns the time until the next entry is due.
func (p *Proposer) idleTime() time.Duration {
	next := time.Hour
	soon := func(since time.Time, delay time.Duration) {
		at := since.Add(delay)
		if at.Before(p.retryAt) {
			at = p.retryAt
		}
		next = min(next, max(0, time.Until(at)))
	}
	if p.entries >= maxInFlight {
		return next // until an entry is finished
	}
	if len(p.pending) > 0 {
		soon(p.since, changeDelay)
	}
	if len(p.alive) > 0 {
		soon(p.aliveAt, keepAliveDelay)
	}
	return next
}

func (p *Proposer) collect() {
	for parcel := p.inbox.take(); parcel != nil; parcel = parcel.next {
		for i := range parcel.facts {
			p.add(parcel.facts[i].address, &parcel.facts[i].fact)
		}
	}
}

// add merges one fact, the newest about its peer.
func (p *Proposer) add(a vl1.Address, f *fact) {
	if old, ok := p.pending[a]; ok {
		old.merge(f)
		return
	}
	if len(p.pending) >= p.opts.MaxPending {
		p.count.dropped.Add(1)
		return
	}
	if len(p.pending) == 0 {
		p.since = time.Now()
	}
	p.pending[a] = f
}

// launch proposes entries while changes are due and fewer than maxInFlight are under way. With all, every change is due.
func (p *Proposer) launch(ctx context.Context, wg *sync.WaitGroup, all bool) {
	defer func() { p.count.pending.Store(uint64(len(p.pending))) }() // also if no entry is needed
	now := time.Now()
	if now.Before(p.retryAt) && !all {
		return
	}
	for p.entries < maxInFlight {
		due := all || len(p.pending) >= p.opts.MaxBatch || now.Sub(p.since) >= changeDelay
		if len(p.pending) == 0 || !due {
			break
		}
		cs, facts := p.batch()
		if len(cs) > 0 {
			p.count.changes.Add(uint64(len(cs)))
			p.send(ctx, wg, cs, entryResult{facts: facts})
		}
		p.since = now
		if len(cs) < p.opts.MaxBatch {
			break // the rest is in entries under way
		}
	}
	for p.entries < maxInFlight && len(p.alive) > 0 {
		if !all && len(p.alive) < fsm.MaxAddresses && now.Sub(p.aliveAt) < keepAliveDelay {
			break
		}
		as := p.aliveBatch()
		p.send(ctx, wg, &fsm.KeepAlive{Addresses: as}, entryResult{alive: as})
	}
}

// batch takes the changes of one entry from pending, and compares them with the view again. Peers in an entry under way stay.
func (p *Proposer) batch() (fsm.Changes, map[vl1.Address]*fact) {
	st := p.opts.View.State()
	now := p.opts.View.Clock().Now().UnixMilli()
	var cs fsm.Changes
	facts := make(map[vl1.Address]*fact)
	limit := p.peerLimit(st)
	var rec table.Record
	var c fsm.Change
	for a, f := range p.pending {
		if len(cs) == p.opts.MaxBatch {
			break
		}
		if _, ok := p.inFlight[a]; ok {
			continue
		}
		delete(p.pending, a)
		found := st.Peer(a, &rec)
		v := judge(st, limit, &rec, found, a, f, now, &c)
		switch p.place(&rec, found, a, f, v, &c) {
		case change:
			cs = append(cs, c)
			facts[a] = f
			p.inFlight[a] = struct{}{}
		case keepAlive:
			p.addAlive(a)
		}
	}
	return cs, facts
}

func (p *Proposer) addAlive(a vl1.Address) {
	if len(p.alive) >= p.opts.MaxPending {
		p.count.dropped.Add(1)
		return
	}
	if len(p.alive) == 0 {
		p.aliveAt = time.Now()
	}
	p.alive[a] = struct{}{}
}

func (p *Proposer) aliveBatch() []vl1.Address {
	as := make([]vl1.Address, 0, min(len(p.alive), fsm.MaxAddresses))
	for a := range p.alive {
		if len(as) == fsm.MaxAddresses {
			break
		}
		as = append(as, a)
		delete(p.alive, a)
	}
	slices.Sort(as)
	return as
}

// send sends one entry. Its result comes through results, which has room for all.
func (p *Proposer) send(ctx context.Context, wg *sync.WaitGroup, c fsm.Command, l entryResult) {
	p.entries++
	p.count.entries.Add(1)
	wg.Go(func() {
		l.err = proposeOnce(ctx, p.opts.Log, c)
		p.results <- l
	})
}

// proposeOnce makes one attempt, of limited duration.
func proposeOnce(ctx context.Context, log Log, c fsm.Command) error {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	_, err := log.ProposeOnce(ctx, c)
	return err
}

// finish handles the result of an entry. If it failed, its facts are pending again. Newer facts about the same peers win.
func (p *Proposer) finish(l entryResult) {
	p.entries--
	for a := range l.facts {
		delete(p.inFlight, a)
	}
	if l.err == nil {
		p.backoff, p.retryAt = 0, time.Time{}
		return
	}
	p.count.failed.Add(1)
	p.backoff = wait.Backoff{First: firstBackoff, Max: lastBackoff}.Next(p.backoff)
	p.retryAt = time.Now().Add(p.backoff)
	p.log.Debug("entry not applied", "error", l.err, "retry_in", p.backoff)
	for a, f := range l.facts {
		if newer, ok := p.pending[a]; ok {
			f.merge(newer)
			*newer = *f
			continue
		}
		p.add(a, f)
	}
	for _, a := range l.alive {
		p.addAlive(a)
	}
}

// EndpointInterval is the least time between two log entries about a peer of which only the endpoint changed. Meanwhile
// other members relay through the attached member, which has the current endpoint.
const EndpointInterval = 10 * time.Minute

// peersPerSecond is how many keep-alives a second the log of a whole cluster may take.
const peersPerSecond = 20_000

// fact merges the latest observations of a peer that may not be in the log yet.
type fact struct {
	key                    vl1.PublicKey
	v4, v6                 netip.AddrPort
	planet                 uint64
	member                 table.MemberID
	epoch                  uint16
	revision               uint16
	protocol, major, minor uint8
	validated              bool
	relocate               bool // a walk found that its position has changed
}

func factOf(s *fsm.Observation) fact {
	f := fact{
		key: s.Identity.Key, planet: s.Planet & table.MaxPlanet, member: s.Member, epoch: s.Epoch,
		protocol: s.Protocol, validated: s.Validated,
	}
	if f.member == 0 || f.epoch == 0 {
		f.member, f.epoch = 0, 0
	}
	if s.Protocol != 0 {
		f.major, f.minor, f.revision = s.Major, s.Minor, s.Revision
	}
	if s.Endpoint.IsValid() && s.Endpoint.Port() != 0 && f.member != 0 {
		ip := s.Endpoint.Addr().Unmap().WithZone("")
		if ap := netip.AddrPortFrom(ip, s.Endpoint.Port()); ip.Is4() {
			f.v4 = ap
		} else {
			f.v6 = ap
		}
	}
	return f
}

// merge adds the newer fact n to f. A different identity replaces f only if it is validated and f is not.
func (f *fact) merge(n *fact) {
	if n.key != f.key {
		if n.validated && !f.validated {
			*f = *n
		}
		return
	}
	if n.member != f.member || n.epoch != f.epoch { // endpoints of an earlier epoch no longer count
		f.member, f.epoch, f.v4, f.v6 = n.member, n.epoch, netip.AddrPort{}, netip.AddrPort{}
	}
	if n.v4.IsValid() {
		f.v4 = n.v4
	}
	if n.v6.IsValid() {
		f.v6 = n.v6
	}
	if n.protocol != 0 {
		f.protocol, f.major, f.minor, f.revision = n.protocol, n.major, n.minor, n.revision
	}
	if n.planet != 0 {
		f.planet = n.planet
	}
	f.validated = f.validated || n.validated
	f.relocate = f.relocate || n.relocate
}

// verdict is what to do about a fact.
type verdict uint8

const (
	known       verdict = iota // the log has it
	change                     // it belongs in the log
	keepAlive                  // the log only needs a keep-alive for the peer
	deferred                   // only its endpoint changed, too soon after the last entry about it
	collision                  // another identity holds the address
	unvalidated                // the log does not have the peer, and its identity is not validated
	full                       // the log does not have the peer, and takes no more peers
	verdicts                   // the number of verdicts
)

// judge compares a fact with the record of its peer in the log, at a time in ms since 1970, and fills c with
// what belongs in the log. limit is the most peers. It is a pure function.
func judge(st *fsm.State, limit int, rec *table.Record, found bool, a vl1.Address, f *fact, now int64, c *fsm.Change) verdict {
	switch {
	case !found && !f.validated:
		return unvalidated
	case !found && !st.HasRoomFor(a, limit):
		return full
	case found && rec.Key != f.key:
		return collision
	case !found:
		rec = new(table.Record)
	}
	*c = fsm.Change{Address: a, Key: f.key, HasKey: !found, Member: f.member, Epoch: f.epoch}
	urgent, late := !found, false
	if m, ok := st.Member(f.member); ok && m.Epoch == f.epoch {
		if f.v4.IsValid() && (rec.V4 != f.v4 || rec.V4Member != f.member || rec.V4Epoch != f.epoch) {
			moved := !rec.V4.IsValid() || rec.V4Member != f.member || rec.V4Epoch != f.epoch
			c.V4, urgent, late = f.v4, urgent || moved, true
		}
		if f.v6.IsValid() && (rec.V6 != f.v6 || rec.V6Member != f.member || rec.V6Epoch != f.epoch) {
			moved := !rec.V6.IsValid() || rec.V6Member != f.member || rec.V6Epoch != f.epoch
			c.V6, urgent, late = f.v6, urgent || moved, true
		}
	}
	if f.protocol != 0 && (rec.Protocol != f.protocol || rec.Major != f.major || rec.Minor != f.minor || rec.Revision != f.revision) {
		c.Protocol, c.Major, c.Minor, c.Revision, urgent = f.protocol, f.major, f.minor, f.revision, true
	}
	if f.planet != 0 && rec.Planet != f.planet {
		c.Planet, urgent = f.planet, true
	}
	age := now/1000 - table.Epoch.Unix() - int64(rec.LastSeen)
	switch {
	case urgent, late && age >= int64(EndpointInterval/time.Second):
		return change
	case age >= int64(keepAliveInterval(st)/time.Second):
		return keepAlive
	case late:
		return deferred
	}
	return known
}

// keepAliveInterval is how old a peer's last entry must be before a keep-alive is due.
func keepAliveInterval(st *fsm.State) time.Duration {
	return max(st.Settings.KeepAlive, time.Duration(st.Peers/peersPerSecond)*time.Second)
}

// offered is one fact on its way to the proposer's goroutine.
type offered struct {
	address vl1.Address
	fact    fact
}

// parcel is what one Offer left in the inbox.
type parcel struct {
	next  *parcel
	facts []offered
}

// inbox is a lock-free stack of parcels: any goroutine pushes, one goroutine takes all.
type inbox struct {
	head atomic.Pointer[parcel]
	size atomic.Int64 // facts in it
	wake chan struct{}
}

// push adds a parcel unless there are limit facts already, and reports whether it did.
func (in *inbox) push(facts []offered, limit int) bool {
	if in.size.Add(int64(len(facts))) > int64(limit) {
		in.size.Add(-int64(len(facts)))
		return false
	}
	p := &parcel{facts: facts}
	for {
		p.next = in.head.Load()
		if in.head.CompareAndSwap(p.next, p) {
			break
		}
	}
	select {
	case in.wake <- struct{}{}:
	default: // a wake-up is pending already
	}
	return true
}

// take empties the inbox and returns the parcels, oldest first.
func (in *inbox) take() *parcel {
	var oldest *parcel
	for p := in.head.Swap(nil); p != nil; {
		in.size.Add(-int64(len(p.facts)))
		next := p.next
		p.next, oldest = oldest, p
		p = next
	}
	return oldest
}

// proposerCounters may be added to by any goroutine.
type proposerCounters struct {
	verdicts                                                     [verdicts]atomic.Uint64
	dropped, entries, failed, changes, expired, located, pending atomic.Uint64
}

// ProposerMetrics are what a proposer did since it was made.
type ProposerMetrics struct {
	Deferred    uint64 // observations of which only the endpoint was new, too soon after the last change
	Collisions  uint64 // observations of another identity than the one that holds the address
	Unvalidated uint64 // observations of unknown peers whose identity is not validated
	Dropped     uint64 // changes dropped because too many waited
	Entries     uint64 // proposed, without expiry
	Failed      uint64 // entries that were not applied, and were proposed again
	Changes     uint64 // in entries, including those that failed
	Expired     uint64 // addresses in expiry entries
	Located     uint64 // changes with a new position
	Pending     int    // peers with changes waiting
}

// Metrics returns a snapshot of the counters.
func (p *Proposer) Metrics() ProposerMetrics {
	c := &p.count
	return ProposerMetrics{
		Deferred: c.verdicts[deferred].Load(), Collisions: c.verdicts[collision].Load(), Unvalidated: c.verdicts[unvalidated].Load(),
		Dropped: c.dropped.Load(), Entries: c.entries.Load(), Failed: c.failed.Load(), Changes: c.changes.Load(), Expired: c.expired.Load(),
		Located: c.located.Load(), Pending: int(c.pending.Load()),
	}
}

const (
	relocatePause = 100 * time.Millisecond // between two parts of a walk
	relocateSlice = 5000                   // peers of one part
	relocateAgain = 15 * time.Second       // by then the log has the peers that were located before the walk
)

// Relocate locates all peers of this member again, because the places of the [geo.Locator] changed. It returns at once. New positions go
// into the log at [ProposerOptions.RelocateRate]. Any goroutine may call it.
func (p *Proposer) Relocate() {
	select {
	case p.moved <- struct{}{}:
	default: // another walk is about to begin
	}
}

// relocate walks over the peers after [Proposer.Relocate], and again a while later: changes with old places may reach the log after the
// first walk has passed their peers.
func (p *Proposer) relocate(ctx context.Context) {
	again := time.NewTimer(relocateAgain)
	again.Stop()
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.moved:
			again.Reset(relocateAgain)
		case <-again.C:
		}
		began := time.Now()
		if n := p.relocateAll(ctx); n > 0 && ctx.Err() == nil {
			p.log.Info("peers relocated", "peers", n, "duration", time.Since(began))
		}
	}
}

func (p *Proposer) relocateAll(ctx context.Context) (moved int) {
	part := max(1, p.opts.RelocateRate/int(time.Second/relocatePause))
	var cursor uint64
	var facts []offered
	for done := false; !done || len(facts) > 0; {
		if len(facts) == 0 {
			facts = nil // the inbox keeps the old slice
			st := p.opts.View.State()
			cursor, done = st.Table().Scan(cursor, relocateSlice, func(r *table.Record) {
				if f, ok := p.displaced(st, r); ok {
					facts = append(facts, f)
				}
			})
		}
		n := min(part, len(facts))
		if n > 0 && p.inbox.push(facts[:n:n], p.opts.MaxPending) {
			moved += n
			facts = facts[n:]
		}
		if !wait.For(ctx, relocatePause) {
			break
		}
	}
	return moved
}

func (p *Proposer) displaced(st *fsm.State, r *table.Record) (offered, bool) {
	id, attached := st.Attached(r, false)
	if !attached {
		id, attached = st.Attached(r, true)
	}
	if !attached || id != p.opts.Member {
		return offered{}, false
	}
	if at, ok := p.locate(r, &fsm.Change{}); !ok || !hasMoved(r, at) {
		return offered{}, false
	}
	m, _ := st.Member(id)
	return offered{r.Address, fact{key: r.Key, member: id, epoch: m.Epoch, relocate: true}}, true
}

// locate returns where a peer is after a change: by its IPv4 address, and by its IPv6 address only if that fails. Otherwise a peer with
// both would move back and forth.
func (p *Proposer) locate(r *table.Record, c *fsm.Change) (geo.Place, bool) {
	v4, v6 := r.V4, r.V6
	if c.V4.IsValid() {
		v4 = c.V4
	}
	if c.V6.IsValid() {
		v6 = c.V6
	}
	if v4.IsValid() {
		if at, ok := p.opts.Locator.Locate(v4.Addr()); ok {
			return at, true
		}
	}
	if v6.IsValid() {
		return p.opts.Locator.Locate(v6.Addr())
	}
	return geo.Place{}, false
}

func hasMoved(r *table.Record, at geo.Place) bool {
	return geo.Moved(geo.Unit(r.Position), at.Unit, at.RadiusKm)
}

// place adds the peer's position to a change if it differs from the one in the log. It does so when the endpoint changes, and when a walk found
// that the peer moved.
func (p *Proposer) place(rec *table.Record, found bool, a vl1.Address, f *fact, v verdict, c *fsm.Change) verdict {
	elsewhere := v == change && (c.V4.IsValid() || c.V6.IsValid())
	if p.opts.Locator == nil || !elsewhere && !(f.relocate && v <= deferred) {
		return v
	}
	if !found {
		rec = &table.Record{Address: a}
	}
	if at, ok := p.locate(rec, c); ok && hasMoved(rec, at) {
		c.HasPosition, c.Position, c.Radius = true, at.Unit, geo.RadiusClass(at.RadiusKm)
		p.count.located.Add(1)
		return change
	}
	return v
}
