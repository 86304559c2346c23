package admin

import (
	"context"
	"net/netip"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// Fleet is implemented by a [Source] whose cluster can have a partner: the second cluster of its planet.
type Fleet interface {
	// Fleet asks the partner how it is.
	Fleet(ctx context.Context) (*FleetStatus, error)
	// ConnectPartner takes the cluster at an address as the partner. It must be a root of the planet, or have been the partner before.
	ConnectPartner(ctx context.Context, q PartnerAddress) (*FleetStatus, error)
	// RemovePartner ends the trust, and takes the partner out of the planet if the cluster signs that by itself.
	RemovePartner(ctx context.Context) (*FleetStatus, error)
}

// PartnerAddress is the cluster port of a member of the other cluster.
type PartnerAddress struct {
	Address string `json:"address"` // host:port
}

// Detail describes the request for the record of changes.
func (q *PartnerAddress) Detail() string { return q.Address }

// FleetStatus has this cluster first, and then its partner, if there is one.
type FleetStatus struct {
	Clusters []ClusterHealth `json:"clusters"`
	Differs  []string        `json:"differs"` // what should be the same in both, one sentence each
}

// ClusterHealth is what a cluster says about itself.
type ClusterHealth struct {
	Name    string         `json:"name"`
	Root    vl1.Address    `json:"root"`
	Heard   time.Time      `json:"heard,omitzero"` // when it last answered; the following fields are of that time
	Answers bool           `json:"answers"`
	Wrong   []string       `json:"wrong"` // one sentence each; none: it is well
	Leader  string         `json:"leader"`
	Level   int            `json:"feature_level"`
	Peers   int            `json:"peers"`
	Planet  string         `json:"planet_fingerprint"`
	Members []MemberHealth `json:"members"`
}

// MemberHealth is a member in a [ClusterHealth].
type MemberHealth struct {
	Name       string           `json:"name"`
	Address    string           `json:"address"`
	Status     string           `json:"status"`
	Role       string           `json:"role"`
	Version    string           `json:"version"`
	Lag        uint64           `json:"lag"`
	Endpoints  []netip.AddrPort `json:"endpoints"`
	Unanswered []string         `json:"deaf,omitzero"` // endpoints that did not answer a HELLO
}

var (
	showFleet      = plain("GET /v1/fleet", "show second cluster", "This cluster and the second one", Fleet.Fleet)
	connectPartner = value("PUT /v1/fleet/partner", "connect the second cluster", "Take another root of the planet as the second cluster", Fleet.ConnectPartner)
	removePartner  = plain("DELETE /v1/fleet/partner", "remove the second cluster", "Disconnect the second cluster", Fleet.RemovePartner)

	_ Fleet = (*Client)(nil)
)

// Fleet implements [Fleet].
func (c *Client) Fleet(ctx context.Context) (*FleetStatus, error) {
	return showFleet.do(ctx, c, &none{})
}

// ConnectPartner implements [Fleet].
func (c *Client) ConnectPartner(ctx context.Context, q PartnerAddress) (*FleetStatus, error) {
	return connectPartner.do(ctx, c, &q)
}

// RemovePartner implements [Fleet].
func (c *Client) RemovePartner(ctx context.Context) (*FleetStatus, error) {
	return removePartner.do(ctx, c, &none{})
}
