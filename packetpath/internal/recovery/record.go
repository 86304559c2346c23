package recovery

import (
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/timing"
)

// A client does not say that it has restarted. But it sends a HELLO at once, and otherwise only when that is due, or after a call.
const (
	helloDueFrom  = timing.HelloAfter - 4*timing.Second
	helloDueUntil = timing.HelloAfter + timing.SlowTick + 3*timing.Second
	// One HELLO may get lost, as during a failover, or may pass for the result of a call.
	nextHelloDueFrom  = 2 * helloDueFrom
	nextHelloDueUntil = 2 * (timing.HelloAfter + timing.KeepaliveOverdue)
	// sameHello is the time within which one HELLO arrives from all sockets. It allows for the precision of a second.
	sameHello = 2 * timing.Second
)

// Record is what a member remembers of each device. The zero value is ready. Any goroutine may use it. It is small, because there may be
// millions.
type Record struct {
	flags     atomic.Uint32
	keepalive atomic.Uint32 // low bits of the ms of the last one
	hello     atomic.Uint32 // second of the last HELLO that no call has caused, here or at the former member
	called    atomic.Uint32 // second of the last redirect or offer
	owed      atomic.Uint32 // a [Set], and owedByOther
	failure   atomic.Uint32 // number of the latest of the [Failures] that it has been reset for
}

const (
	flagIPv6    = 1 << iota // the family of its last keepalive
	flagRegular             // it sends keepalives, and they may be those of an ordinary client
	flagSlow                // it sends those of low-bandwidth mode
	flagWatched             // the [Timer] has its next keepalive
	flagAwaited             // its [State] waits for an answer
	flagQueued              // the first of a flag for each [Lane]

	// flagsFormer are the members from which it has come without a handoff. Those whose IDs differ by a multiple of 16 share a flag.
	flagsFormer = 0xffff << 16

	// owedByOther marks reasons that another member has passed on. Two members whose logs differ must not pass them back and forth.
	owedByOther = 1 << 31
)

func flagFormer(id table.MemberID) uint32 { return 1 << (16 + id%16) }

func (r *Record) has(flag uint32) bool { return r.flags.Load()&flag != 0 }

// set reports whether the flag has changed. It writes only then, so that a regular keepalive leaves the cache line as it is.
func (r *Record) set(flag uint32, on bool) (hasChanged bool) {
	switch {
	case r.has(flag) == on:
		return false
	case on:
		return r.flags.Or(flag)&flag == 0
	}
	return r.flags.And(^flag)&flag != 0
}

// NoteKeepalive records a keepalive in an address family.
func (r *Record) NoteKeepalive(v6 bool, now int64) {
	since := r.SinceKeepalive(now)
	r.keepalive.Store(uint32(now))
	r.set(flagIPv6, v6)
	wasSlow := r.has(flagSlow)
	isSlow := isSlowTick(since) || (wasSlow && isSlowTick(since/2)) // a HELLO has taken the place of one, or one was lost
	r.set(flagSlow, isSlow)
	r.set(flagRegular, !isSlow || !wasSlow) // an ordinary client that was elsewhere for five ticks has one such pause, too
}

func isSlowTick(since int64) bool {
	return since >= timing.SlowTick-timing.SameKeepalive && since <= timing.SlowTick+timing.SameKeepalive
}

// IsSlow reports whether the client is in low-bandwidth mode.
func (r *Record) IsSlow() bool { return r.has(flagSlow) }

// StaysSlow reports whether more than one keepalive has shown that.
func (r *Record) StaysSlow() bool { return r.has(flagSlow) && !r.has(flagRegular) }

// CountAsKeepalive records the time of the regular HELLO, which takes the place of a keepalive.
func (r *Record) CountAsKeepalive(ms int64) { r.keepalive.Store(uint32(ms)) }

// SinceKeepalive returns the time since the last keepalive.
func (r *Record) SinceKeepalive(now int64) int64 {
	since := uint32(now) - r.keepalive.Load()
	if -since < timing.SameKeepalive { // the goroutine that noted it has read the clock later
		return 0
	}
	return int64(since)
}

// RelaysHere reports whether the last keepalive that was due has come.
func (r *Record) RelaysHere(now int64) bool { return r.SinceKeepalive(now) < timing.KeepaliveOverdue }

// KeepaliveIsIPv6 returns the family of the last keepalive.
func (r *Record) KeepaliveIsIPv6() bool { return r.has(flagIPv6) }

// ExpectsKeepalive reports whether the next keepalive is due a tick after the last one.
func (r *Record) ExpectsKeepalive(now int64) bool { return r.has(flagRegular) && r.RelaysHere(now) }

// SetWatched notes whether the [Timer] has the next keepalive, and reports whether that is news.
func (r *Record) SetWatched(on bool) bool { return r.set(flagWatched, on) }

// SetAwaited notes whether each answer of the device should cause a [Step].
func (r *Record) SetAwaited(on bool) { r.set(flagAwaited, on) }

// IsAwaited reports that.
func (r *Record) IsAwaited() bool { return r.has(flagAwaited) }

// SetQueued notes whether the device waits in a lane for its [ResetTurn], and reports whether that is news.
func (r *Record) SetQueued(l Lane, on bool) bool { return r.set(flagQueued<<l, on) }

// NoteCalled records a redirect, an offer or another packet that causes a HELLO.
func (r *Record) NoteCalled(now int64) { r.called.Store(uint32(now / timing.Second)) }

// SinceCalled returns the time since then.
func (r *Record) SinceCalled(now int64) int64 { return now - int64(r.called.Load())*timing.Second }

// NoteHello records a HELLO, and reports whether the client has restarted while its peers may still have their paths to it. A member that
// does not know the last HELLO takes the next one for a restart.
func (r *Record) NoteHello(now int64) (hasRestarted bool) {
	if r.SinceCalled(now) < timing.CallTakes {
		return false
	}
	last := int64(r.hello.Swap(uint32(now/timing.Second))) * timing.Second
	since := now - last
	isDue := (since >= helloDueFrom && since <= helloDueUntil) || (since >= nextHelloDueFrom && since <= nextHelloDueUntil)
	wasAway := last != 0 && since > helloDueUntil+timing.PathExpiry
	return since >= sameHello && !isDue && !wasAway
}

// ReasonOfRestart returns what the peers of a client are owed if its next HELLO counts as a restart. If the time of its regular HELLO is
// unknown, and this one is not too early to take the place of a keepalive, it is probably that. After the restart of a member, that holds
// for all its devices. So only those count that are hubs: the resets for them are shared, and those of partners would multiply.
func (r *Record) ReasonOfRestart(now int64) Reason {
	if r.HelloMs() == 0 && r.SinceKeepalive(now) >= timing.Tick-timing.Jitter {
		return HubChanged
	}
	return PeerRestarted
}

// hadJustCome reports whether the first keepalive after a HELLO or a call was still to come at a time. Only that shows where it relays.
func (r *Record) hadJustCome(ms int64) bool {
	return isJust(ms-r.HelloMs()) || isJust(r.SinceCalled(ms))
}

// AwaitsFirstKeepalive reports whether the device has just been called, and has sent no keepalive since.
func (r *Record) AwaitsFirstKeepalive(now int64) bool {
	return isJust(r.SinceCalled(now)) && r.SinceKeepalive(now) > r.SinceCalled(now)
}

// isJust reports whether a time is too short for two keepalives. One may be lost.
func isJust(since int64) bool { return since >= 0 && since < 2*timing.KeepaliveOverdue }

// HelloMs returns the time of the last HELLO without a cause.
func (r *Record) HelloMs() int64 { return int64(r.hello.Load()) * timing.Second }

// HasHelloAt reports whether a HELLO at a time was the last one without a cause.
func (r *Record) HasHelloAt(ms int64) bool { return max(ms-r.HelloMs(), r.HelloMs()-ms) < sameHello }

// RenewHello records a HELLO that another member judges. It keeps a recent one, because a call may have caused this one.
func (r *Record) RenewHello(ms int64) {
	if r.HelloMs() == 0 || ms-r.HelloMs() >= helloDueFrom {
		r.SetHelloMs(ms)
	}
}

// SetHelloMs takes the time of the last HELLO from another member or process.
func (r *Record) SetHelloMs(ms int64) { r.hello.Store(uint32(ms / timing.Second)) }

// NoteFormer records that the device may still have a path to another member.
func (r *Record) NoteFormer(id table.MemberID) { r.set(flagFormer(id), true) }

// HasFormer reports that.
func (r *Record) HasFormer(id table.MemberID) bool { return r.has(flagFormer(id)) }

// Formers returns all such members, for [Record.SetFormers] in the next process.
func (r *Record) Formers() uint32 { return r.flags.Load() & flagsFormer }

// SetFormers replaces them. After a handoff there are none.
func (r *Record) SetFormers(formers uint32) {
	r.set(flagsFormer, false)
	r.flags.Or(formers & flagsFormer)
}

// Owe notes reasons for a reset. They last until the device has answered one.
func (r *Record) Owe(s Set, isPassedOn bool) {
	for why := range s.Each {
		if IsSwitchedOff(why) {
			s &^= why.Set()
		}
	}
	if isPassedOn && s != 0 {
		s |= owedByOther
	}
	r.owed.Or(uint32(s))
}

// Owed returns those reasons, and whether another member has passed one on.
func (r *Record) Owed() (s Set, isPassedOn bool) {
	owed := r.owed.Load()
	return Set(owed) & All, owed&owedByOther != 0
}

// Settle ends reasons.
func (r *Record) Settle(s Set) { r.owed.And(^uint32(s | owedByOther)) }

// SettleFailures notes that the device needs no further reset for the failures up to a number.
func (r *Record) SettleFailures(number uint32) { r.failure.Store(number) }
