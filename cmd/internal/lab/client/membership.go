package client

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Membership models how a real client decides whose frames it accepts in one private network. A [Client] with [Options.Private]
// has one. It checks no signatures. The zero value is a client of 1.6.6 or later without a configuration.
type Membership struct {
	// Before166 makes it compare the tuples of certificates by position, as clients before 1.6.6 do.
	Before166 bool

	own         []byte
	peers       map[vl1.Address]*standing
	credentials int64 // when it last read credentials of the controller, ms
}

// standing is what a client holds about another device. It is only in memory.
type standing struct {
	tuples    []tuple // of the last certificate that it has taken
	threshold int64
	shown     int64 // when a [Client] last sent it its own certificate, ms
	read      int64 // when a [Client] last read its credentials, ms
}

type tuple struct{ id, value, maxDelta uint64 }

const (
	tupleTime   = 0
	tupleDevice = 2
	// credentialsEvery is the time, in ms, in which a client reads one NETWORK_CREDENTIALS of a sender.
	credentialsEvery = 1000
)

func tuplesOf(certificate []byte) (all []tuple) {
	if len(certificate) < 3 {
		return nil
	}
	for b := certificate[3:]; len(all) < int(binary.BigEndian.Uint16(certificate[1:])) && len(b) >= 24; b = b[24:] {
		all = append(all, tuple{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:])})
	}
	return all
}

// firstValue returns the value of the first tuple with an ID, or 0.
func firstValue(tuples []tuple, id uint64) int64 {
	for _, t := range tuples {
		if t.id == id {
			return int64(t.value)
		}
	}
	return 0
}

func (m *Membership) peer(a vl1.Address) *standing {
	if m.peers == nil {
		m.peers = map[vl1.Address]*standing{}
	}
	if m.peers[a] == nil {
		m.peers[a] = &standing{}
	}
	return m.peers[a]
}

// hasMet reports whether the client has shown its certificate to another node, or has taken one of it.
func (m *Membership) hasMet(a vl1.Address) bool {
	p := m.peers[a]
	return p != nil && (p.shown != 0 || p.tuples != nil)
}

// Configure takes the certificate from a configuration. A client takes it whatever its time is.
func (m *Membership) Configure(config vl2.Dictionary) { m.own, _ = config.Bytes("C") }

// Certificate returns the client's certificate of membership, or nil.
func (m *Membership) Certificate() []byte { return m.own }

// Credentials returns the payload of the NETWORK_CREDENTIALS with which the client answers [vl1.ErrorNeedMembership].
func (m *Membership) Credentials() []byte {
	return vl2.AppendCredentials(nil, []*vl2.Credentials{{Membership: m.own}})
}

// Revoke reads a NETWORK_CREDENTIALS of the controller, which has only revocations. now is in ms.
func (m *Membership) Revoke(now int64, payload []byte) {
	if now-m.credentials < credentialsEvery || len(payload) < beforeRevocations {
		return
	}
	m.credentials = now
	for revocation := range revocationsIn(payload) {
		m.revoke(revocation)
	}
}

// The layout of a NETWORK_CREDENTIALS that has only revocations, and of one of these, in bytes.
const (
	beforeRevocations = 7
	revocationSize    = 152

	thresholdAt, flagsAt, targetAt = 24, 32, 40
)

func revocationsIn(payload []byte) iter.Seq[[]byte] {
	list := payload[min(len(payload), beforeRevocations):]
	return slices.Chunk(list[:len(list)-len(list)%revocationSize], revocationSize)
}

// revoke reports whether the revocation is new.
func (m *Membership) revoke(revocation []byte) (isNew bool) {
	p := m.peer(vl1.AddressFrom(revocation[targetAt:]))
	threshold := int64(binary.BigEndian.Uint64(revocation[thresholdAt:]))
	isNew = threshold > p.threshold
	p.threshold = max(p.threshold, threshold)
	return isNew
}

func isPassedOn(revocation []byte) bool {
	const fastPropagate = 1
	return binary.BigEndian.Uint64(revocation[flagsAt:])&fastPropagate != 0
}

// known returns the devices about which the client holds something, in the order of their addresses.
func (m *Membership) known() []vl1.Address { return slices.Sorted(maps.Keys(m.peers)) }

// Forget drops the certificates of other devices, and the revocations. A client does that when it restarts, and for each device that has
// been silent for 500 s.
func (m *Membership) Forget() { m.peers = nil }

// Accepts shows the client the certificate of another device, and reports whether it then accepts that device's frames. It keeps an earlier
// certificate if the new one is revoked, or older.
func (m *Membership) Accepts(certificate []byte) bool {
	shown := tuplesOf(certificate)
	p := m.peer(vl1.Address(firstValue(shown, tupleDevice)))
	if issued := firstValue(shown, tupleTime); issued > p.threshold && issued >= firstValue(p.tuples, tupleTime) {
		p.tuples = shown
	}
	return m.admits(p)
}

func (m *Membership) admits(p *standing) bool {
	return firstValue(p.tuples, tupleTime) > p.threshold && m.agrees(p.tuples)
}

func (m *Membership) agrees(other []tuple) bool {
	values := map[uint64]uint64{} // the last tuple with an ID counts
	for _, t := range other {
		values[t.id] = t.value
	}
	own := tuplesOf(m.own)
	for i, t := range own {
		value, ok := values[t.id]
		if m.Before166 && i < len(other) {
			value = other[i].value
		}
		if !ok || max(value, t.value)-min(value, t.value) > t.maxDelta {
			return false
		}
	}
	return len(own) > 0
}
