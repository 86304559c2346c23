package recovery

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
//	ID 4 | for each sign: device 5 | number of the reason 1, with flagSignIPv6 and flagPassedOn
const (
	idLen        = 4
	signLen      = vl1.AddressLen + 1
	flagSignIPv6 = 0x80
	flagPassedOn = 0x40 // feature level 7 takes such a number for an unknown reason, and so for one that was passed on

	signsPerMessage = 180 // so a message fits into the smallest datagram between members
	// messageTries outlasts the time in which a member is declared down. The failover then resets its devices.
	messageTries = 8
)

// Sign is a sign for a device of another member.
type Sign struct {
	Device vl1.Address
	Reason Reason
	IsIPv6 bool // for [PathBroken]: the family in which that member should reach the device

	IsPassedOn bool // the sender owed the reset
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
	if len(o.waiting) > 0 {
		o.pack()
	}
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
	open := map[table.MemberID]int{} // the index of the message that is being filled
	for _, s := range o.waiting {
		i, isOpen := open[s.to]
		if !isOpen || len(o.sent[i].Body) == idLen+signsPerMessage*signLen {
			o.lastID++
			i, open[s.to] = len(o.sent), len(o.sent)
			o.sent = append(o.sent, Message{To: s.to, Body: binary.BigEndian.AppendUint32(nil, o.lastID), triesLeft: messageTries})
		}
		o.sent[i].Body = s.appendTo(o.sent[i].Body)
	}
	o.waiting = o.waiting[:0]
}

func (s Sign) appendTo(b []byte) []byte {
	number := s.Reason.Rule().number
	if s.IsIPv6 {
		number |= flagSignIPv6
	}
	if s.IsPassedOn {
		number |= flagPassedOn
	}
	return append(s.Device.Append(b), number)
}

// decodeSign decodes a sign. A reason of another version counts as the most general one, and is not passed on again.
func decodeSign(b []byte) Sign {
	number := b[vl1.AddressLen]
	s := Sign{Device: vl1.AddressFrom(b), Reason: HubChanged, IsIPv6: number&flagSignIPv6 != 0, IsPassedOn: true}
	if i := slices.IndexFunc(rules[:], func(r Rule) bool { return r.number == number&^(flagSignIPv6|flagPassedOn) }); i >= 0 {
		s.Reason, s.IsPassedOn = Reason(i), number&flagPassedOn != 0
	}
	return s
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
			if !yield(decodeSign(b)) {
				return
			}
		}
	}
}
