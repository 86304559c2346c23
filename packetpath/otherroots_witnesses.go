package packetpath

import (
	"encoding/binary"
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// A member that misses a probe of another root asks the other members. They probe that address, too, and answer if they reach it. The
// question is repeated while the address is in doubt, so neither message needs to arrive. Both have the same form:
//
//	for each address: endpoint | ms since a good probe (2; 0 in a question)

const (
	// witnessLevel is the feature level from which all members answer such questions, and those of the link about a third member.
	witnessLevel = 6
	maxDoubted   = 2 * vl1.MaxEndpoints // addresses in one message
)

// rootMessage is such a message, on its way from the link to the maintenance loop.
type rootMessage struct {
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

func (w *worker) queueRootMessage(from table.MemberID, kind byte, body []byte) {
	select {
	case w.root.rootMessages <- rootMessage{from, kind, decodeSightings(body)}:
	default: // like a lost message
	}
}

// askWitnesses asks the other members about the addresses that were well, and now miss probes.
func (w *worker) askWitnesses(b *rootWatch) {
	if w.now-b.askedMs < rootRetryEvery-tickSlack {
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
	b.askedMs = w.now
	state := w.root.view.State()
	for i := range state.Members {
		if m := &state.Members[i]; m.ID != w.root.member && m.Status == fsm.StatusUp {
			w.notify(m.ID, kindRootDoubted, question)
		}
	}
}

// handleRootMessage answers a question, or takes an answer.
func (w *worker) handleRootMessage(b *rootWatch, m rootMessage) {
	var answer []byte
	for _, s := range m.sightings {
		o := b.at(s.endpoint)
		switch {
		case o == nil:
		case m.kind == kindRootReached:
			o.witnessedMs = max(o.witnessedMs, w.now-int64(s.msAgo))
		default:
			o.askedUntilMs = w.now + witnessFor
			if ago := w.now - o.goodMs; ago < witnessFor {
				answer = rootSighting{o.Endpoint, uint16(max(0, ago))}.appendTo(answer)
			}
		}
	}
	if len(answer) > 0 {
		w.notify(m.from, kindRootReached, answer)
	}
}

// share is this member's part of a job that the members divide among them.
type share struct{ rank, members int }

// has reports whether the n-th piece is this member's.
func (s share) has(n int) bool { return n%s.members == s.rank }

// shareOf returns the share of a member. It is the whole job while the log does not have the member up, or others may not do their part.
func shareOf(state *fsm.State, self table.MemberID) share {
	s := share{rank: -1}
	for i := range state.Members {
		m := &state.Members[i]
		if m.Status != fsm.StatusUp {
			continue
		}
		if m.ID == self {
			s.rank = s.members
		}
		s.members++
	}
	if s.rank < 0 || state.Feature() < witnessLevel {
		return share{0, 1}
	}
	return s
}
