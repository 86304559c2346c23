package packetpath

import (
	"net/netip"

	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/transport/vl1"
)

// Rescuer is the former name of [Failover].
//
// Deprecated: Use [Failover].
type Rescuer = Failover

// Rescue is the former name of [FailoverReport].
//
// Deprecated: Use [FailoverReport].
type Rescue = FailoverReport

// SightingsOffered is the former name of [ObservationsOffered].
//
// Deprecated: Use [ObservationsOffered].
const SightingsOffered = ObservationsOffered

// NewRescuer is the former name of [Root.NewFailover].
//
// Deprecated: Use [Root.NewFailover].
func (r *Root) NewRescuer(via func() []netip.AddrPort) *Failover { return r.NewFailover(via) }

// Rescues is the former name of [Failover.Reports].
//
// Deprecated: Use [Failover.Reports].
func (c *Failover) Rescues() []FailoverReport { return c.Reports() }

// EndpointLimiter has a token bucket for each endpoint.
//
// Deprecated: This is a detail of the packet path, and has no exported replacement.
type EndpointLimiter = limiter.EndpointLimiter

// NewEndpointLimiter returns a limiter with at least that many slots. rate is in tokens per second.
//
// Deprecated: This is a detail of the packet path, and has no exported replacement.
func NewEndpointLimiter(slots int, rate float64, burst int) *EndpointLimiter {
	return limiter.NewEndpointLimiter(slots, rate, burst)
}

// PairTable stores when something was last done for two peers.
//
// Deprecated: This is a detail of the packet path, and has no exported replacement.
type PairTable = limiter.PairTable

// NewPairTable returns a table for at least that many pairs.
//
// Deprecated: This is a detail of the packet path, and has no exported replacement.
func NewPairTable(slots int) *PairTable { return limiter.NewPairTable(slots) }

// ReplayWindow stores the last packet IDs of one peer.
//
// Deprecated: This is a detail of the packet path, and has no exported replacement.
type ReplayWindow = limiter.ReplayWindow

// Gathered returns the answer to a MULTICAST_GATHER, or nil if this member knows nobody in the group.
//
// Deprecated: Use [Wire.Members].
func (x Wire) Gathered(request vl1.Packet, g *vl1.Gather) vl1.Packet {
	total, members := x.w.groups.Gathered(request.Source(), g, x.w.gathered[:0])
	if len(members) == 0 {
		return nil
	}
	return vl1.AppendOKGather(x.Packet(request.Dest(), request.Source(), vl1.VerbOK), request.ID(), g.Group, uint32(total), members)
}
