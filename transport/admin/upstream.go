package admin

import (
	"context"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// Upstreams is implemented by a [Source] whose networks can be joined by the devices of a foreign planet.
type Upstreams interface {
	Upstream(ctx context.Context) (*Upstream, error)
	// SetUpstream returns when the log has the change. The foreign roots answer a moment later.
	SetUpstream(ctx context.Context, q *UpstreamChange) (*Upstream, error)
	RemoveUpstream(ctx context.Context) (*Upstream, error)
	UpstreamDevices(ctx context.Context) ([]UpstreamDevice, error)
}

// UpstreamChange changes the fields that it has.
type UpstreamChange struct {
	Planet  []byte `json:"planet,omitempty" limit:"16384"` // the file of a client; base64 in JSON
	Forward *bool  `json:"forward,omitempty"`
	Relay   *bool  `json:"relay,omitempty"` // see [Upstream.Relay]
	DryRun  bool   `json:"dry_run,omitempty"`
}

// Upstream is the foreign planet on which the cluster is a guest, and how that goes.
type Upstream struct {
	Planet *PlanetSummary `json:"planet,omitempty"` // nil: none
	// Forward is set if packets of clients for unknown destinations go to the foreign roots.
	Forward bool `json:"forward"`
	// Moon lists the foreign roots, for devices on the cluster's own planet. Base64 in JSON.
	Moon []byte `json:"moon,omitempty"`
	// Relay is the ID and the seed of the moon through which devices of the foreign planet relay. It is missing while the relay is off.
	Relay vl1.Address `json:"relay,omitzero"`

	Speaker   string         `json:"speaker,omitempty"` // the member that speaks to foreign roots
	SeenAt    netip.AddrPort `json:"seen_at,omitzero"`  // its endpoint, as they see it
	BehindNAT bool           `json:"behind_nat,omitempty"`
	// Roots are those of the foreign planet, and those of the cluster's own planet that are not a rootd.
	Roots []ForeignRoot `json:"roots"`

	Direct   int      `json:"direct"`            // devices with a direct path to a member
	Relayed  int      `json:"relayed"`           // devices that only a foreign root reaches
	Problems []string `json:"problems,omitzero"` // one sentence each

	// Offers are the planets that invited computers had before. The status of a member omits them.
	Offers []PlanetOffer `json:"offers,omitzero"`
}

// PlanetOffer is a planet that could become the upstream. Unless ZeroTier has signed it, anybody with an invitation may have made it.
type PlanetOffer struct {
	PlanetSummary
	Raw         []byte `json:"raw"`          // for [UpstreamChange.Planet]; base64 in JSON
	Source      string `json:"source"`       // where it comes from, in words
	IsZeroTiers bool   `json:"is_zerotiers"` // it is signed with the key of the planet that is built into the clients
}

// Serves reports whether a foreign root knows all identities of the cluster, so that the devices of the foreign planet can join.
func (u *Upstream) Serves() bool {
	for i := range u.Roots {
		if r := &u.Roots[i]; u.Planet != nil && r.Upstream && r.State == RootAnswers {
			return true
		}
	}
	return false
}

// Answering counts the roots that answer for all identities of the cluster.
func (u *Upstream) Answering() (n int) {
	for i := range u.Roots {
		if u.Roots[i].State == RootAnswers {
			n++
		}
	}
	return n
}

// ForeignRoot is a root that is somebody else's.
type ForeignRoot struct {
	Address    vl1.Address    `json:"address"`
	Upstream   bool           `json:"upstream"` // it is a root of the foreign planet
	State      string         `json:"state"`    // see [RootAnswers]
	Endpoint   netip.AddrPort `json:"endpoint,omitzero"`
	RTTMillis  int64          `json:"rtt_ms,omitzero"`
	Version    string         `json:"version,omitempty"`
	Collisions []vl1.Address  `json:"collisions,omitzero"` // addresses of the cluster that belong to another key there
}

// The states of a [ForeignRoot].
const (
	RootAnswers   = "answers"
	RootPartly    = "partly"    // it has not answered all identities of the cluster yet
	RootSilent    = "silent"    // it has not answered the last HELLOs
	RootCollision = "collision" // it refuses an identity of the cluster
	RootUnknown   = "unknown"   // there is no recent report of the speaker
)

// UpstreamDevice is a device on the foreign planet that uses the networks of the cluster.
type UpstreamDevice struct {
	Address  vl1.Address    `json:"address"`
	Member   string         `json:"member"`            // that serves it
	Endpoint netip.AddrPort `json:"endpoint,omitzero"` // of its direct path; none: all is relayed
	Via      vl1.Address    `json:"via,omitzero"`      // the foreign root that last relayed for it
	// Pairs are the devices with the cluster's own planet that it needs. It is missing below feature level 8, which joins none.
	Pairs *UpstreamPairs `json:"pairs,omitempty"`
}

// UpstreamPairs is how far a device of the foreign planet is joined with devices of the cluster's own, as its server has last seen it.
type UpstreamPairs struct {
	Joined  []vl1.Address `json:"joined,omitempty"`  // it has answered them through its server
	Waiting []vl1.Address `json:"waiting,omitempty"` // it has not taken their identities yet; a phone takes one in 10 s
	Called  []vl1.Address `json:"called,omitempty"`  // they are offline, or have not answered the call to contact it
	IsCut   bool          `json:"cut,omitempty"`     // only the 64 that were needed last are listed
}

// Equal reports whether two lists are the same. Either may be nil.
func (p *UpstreamPairs) Equal(o *UpstreamPairs) bool {
	if p == nil || o == nil {
		return p == o
	}
	return slices.Equal(p.Joined, o.Joined) && slices.Equal(p.Waiting, o.Waiting) && slices.Equal(p.Called, o.Called) && p.IsCut == o.IsCut
}

// Only returns a copy with the devices that keep accepts.
func (p *UpstreamPairs) Only(keep func(vl1.Address) bool) *UpstreamPairs {
	only := func(all []vl1.Address) []vl1.Address {
		return slices.DeleteFunc(slices.Clone(all), func(a vl1.Address) bool { return !keep(a) })
	}
	return &UpstreamPairs{Joined: only(p.Joined), Waiting: only(p.Waiting), Called: only(p.Called), IsCut: p.IsCut}
}

// Path describes how the device reaches its member.
func (d *UpstreamDevice) Path() string {
	switch {
	case d.Endpoint.IsValid():
		return "direct from " + d.Endpoint.String()
	case d.Via != 0:
		return "relayed by " + d.Via.String()
	}
	return "relayed"
}

var (
	getUpstream = plain("GET /v1/upstream", "show the upstream", "The foreign planet, its roots, and the server that speaks to them",
		Upstreams.Upstream)
	setUpstream = declare("PUT /v1/upstream", "set the upstream",
		"Set the upstream to a foreign planet, or turn forwarding or the relay on or off", Upstreams.SetUpstream).limit(16 << 10)
	removeUpstream  = plain("DELETE /v1/upstream", "turn the upstream off", "Leave the foreign planet", Upstreams.RemoveUpstream)
	upstreamDevices = plain("GET /v1/upstream/devices", "list the devices of the upstream", "How each device of the foreign planet is reached",
		Upstreams.UpstreamDevices).in("devices")

	_ Upstreams = (*Client)(nil)
)

// Upstream implements [Upstreams].
func (c *Client) Upstream(ctx context.Context) (*Upstream, error) {
	return getUpstream.do(ctx, c, &none{})
}

// SetUpstream implements [Upstreams].
func (c *Client) SetUpstream(ctx context.Context, q *UpstreamChange) (*Upstream, error) {
	return setUpstream.do(ctx, c, q)
}

// RemoveUpstream implements [Upstreams].
func (c *Client) RemoveUpstream(ctx context.Context) (*Upstream, error) {
	return removeUpstream.do(ctx, c, &none{})
}

// UpstreamDevices implements [Upstreams].
func (c *Client) UpstreamDevices(ctx context.Context) ([]UpstreamDevice, error) {
	return upstreamDevices.do(ctx, c, &none{})
}
