package placement

import (
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/geo/steer"
	"github.com/rootd/rootd/transport/vl1"
)

// MeasuringLevel is the first feature level whose members report their samples to the member that asked.
const MeasuringLevel = 6

// Measurement is what the member of a peer knows beyond the log, for one address family.
type Measurement struct {
	// Decides is set if only RTT can move the peer. Otherwise the log's rows and positions can.
	Decides bool      `json:"decides"`
	RTT     []geo.RTT `json:"rtt"` // ascending by member; empty: the peer has not been measured at its address
	Running bool      `json:"running"`
	// RetryAt is when a measurement that failed is repeated, in seconds of the log; 0: none has failed.
	RetryAt uint32 `json:"retry_at"`
}

// ApplyTo replaces the log's rows of a peer, if the measurement decides.
func (m Measurement) ApplyTo(p *steer.Peer) {
	if m.Decides {
		p.Probed, p.RTT, p.Wide = true, m.RTT, nil
	}
}

// Question is the input of packetpath.Root.Explain: a peer, or the IP address of a new client.
type Question struct {
	Peer vl1.Address // 0: the question is about IP
	V6   bool        // address family of the peer

	IP       netip.Addr
	Unit     geo.Unit // position of IP
	RadiusKm int

	Member table.MemberID // explain as if the peer were attached to this member; 0: to its own

	Measurement *Measurement // from the member of the peer; nil: only the log counts
}

// Answer explains why a peer stays or moves, with the calculation of the packet path at one log index.
type Answer struct {
	steer.Explanation
	Index    uint64
	Mode     fsm.SteeringMode
	Peer     steer.Peer
	Endpoint netip.Addr
	Handoff  table.Handoff // earlier handoffs of the peer
	Shadow   *steer.Explanation
}

// Explain answers a question. It returns false if the peer is unknown.
func (c *rules) Explain(q Question) (Answer, bool) {
	state := c.state
	a := Answer{Index: state.Index, Endpoint: q.IP.Unmap()}
	if q.Peer != 0 {
		var rec table.Record
		if !state.Peer(q.Peer, &rec) {
			return a, false
		}
		SteerRecord(&a.Peer, state, &rec, q.V6)
		a.Handoff, a.Endpoint = rec.Handoff, EndpointOf(&rec, q.V6).Addr()
	} else {
		a.Peer = newClient(state, &q)
	}
	if q.Measurement != nil {
		q.Measurement.ApplyTo(&a.Peer)
	}
	if q.Member != 0 {
		a.Peer.Current = uint16(q.Member)
	}
	a.Mode, a.Explanation = c.Mode, c.Table.Explain(&a.Peer)
	if c.Shadow != nil {
		x := c.Shadow.Explain(&a.Peer)
		a.Shadow = &x
	}
	return a, true
}

// newClient returns a new client at an address, with a current version and the newest planet.
func newClient(state *fsm.State, q *Question) steer.Peer {
	p := steer.Peer{Unit: q.Unit, RadiusKm: q.RadiusKm, V6: q.IP.Is6() && !q.IP.Is4In6(), Family: steer.FamilyF6, Now: state.Seconds()}
	if state.Planet != nil {
		p.Planet = state.Planet.World.Timestamp
	}
	near, wide := geo.Areas(q.IP)
	p.RTT, p.Wide = state.RTTs.Of(near), state.RTTs.Of(wide)
	return p
}
