package replica

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

const (
	// expiryInterval is the time between two walks of the leader over all peers. A new leader also waits that long before its first walk:
	// after a long outage, peers need time to come back.
	expiryInterval = time.Hour
	expirySlice    = 50_000                // peers that a walk reads before it pauses
	expirePause    = 10 * time.Millisecond // between two slices

	// evictionInterval is the same for the walks of a full table.
	evictionInterval = 10 * time.Minute
	// silenceMargin is added to the interval of keep-alives. A peer whose last entry is older than that is offline.
	silenceMargin = time.Hour
)

// LowWaterMark returns the number of peers that remain when a table has reached its limit, and the leader has evicted strangers.
func LowWaterMark(limit int) int { return limit - limit/10 }

// expire removes old peers while this member leads, and strangers if the table is full.
func (p *Proposer) expire(ctx context.Context) {
	led := time.Duration(0)
	const step = time.Minute
	for wait.For(ctx, step) {
		if !p.opts.Log.IsLeader() {
			led = 0
			continue
		}
		led += step
		if led%expiryInterval == 0 {
			p.logWalk(ctx, "peer_expiry", p.walk)
		}
		if led%evictionInterval == 0 {
			p.logWalk(ctx, "max_peers", p.evict)
		}
	}
}

// logWalk runs a walk that enforces a setting.
func (p *Proposer) logWalk(ctx context.Context, setting string, walk func(context.Context) (int, error)) {
	began := time.Now()
	n, err := walk(ctx)
	if err != nil && ctx.Err() == nil {
		p.log.Warn("expiry walk ended early", "error", err, "expired", n)
	} else if n > 0 {
		p.log.Info("peers expired", "peers", n, "reason", setting, "duration", time.Since(began))
	}
}

// cutoffFor returns the LastSeen below which a peer has been silent for a time, by the time in the log. It is 0 if that cannot be told.
func cutoffFor(st *fsm.State, silence time.Duration) uint32 {
	if c := st.Cluster; c.Restored != 0 && st.Time-c.Restored < silence.Milliseconds() {
		return 0 // peers could not be seen before the restore
	}
	if st.AgesInflated(silence) {
		return 0
	}
	return uint32(max(0, st.Time/1000-table.Epoch.Unix()-int64(silence/time.Second)))
}

// walk proposes the expiry of every peer that was not seen for too long.
func (p *Proposer) walk(ctx context.Context) (proposed int, err error) {
	st := p.opts.View.State()
	return p.expireBefore(ctx, st, cutoffFor(st, st.Settings.PeerExpiry), func(*table.Record) bool { return true })
}

// evict makes room in a full table. It removes the strangers that have been silent longest, and none that may be online: those would come
// back at once, and replace others.
func (p *Proposer) evict(ctx context.Context) (proposed int, err error) {
	st := p.opts.View.State()
	limit, offline := p.peerLimit(st), cutoffFor(st, keepAliveInterval(st)+silenceMargin)
	if st.Feature() < fsm.CapacityLevel || st.Peers < limit || offline == 0 {
		return 0, nil
	}
	isStranger := func(r *table.Record) bool { return !st.IsOwn(r.Address) }
	const hour = 3600
	byHour := map[uint32]int{}
	count := func(r *table.Record) {
		if r.LastSeen < offline && isStranger(r) {
			byHour[r.LastSeen/hour]++
		}
	}
	if err := scan(ctx, st, count, func(bool) error { return nil }); err != nil {
		return 0, err
	}

	// All strangers of the oldest hours go, and of the last of these hours as many as are still needed.
	needed := st.Peers - LowWaterMark(limit)
	var lastHour uint32
	ofLastHour := 0
	for _, h := range slices.Sorted(maps.Keys(byHour)) {
		if needed == 0 {
			break
		}
		lastHour, ofLastHour = h, min(byHour[h], needed)
		needed -= ofLastHour
	}
	if ofLastHour == 0 {
		return 0, nil
	}
	return p.expireBefore(ctx, st, min(offline, (lastHour+1)*hour), func(r *table.Record) bool {
		if !isStranger(r) {
			return false
		}
		if r.LastSeen/hour < lastHour {
			return true
		}
		ofLastHour--
		return ofLastHour >= 0
	})
}

// expireBefore proposes the expiry of the peers that were last seen before a cutoff, and that a filter selects.
func (p *Proposer) expireBefore(
	ctx context.Context, st *fsm.State, cutoff uint32, selects func(*table.Record) bool,
) (proposed int, err error) {
	if cutoff == 0 {
		return 0, nil
	}
	var old []vl1.Address
	collect := func(r *table.Record) {
		if r.LastSeen < cutoff && selects(r) {
			old = append(old, r.Address)
		}
	}
	err = scan(ctx, st, collect, func(isLast bool) error {
		if len(old) < fsm.MaxAddresses && !isLast {
			return nil
		}
		slices.Sort(old)
		old = slices.Compact(old) // a growing table may show a peer twice
		for chunk := range slices.Chunk(old, fsm.MaxAddresses) {
			if err := proposeOnce(ctx, p.opts.Log, &fsm.Expire{Cutoff: cutoff, Addresses: chunk}); err != nil {
				return err
			}
			proposed += len(chunk)
			p.count.expired.Add(uint64(len(chunk)))
		}
		old = old[:0]
		return nil
	})
	return proposed, err
}

// scan visits all peers in slices. After each slice it calls endSlice, and pauses.
func scan(ctx context.Context, st *fsm.State, visit func(*table.Record), endSlice func(isLast bool) error) error {
	var cursor uint64
	for done := false; !done; {
		cursor, done = st.Table().Scan(cursor, expirySlice, visit)
		if err := endSlice(done); err != nil {
			return err
		}
		if !wait.For(ctx, expirePause) {
			return ctx.Err()
		}
	}
	return nil
}
