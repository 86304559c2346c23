package link

import (
	"encoding/binary"
	"math"
	"time"
)

// If all members probed each other every second, the traffic of an idle cluster would grow with the square of their number. So a link
// with a hub ([Options.Hub]) probes a member only for a reason, and the others in turn. The hub hears all members anyway.
//
// A member that misses another one asks the rest about it. They begin to probe it, and tell when they last heard it:
//
//	asker                     witness                  member
//	  ├── doubt ────────────────►│
//	  │                          ├── probe ──────────────►│
//	  │                          │◄──────────────── echo ──┤
//	  ├── doubt ────────────────►│
//	  │◄───────────────── heard ──┤

// In probe intervals:
const (
	turnEvery  = 5  // between two probes of members for which there is no other reason
	watchFor   = 3  // for which a relayed packet or a doubt is a reason
	heardFor   = 2  // for which the word of a witness counts
	doubtFor   = 10 // for which a member is asked about after anybody has heard it
	quietBeats = 60 // between two probes of a stream to a member that is not probed
)

// attention is what a link does to notice that a member fails.
type attention uint8

const (
	probing   attention = iota // it sends probes
	listening                  // the member sends by itself, so its silence counts without probes
	resting                    // nothing is expected of the member, so its silence does not count
)

// signs is what the attention to a member depends on.
type signs struct {
	hubHeard bool // the link has a hub, and hears it or is the hub itself
	hubPair  bool // one of the two is the hub
	settled  bool // it has keys, UDP works in both directions, and the last probe was answered
	watched  bool // packets were relayed to it a moment ago, or another member has asked about it
	inTurn   bool // its round trip is the next to be measured
	overdue  bool // it has sent no datagram for longer than the hub's heartbeats take
}

func (s signs) attention() attention {
	switch {
	case !s.hubHeard, !s.settled, s.watched, s.inTurn, s.hubPair && s.overdue:
		return probing
	case s.hubPair:
		return listening
	}
	return resting
}

// intervals returns a number of probe intervals on the link's clock.
func (l *Link) intervals(n float64) int64 { return int64(n * float64(l.o.ProbeInterval)) }

// overdueAfter is the silence after which a member that should send by itself gets probes.
func (l *Link) overdueAfter() int64 { return l.intervals(1.25) }

// doubtAfter is the silence after which the others are asked about a member.
func (l *Link) doubtAfter() int64 { return l.intervals(1.5) }

// silence returns how long the member has sent nothing, as far as anything was expected of it.
func (m *member) silence(now int64) int64 { return now - max(m.heard.Load(), m.excused.Load()) }

// udpSilence is the same for datagrams only.
func (m *member) udpSilence(now int64) int64 { return now - max(m.heardUDP.Load(), m.excused.Load()) }

// settled reports whether there is nothing to find out about the way to the member. The link is locked.
func (m *member) settled(now int64) bool {
	k, route := m.sending.Load(), m.route.Load()
	if k == nil || !k.heard.Load() || route == nil || m.trouble|m.reported != 0 {
		return false
	}
	return m.heardUDP.Load() >= m.probedAt && route.settled(now)
}

// attend sets the attention to a member, and reports whether probes begin. suspected means that a silence has just been noticed elsewhere.
// The link is locked.
func (m *member) attend(next attention, suspected bool, now int64) (begins bool) {
	l, before := m.link, m.attention
	m.attention = next
	if next == resting {
		m.excused.Store(now)
	}
	if next != probing || before == probing {
		return false
	}
	// If the member does not answer, it has probably been silent for a while. Without this head start, each witness would need the whole
	// time again that the asker has already waited.
	since := now - l.intervals(0.5)
	if suspected || before == listening {
		since = now - l.overdueAfter()
	}
	if before == resting {
		m.excused.Store(since)
	}
	for _, p := range *m.paths.Load() {
		p.resume(since)
	}
	return true
}

// wantsWitnesses reports whether the others should be asked about a member now.
func (m *member) wantsWitnesses(now int64) bool {
	l, silence, unwitnessed := m.link, m.silence(now), now-m.witnessed.Load()
	isRecent := min(silence, unwitnessed) < l.intervals(doubtFor)
	return m.heard.Load() > 0 && silence >= l.doubtAfter() && unwitnessed >= l.intervals(1) && isRecent
}

// doubt is a question of one member about another.
type doubt struct{ asker, about *member }

// noteDoubt passes a question to the maintenance loop, which may send.
func (l *Link) noteDoubt(asker *member, body []byte) {
	about := l.members.Load().get(binary.BigEndian.Uint16(body))
	if about == nil {
		return
	}
	select {
	case l.doubts <- doubt{asker, about}:
	default: // the asker repeats it
	}
}

// noteWitness takes the answer of a witness.
func (l *Link) noteWitness(body []byte, now int64) {
	about := l.members.Load().get(binary.BigEndian.Uint16(body))
	heard := now - int64(binary.BigEndian.Uint16(body[2:]))*int64(time.Millisecond)
	if about != nil && heard > about.witnessed.Load() {
		about.witnessed.Store(heard)
	}
}

// askWitnesses asks the members that are heard about one that is not.
func (u *maintenance) askWitnesses(about *member, members []*member, now int64) {
	for _, m := range members {
		if m != about && m.silence(now) < int64(u.link.deadAfter()) {
			_ = u.sender.bothWays(m, doubtHead(about.id), doubtLen, nil) // counted, and repeated in the next turn
		}
	}
}

// answerDoubt tells the asker if the member was heard lately. It reports whether a turn is due, because the member is not probed yet.
func (u *maintenance) answerDoubt(d doubt) (turnDue bool) {
	l := u.link
	now := l.now()
	if heard := d.about.heard.Load(); heard > 0 && now-heard < l.intervals(heardFor) {
		ago := min(time.Duration(now-heard).Milliseconds(), math.MaxUint16)
		_ = u.sender.bothWays(d.asker, heardHead(d.about.id, uint16(ago)), heardLen, nil) // counted; the asker repeats its question
		u.sender.Flush()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	d.about.doubtedUntil = now + l.intervals(watchFor)
	return d.about.attention != probing
}

// Overdue returns a channel that receives a value several times a second while a member begins to be silent. It is for one receiver that
// would otherwise have to call [Link.Silence] all the time.
func (l *Link) Overdue() <-chan struct{} { return l.overdue }

// MayBeLoss reports whether the measured loss explains the unanswered probes of a member, or there were too few to tell.
func (l *Link) MayBeLoss(member uint16) bool {
	m := l.members.Load().get(member)
	if m == nil {
		return false
	}
	route := m.route.Load()
	return route != nil && route.mayBeLoss()
}

// Witnessed reports whether another member has just heard one that this member misses. Only links with [Options.Hub] ask.
func (l *Link) Witnessed(member uint16) bool {
	m := l.members.Load().get(member)
	return m != nil && m.witnessed.Load() > 0 && l.now()-m.witnessed.Load() < l.intervals(heardFor)
}

// IsDeaf reports whether a member answers no probes, by UDP or by TCP. It may still be heard, because a link can fail in one direction.
func (l *Link) IsDeaf(member uint16) bool {
	m := l.members.Load().get(member)
	return m != nil && m.deaf.Load()
}
