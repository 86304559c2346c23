package link

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// A notification that is alone in its batch costs a whole datagram. On a busy link, another goroutine relays a packet to the same member
// within milliseconds. So a notification that can wait lingers, and shares the datagram of that packet.

const (
	lingerFor = 5 * time.Millisecond
	// busyWithin is the time between two such notifications below which a link counts as busy. On other links, none would find a packet.
	busyWithin = 10 * lingerFor

	lingerBody = 32 // bytes of the longest notification that lingers
	lingerRoom = 8  // notifications for one member
)

// lingering has the notifications that wait for a packet to one member.
type lingering struct {
	hasAny atomic.Bool

	mu      sync.Mutex // guards the rest. Senders only try it, because they never wait
	waiting [lingerRoom]shortNotification
	n       int
	lastAt  int64       // link's clock, of the last call of [Sender.NotifySoon]
	timer   *time.Timer // runs while some wait
}

type shortNotification struct {
	kind, length byte
	body         [lingerBody]byte
}

// lateSender sends the notifications that have found no packet.
type lateSender struct {
	mu     sync.Mutex // guards sender
	sender *Sender    // nil: not needed yet
}

// prepareLingering must be called before senders know the member.
func (m *member) prepareLingering() {
	m.lingering.timer = time.AfterFunc(math.MaxInt64, m.sendLate) // it must not run before this assignment
	m.lingering.timer.Stop()
}

// NotifySoon is [Sender.Notify] for a notification that may leave up to 5 ms later, and after others. If it waits, errors are only counted.
func (s *Sender) NotifySoon(member uint16, kind byte, body []byte) error {
	m, err := s.member(member)
	if err != nil {
		return err
	}
	mayShare := len(body) <= lingerBody && m.detour.Load() == nil && s.link.o.Packs()
	if mayShare && m.lingering.add(kind, body, s.link.now()) {
		return nil
	}
	return s.Notify(member, kind, body)
}

// add reports whether the notification waits. It does not on a link that is not busy, or if there is no room.
func (l *lingering) add(kind byte, body []byte, now int64) bool {
	if !l.mu.TryLock() {
		return false
	}
	defer l.mu.Unlock()
	isBusy := l.lastAt != 0 && now-l.lastAt < int64(busyWithin)
	l.lastAt = now
	if !isBusy || l.n == lingerRoom {
		return false
	}
	next := &l.waiting[l.n]
	next.kind, next.length = kind, byte(copy(next.body[:], body))
	if l.n++; l.n == 1 {
		l.hasAny.Store(true)
		l.timer.Reset(lingerFor)
	}
	return true
}

// takeAlong queues the notifications that wait for a member.
func (s *Sender) takeAlong(m *member) {
	if l := &m.lingering; l.hasAny.Load() && l.mu.TryLock() {
		defer l.mu.Unlock()
		s.queueLingering(m)
	}
}

// queueLingering needs the lock of the member's notifications.
func (s *Sender) queueLingering(m *member) {
	l := &m.lingering
	for i := range l.n {
		next := &l.waiting[i]
		_ = s.Notify(m.id, next.kind, next.body[:next.length]) // errors are counted
	}
	l.n = 0
	l.hasAny.Store(false)
	l.timer.Stop()
}

func (m *member) sendLate() {
	late := &m.link.late
	late.mu.Lock()
	defer late.mu.Unlock()
	if late.sender == nil {
		late.sender = m.link.NewSender()
	}
	m.lingering.mu.Lock()
	late.sender.queueLingering(m)
	m.lingering.mu.Unlock()
	late.sender.Flush()
}
