package mux

import "sync/atomic"

// counters count handshakes and dials.
type counters struct {
	accepted, timeouts, notTLS, failed, cut, dialsFailed atomic.Uint64

	refused [codes]atomic.Uint64       // by Code
	served  [len(protos)]atomic.Uint64 // by index in protos
}

// Metrics holds the counters since the start and the current numbers of connections.
type Metrics struct {
	Accepted   uint64 // accepted TCP connections
	Timeouts   uint64 // handshakes that timed out
	NotTLS     uint64 // connections that did not speak TLS
	Failed     uint64 // handshakes that failed for other reasons: no common protocol or version, no certificate, disconnected
	Cut        uint64 // connections closed because their peer was removed or revoked
	DialFailed uint64

	RefusedBusy        uint64 // connections closed because there were too many
	RefusedUntrusted   uint64 // certificates not signed by a trusted CA
	RefusedNotAdmitted uint64 // certificates of removed members
	RefusedTime        uint64 // expired certificates, or not yet valid
	RefusedNotServed   uint64
	RefusedSuperseded  uint64 // certificates of an old epoch of the cluster

	Served     map[Proto]uint64 // connections passed to a listener
	Open       map[Proto]int    // open connections, both directions
	Handshakes int              // handshakes in progress as a server
	Guests     int              // open connections without client certificate
}

// Metrics returns the current values.
func (m *Mux) Metrics() Metrics {
	c := &m.count
	s := Metrics{
		Accepted: c.accepted.Load(), Timeouts: c.timeouts.Load(), NotTLS: c.notTLS.Load(), Failed: c.failed.Load(),
		Cut: c.cut.Load(), DialFailed: c.dialsFailed.Load(),
		RefusedBusy: c.refused[Busy].Load(), RefusedUntrusted: c.refused[Untrusted].Load(),
		RefusedNotAdmitted: c.refused[NotAdmitted].Load(), RefusedTime: c.refused[Expired].Load() + c.refused[NotYetValid].Load(),
		RefusedNotServed: c.refused[NotServed].Load(), RefusedSuperseded: c.refused[Superseded].Load(),
		Served: map[Proto]uint64{}, Open: map[Proto]int{},
		Handshakes: m.handshakes.len(), Guests: m.guests.len(),
	}
	for i, p := range protos {
		s.Served[p] = c.served[i].Load()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.conns {
		if c.proto != "" {
			s.Open[c.proto]++
		}
	}
	return s
}
