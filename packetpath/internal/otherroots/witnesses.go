package otherroots

import (
	"encoding/binary"
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/transport/vl1"
)

// A member that misses a probe of another root asks the other members. They probe that address, too, and answer if they reach it. The
// question is repeated while the address is in doubt, so neither message needs to arrive. Both have the same form:
//
//	for each address: endpoint | ms since a good probe (2; 0 in a question)

// maxDoubted is the number of addresses in one message.
const maxDoubted = 2 * vl1.MaxEndpoints

// Message is such a message, on its way from the link to the maintenance loop.
type Message struct {
	from      table.MemberID
	kind      byte
	sightings []rootSighting
}

type rootSighting struct {
	endpoint netip.AddrPort
	msAgo    uint16
}

func (s rootSighting) appendTo(b []byte) []byte {
	return binary.BigEndian.AppendUint16(vl1.AppendEndpoint(b, s.endpoint), s.msAgo)
}

// decodeSightings returns the addresses of a message, up to the first that is malformed.
func decodeSightings(b []byte) (all []rootSighting) {
	for len(all) < maxDoubted {
		endpoint, size, err := vl1.DecodeEndpoint(b)
		if err != nil || len(b) < size+2 {
			break
		}
		all, b = append(all, rootSighting{endpoint, binary.BigEndian.Uint16(b[size:])}), b[size+2:]
	}
	return all
}

// QueueMessage passes a message of another member to the maintenance loop.
func (w *Worker) QueueMessage(from table.MemberID, kind byte, body []byte) {
	select {
	case w.Messages <- Message{from, kind, decodeSightings(body)}:
	default: // like a lost message
	}
}

// askWitnesses asks the other members about the addresses that were well, and now miss probes.
func (w *Worker) askWitnesses(b *Watch) {
	if w.Now-b.askedMs < rootRetryEvery-tickSlack {
		return
	}
	var question []byte
	doubted := 0
	for _, o := range b.all {
		if o.inDoubt() && doubted < maxDoubted {
			question, doubted = rootSighting{endpoint: o.Endpoint}.appendTo(question), doubted+1
		}
	}
	if doubted == 0 {
		return
	}
	b.askedMs = w.Now
	state := w.View.State()
	for i := range state.Members {
		if m := &state.Members[i]; m.ID != w.Member && m.Status == fsm.StatusUp {
			w.Notify(m.ID, core.KindRootDoubted, question)
		}
	}
}

// HandleMessage answers a question, or takes an answer.
func (w *Worker) HandleMessage(b *Watch, m Message) {
	var answer []byte
	for _, s := range m.sightings {
		o := b.at(s.endpoint)
		switch {
		case o == nil:
		case m.kind == core.KindRootReached:
			o.witnessedMs = max(o.witnessedMs, w.Now-int64(s.msAgo))
		default:
			o.askedUntilMs = w.Now + witnessFor
			if ago := w.Now - o.goodMs; ago < witnessFor {
				answer = rootSighting{o.Endpoint, uint16(max(0, ago))}.appendTo(answer)
			}
		}
	}
	if len(answer) > 0 {
		w.Notify(m.from, core.KindRootReached, answer)
	}
}
