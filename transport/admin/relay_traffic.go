package admin

import (
	"context"

	"github.com/rootd/rootd/transport/vl1"
)

// RelayMeter is implemented by a [Source] that finds out which devices cause the relayed traffic.
type RelayMeter interface {
	// RelayTraffic counts at all members for some seconds. It stores nothing.
	RelayTraffic(ctx context.Context, q *RelayTrafficQuery) (*RelayTraffic, error)
}

// RelayTrafficQuery is how long to count, and how much to list.
type RelayTrafficQuery struct {
	Seconds int `query:"seconds"` // up to 20; 0: 3
	Limit   int `query:"limit"`   // up to 1000; 0: 20
}

// RelayTraffic is what the cluster has relayed during a measurement.
type RelayTraffic struct {
	Seconds int           `json:"seconds"`
	Bytes   uint64        `json:"bytes"`             // in all, also of the pairs that are not listed
	Pairs   []RelayedPair `json:"pairs"`             // the one with the most bytes first
	Unasked []string      `json:"unasked,omitempty"` // members that did not answer
}

// RelayedPair is the traffic from one device to another.
type RelayedPair struct {
	From     vl1.Address `json:"from"` // as the packets name it; a root cannot check that
	To       vl1.Address `json:"to"`
	FromName string      `json:"from_name,omitempty"`
	ToName   string      `json:"to_name,omitempty"`
	Network  string      `json:"network,omitempty"` // one that has both
	Member   string      `json:"member"`            // that serves the receiver
	Packets  uint64      `json:"packets"`
	Bytes    uint64      `json:"bytes"`
}

var relayTraffic = declare("GET /v1/relayed/traffic", "measure relayed traffic",
	"Which devices cause the relayed traffic; counts for some seconds", RelayMeter.RelayTraffic)

// RelayTraffic implements [RelayMeter].
func (c *Client) RelayTraffic(ctx context.Context, q *RelayTrafficQuery) (*RelayTraffic, error) {
	return relayTraffic.do(ctx, c, q)
}
