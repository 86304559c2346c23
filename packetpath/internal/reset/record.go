package reset

import (
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table"
)

// Clients since 1.10.3 ask for the identities of their roots every five seconds, although they have them. This keepalive goes to the
// root, the member and the address family that the client relays through. Times are in ms.
const (
	KeepaliveEvery   = 5_000
	KeepaliveOverdue = KeepaliveEvery + 500
	// SecondOverdue is the time after which two keepalives in a row are missing. One may have been lost.
	SecondOverdue = KeepaliveEvery + KeepaliveOverdue
	// SameKeepalive is the time within which the requests of one keepalive arrive.
	SameKeepalive = 1_000

	slowKeepalive = 25_000 // of a client in lowBandwidthMode
)

// A client does not say that it has restarted. But it sends a HELLO at once, and otherwise only with its first keepalive after 224 s,
// or after a redirect or an [Offer].
const (
	helloDueFrom, helloDueUntil = 220_000, 227_000 + slowKeepalive // these allow for delays, and for lowBandwidthMode

	// sameHello is the time within which one HELLO arrives from all sockets, and CallTakes the time in which a client acts on a
	// redirect or an offer. Both allow for the precision of a second.
	sameHello = 2_000
	CallTakes = 2_000
)

// Record is what a member remembers of one device, in order to decide about its resets. The zero value is ready. Any goroutine may use it.
// It is small, because there may be millions.
type Record struct {
	flags     atomic.Uint32
	keepalive atomic.Uint32 // low bits of the ms of the last one
	hello     atomic.Uint32 // second of the last HELLO that no call has caused, here or at the former member
	called    atomic.Uint32 // second of the last redirect or offer from this member
	queued    atomic.Uint32 // the [Set] with which it is in the [Queue]
	owed      atomic.Uint32 // a [Set]
}

const (
	flagIPv6            = 1 << iota // the family of its last keepalive
	flagRegular                     // it sends keepalives, and not those of lowBandwidthMode
	flagSpared                      // see [Spare]
	flagUnexpectedHello             // its last HELLO was not due, and has not counted as a restart yet

	// flagsFormer are the members from which it has come without a handoff. Those whose IDs differ by a multiple of 16 share a flag.
	flagsFormer = 0xffff << 16
)

func flagFormer(id table.MemberID) uint32 { return 1 << (16 + id%16) }

func (r *Record) has(flag uint32) bool { return r.flags.Load()&flag != 0 }

// set writes only if the flag changes, so that a regular keepalive leaves the cache line as it is.
func (r *Record) set(flag uint32, on bool) {
	if r.has(flag) == on {
		return
	}
	if on {
		r.flags.Or(flag)
	} else {
		r.flags.And(^flag)
	}
}

func secondOf(ms int64) uint32 { return uint32(ms / 1000) }

func msOf(second *atomic.Uint32) int64 { return int64(second.Load()) * 1000 }

// Device returns the part of a [Device] that the record knows. withdrawnMs is when this member has last withdrawn.
func (r *Record) Device(withdrawnMs, now int64) Device {
	const othersTake = 3_000 // ms until the standbys have offered themselves
	d := Device{Keepalive: r.Keepalive(now), WasJustCalled: r.SinceCalled(now) < CallTakes}
	d.HasStayed = d.Keepalive == OnTime && now-r.SinceKeepalive(now) > withdrawnMs+othersTake
	if r.has(flagsFormer) {
		d.Arrival = ByItself
	}
	return d
}

// NoteKeepalive records a keepalive in an address family.
func (r *Record) NoteKeepalive(v6 bool, now int64) {
	since := r.SinceKeepalive(now)
	r.keepalive.Store(uint32(now))
	r.set(flagIPv6, v6)
	r.set(flagRegular, since < slowKeepalive-SameKeepalive || since > slowKeepalive+SameKeepalive)
}

// CountAsKeepalive records the time of the regular HELLO, which takes the place of a keepalive.
func (r *Record) CountAsKeepalive(ms int64) { r.keepalive.Store(uint32(ms)) }

// SinceKeepalive returns the time since the last keepalive.
func (r *Record) SinceKeepalive(now int64) int64 {
	since := uint32(now) - r.keepalive.Load()
	if -since < SameKeepalive { // the goroutine that noted it has read the clock later
		return 0
	}
	return int64(since)
}

// Keepalive returns the state of the keepalives.
func (r *Record) Keepalive(now int64) Keepalive {
	since := r.SinceKeepalive(now)
	switch {
	case since <= KeepaliveOverdue:
		return OnTime
	case since < SecondOverdue:
		return Missed
	}
	return MissedTwice
}

// KeepaliveIsIPv6 returns the family of the last keepalive.
func (r *Record) KeepaliveIsIPv6() bool { return r.has(flagIPv6) }

// ExpectsKeepalive reports whether the next keepalive is due [KeepaliveEvery] after the last one.
func (r *Record) ExpectsKeepalive(now int64) bool {
	return r.has(flagRegular) && r.Keepalive(now) == OnTime
}

// NoteCalled records a redirect or an [Offer].
func (r *Record) NoteCalled(now int64) { r.called.Store(secondOf(now)) }

// SinceCalled returns the time since then.
func (r *Record) SinceCalled(now int64) int64 { return now - msOf(&r.called) }

// NoteHello records a direct HELLO, and reports whether the client has restarted: the HELLO was not due, had no cause, and may have come
// from a new port. Each socket of the client sends a copy, and only one of them counts. A new port alone is no proof, because a NAT gives
// an idle socket a new number.
func (r *Record) NoteHello(mayHaveNewPort bool, now int64) (hasRestarted bool) {
	if r.SinceCalled(now) < CallTakes {
		return false
	}
	since := now - r.HelloMs()
	r.SetHelloMs(now)
	if since >= sameHello {
		r.set(flagUnexpectedHello, since < helloDueFrom || since > helloDueUntil)
	}
	return mayHaveNewPort && r.flags.And(^uint32(flagUnexpectedHello))&flagUnexpectedHello != 0
}

// HelloMs returns the time of the last HELLO without a cause. A member that does not know it takes the next one for a restart.
func (r *Record) HelloMs() int64 { return msOf(&r.hello) }

// SetHelloMs takes that time from another member or process.
func (r *Record) SetHelloMs(ms int64) { r.hello.Store(secondOf(ms)) }

// NoteFormer records that the device has come from a member without a handoff.
func (r *Record) NoteFormer(id table.MemberID) { r.set(flagFormer(id), true) }

// HasFormer reports whether the device may still have a path to such a member.
func (r *Record) HasFormer(id table.MemberID) bool { return r.has(flagFormer(id)) }

// Formers returns all such members, for [Record.SetFormers] in the next process.
func (r *Record) Formers() uint32 { return r.flags.Load() & flagsFormer }

// SetFormers replaces them. After a handoff there are none.
func (r *Record) SetFormers(formers uint32) {
	r.set(flagsFormer, false)
	r.set(formers&flagsFormer, true)
}

// Note records a decision about a reason.
func (r *Record) Note(reason Reason, d Decision) {
	if reason.IsSweep() && (d == Spare || d == Begin) {
		r.set(flagSpared, d == Spare)
	}
	switch d {
	case Owe:
		r.Owe(reason.Set())
	case Drop, PassOn, Spare:
		r.Settle(reason.Set())
	case Begin, AwaitNext: // an [Attempt] settles the former
	}
}

// Owe keeps those of the reasons that last until the device has answered.
func (r *Record) Owe(s Set) {
	if owed := s.owed(); owed != 0 {
		r.owed.Or(uint32(owed))
	}
}

// Settle ends reasons.
func (r *Record) Settle(s Set) {
	if Set(r.owed.Load())&s != 0 {
		r.owed.And(^uint32(s))
	}
}

// Owed returns the reasons for which the device has not answered a reset yet. A device that a sweep has spared is owed one as soon as its
// keepalives stop coming here.
func (r *Record) Owed(now int64) Set {
	if r.has(flagSpared) && r.Keepalive(now) != OnTime {
		r.set(flagSpared, false)
		r.Owe(TurnedAway.Set())
	}
	return Set(r.owed.Load())
}
