package nat

import (
	"encoding/binary"
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
)

// Topic is what a [Message] says.
type Topic uint8

const (
	TopicRelayed Topic = 1 // a packet between the two was relayed
	TopicAsk     Topic = 2 // an attempt begins: read the NAT of your device
	TopicReading Topic = 3 // the NAT of About
)

// Message goes to the member of the device To, which may be the sending member.
//
//	topic 1 | to 5 | about 5 | IPv4 address of about 4 | attempt 1 | kind 1 | step 1 | port 2 | anchor 2 | sockets 1
type Message struct {
	Topic     Topic
	To, About vl1.Address
	IP        netip.Addr // at which About has answered a challenge; invalid: unknown
	Attempt   int        // of a reading
	Reading   Reading
}

// MessageLen is the length of a message. A later version may add to its end.
const MessageLen = 23

// Append appends the message to b.
func (m *Message) Append(b []byte) []byte {
	var ip [4]byte
	if m.IP.Is4() {
		ip = m.IP.As4()
	}
	b = m.About.Append(m.To.Append(append(b, byte(m.Topic))))
	b = append(b, ip[:]...)
	b = append(b, byte(m.Attempt), byte(m.Reading.Kind), byte(m.Reading.Step))
	b = binary.BigEndian.AppendUint16(b, m.Reading.Port)
	b = binary.BigEndian.AppendUint16(b, m.Reading.Anchor)
	return append(b, byte(m.Reading.Sockets))
}

// Decode reads a message. It returns false for one that this version cannot act on.
func Decode(b []byte) (m Message, ok bool) {
	if len(b) < MessageLen {
		return m, false
	}
	m = Message{Topic: Topic(b[0]), To: vl1.AddressFrom(b[1:]), About: vl1.AddressFrom(b[6:]), Attempt: int(b[15])}
	if ip := netip.AddrFrom4([4]byte(b[11:])); !ip.IsUnspecified() {
		m.IP = ip
	}
	m.Reading = Reading{
		Kind: Kind(b[16]), Step: int(int8(b[17])),
		Port: binary.BigEndian.Uint16(b[18:]), Anchor: binary.BigEndian.Uint16(b[20:]), Sockets: int(b[22]),
	}
	switch m.Topic {
	case TopicRelayed, TopicAsk:
		return m, true
	case TopicReading:
		return m, m.IP.IsValid() && m.Attempt >= 1 && m.Attempt <= Attempts && m.Reading.Kind <= Random
	}
	return m, false
}
