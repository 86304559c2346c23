package reset

import (
	"encoding/binary"
	"iter"
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// A message has an ID and signs. Its receipt has only the ID.
//
//	ID 4 | for each sign: device 5 | reason 1, with flagSignIPv6
const (
	idLen        = 4
	signLen      = vl1.AddressLen + 1
	flagSignIPv6 = 0x80

	signsPerMessage = 180 // so a message fits into the smallest datagram between members
	// messageTries outlasts the time in which a member is declared down. The failover then resets its devices.
	messageTries = 8
)

// Sign is a sign for a device of another member.
type Sign struct {
	Device vl1.Address
	Reason Reason
	IsIPv6 bool // for [PathBroken]: the family in which that member should reach the device
}

// Message is some signs for one member.
type Message struct {
	To   table.MemberID
	Body []byte

	triesLeft int
	dueMs     int64
}

// Outbox brings signs to the members that can reset their devices. It repeats each message until its receipt arrives. Any goroutine may
// use it.
type Outbox struct {
	mu      sync.Mutex // guards the rest
	waiting []addressedSign
	sent    []Message
	lastID  uint32
}

type addressedSign struct {
	to table.MemberID
	Sign
}

// NewOutbox returns an empty outbox.
func NewOutbox() *Outbox { return &Outbox{waiting: make([]addressedSign, 0, laneSize)} }

// Add adds a sign. It allocates only when very many wait.
func (o *Outbox) Add(to table.MemberID, s Sign) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting = append(o.waiting, addressedSign{to, s})
}

// Due returns the messages to send now: new ones, and those whose receipt is overdue.
func (o *Outbox) Due(now int64) (due []Message) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.pack()
	for i := range o.sent {
		if m := &o.sent[i]; now >= m.dueMs {
			m.triesLeft--
			m.dueMs = now + RetryAfter
			due = append(due, *m)
		}
	}
	o.sent = slices.DeleteFunc(o.sent, func(m Message) bool { return m.triesLeft == 0 })
	return due
}

// pack moves the signs that wait into new messages.
func (o *Outbox) pack() {
	first := len(o.sent)
	for _, s := range o.waiting {
		hasRoom := func(m Message) bool { return m.To == s.to && len(m.Body) < idLen+signsPerMessage*signLen }
		i := slices.IndexFunc(o.sent[first:], hasRoom)
		if i < 0 {
			i = len(o.sent) - first
			o.lastID++
			o.sent = append(o.sent, Message{To: s.to, Body: binary.BigEndian.AppendUint32(nil, o.lastID), triesLeft: messageTries})
		}
		m := &o.sent[first+i]
		m.Body = s.appendTo(m.Body)
	}
	o.waiting = o.waiting[:0]
}

func (s Sign) appendTo(b []byte) []byte {
	reason := byte(s.Reason)
	if s.IsIPv6 {
		reason |= flagSignIPv6
	}
	return append(s.Device.Append(b), reason)
}

// Confirm takes the receipt of a member.
func (o *Outbox) Confirm(from table.MemberID, receipt []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sent = slices.DeleteFunc(o.sent, func(m Message) bool { return m.To == from && slices.Equal(m.Body[:idLen], receipt) })
}

// IsIdle reports whether all messages are confirmed or given up.
func (o *Outbox) IsIdle() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.waiting)+len(o.sent) == 0
}

// Receipt returns the answer to the body of a message, or nil if that is malformed.
func Receipt(body []byte) []byte {
	if len(body) < idLen || (len(body)-idLen)%signLen != 0 {
		return nil
	}
	return body[:idLen]
}

// Signs yields the signs in the body of a message.
func Signs(body []byte) iter.Seq[Sign] {
	return func(yield func(Sign) bool) {
		for b := body[min(idLen, len(body)):]; len(b) >= signLen; b = b[signLen:] {
			reason := b[vl1.AddressLen]
			if !yield(Sign{vl1.AddressFrom(b), ReasonOf(reason &^ flagSignIPv6), reason&flagSignIPv6 != 0}) {
				return
			}
		}
	}
}
