package admin

import (
	"context"
	"net/netip"
	"time"
)

// Steering is implemented by a [Source] that explains which member should serve a peer.
type Steering interface {
	// Explain returns one explanation for each address family of a peer, or one for an IP address.
	Explain(ctx context.Context, who, member string) (*Explanations, error)
	RoundTrips(ctx context.Context, f RTTFilter) (*RoundTrips, error)
	SteeringStats(ctx context.Context) (*SteeringStats, error)
}

// Explanations show why a peer stays at its member or moves.
type Explanations struct {
	Who      string        `json:"who"`      // from the request
	Index    uint64        `json:"index"`    // of the log
	Steering string        `json:"steering"` // on, off, shadow
	Families []Explanation `json:"families"`
}

// Explanation is one decision with all its terms. Costs and round trips are in milliseconds.
type Explanation struct {
	Family   string     `json:"family"` // v4 or v6
	Address  netip.Addr `json:"address,omitzero"`
	Position string     `json:"position,omitempty"` // latitude,longitude; "" = unknown
	RadiusKm int        `json:"radius_km,omitempty"`
	Software string     `json:"client_family"` // F0 to F6, or unknown
	Member   string     `json:"member,omitempty"`
	Best     string     `json:"best,omitempty"`
	Target   string     `json:"target,omitempty"` // "" = it stays
	Reason   string     `json:"reason"`

	Gain float64 `json:"gain_ms"` // cost of the present member minus cost of the best one
	Need Need    `json:"need"`

	Rest       float64 `json:"rest_seconds"` // time until it may move again
	MovesLeft  int     `json:"moves_left"`
	Failed     string  `json:"failed,omitempty"` // member that is excluded after a failed handoff
	FailedRest float64 `json:"failed_seconds,omitempty"`

	Costs []Cost `json:"costs"` // ascending by member ID

	Own       bool      `json:"own_measurement,omitempty"` // only measurements of this device count; else those of its area in the log
	Measuring bool      `json:"measuring,omitempty"`       // a measurement is running
	Awaited   []string  `json:"awaited,omitempty"`         // members that might be better and have not measured it
	Retry     time.Time `json:"retry_at,omitzero"`         // of a measurement that failed

	Handoff HandoffHistory `json:"handoff"`
	Shadow  *ShadowResult  `json:"shadow,omitempty"` // nil = no rules to compare with
}

// Need is the minimum gain of a move in milliseconds: the largest of the terms, plus the spread.
type Need struct {
	Margin    float64 `json:"margin_ms"`
	Percent   float64 `json:"percent_ms"`
	Deviation float64 `json:"deviation_ms"`
	Radius    float64 `json:"radius_ms"`
	Back      float64 `json:"back_ms"` // for a return to its last member within an hour
	Spread    float64 `json:"spread_ms"`
	Total     float64 `json:"total_ms"`
}

// Cost is the cost of a member: (Measured, or Access + Distance) * 100 / Weight + Load.
type Cost struct {
	Member   string   `json:"member"`
	Out      string   `json:"out,omitempty"` // reason to exclude it
	Km       int64    `json:"km"`            // -1 = unknown
	Distance *float64 `json:"distance_ms,omitempty"`
	Access   float64  `json:"access_ms,omitempty"`
	Measured *float64 `json:"measured_ms,omitempty"`
	Dev      float64  `json:"deviation_ms,omitempty"`
	Samples  int      `json:"samples,omitempty"`
	Wide     bool     `json:"wide,omitempty"` // measured in a larger area
	Weight   int      `json:"weight"`
	Load     float64  `json:"load_ms,omitempty"`
	Cost     float64  `json:"cost_ms"`
	Unknown  bool     `json:"unknown,omitempty"` // there is neither a measurement nor a distance; the cost is 0 then
}

// HandoffHistory is the record of the handoffs of a peer.
type HandoffHistory struct {
	UnderWay string    `json:"under_way,omitempty"` // target
	From     string    `json:"from,omitempty"`
	At       time.Time `json:"at,omitzero"` // of the last handoff or push
	Since    time.Time `json:"attached_since,omitzero"`
	Moves    int       `json:"moves"`
	Fails    int       `json:"failed_in_a_row"`
}

// ShadowResult is the decision by the rules in steering_shadow.
type ShadowResult struct {
	Target string `json:"target,omitempty"`
	Reason string `json:"reason"`
}

// RTTFilter selects measured round trips.
type RTTFilter struct {
	Within netip.Prefix `query:"within"` // areas that overlap it; zero = all
	Member string       `query:"member"`
	Limit  int          `query:"limit"` // 0 = 1000
}

// RoundTrips lists measured round trips, by area and member.
type RoundTrips struct {
	Total int         `json:"total"` // in the log
	Rows  []RoundTrip `json:"rows"`  // the selected ones, up to the limit
	More  bool        `json:"more"`  // more rows match
}

// RoundTrip is the measurement of one member for one area.
type RoundTrip struct {
	Area    netip.Prefix `json:"area"`
	Member  string       `json:"member"`
	RTT     float64      `json:"rtt_ms"`
	Dev     float64      `json:"deviation_ms"`
	Samples int          `json:"samples"`
	At      time.Time    `json:"at"`
}

// SteeringStats counts the decisions of members since they started, and compares them with the rules in steering_shadow.
type SteeringStats struct {
	Steering string              `json:"steering"` // on, off, shadow
	Rules    string              `json:"shadow"`   // of steering_shadow; "" = none
	Members  []SteeringDecisions `json:"members"`  // ascending by ID
	Total    SteeringDecisions   `json:"total"`
}

// SteeringDecisions count decisions of one member.
type SteeringDecisions struct {
	Member    string `json:"member,omitempty"`
	Error     string `json:"error,omitempty"` // it did not answer
	Decisions uint64 `json:"decisions"`
	Moves     uint64 `json:"moves"` // decisions to hand off
	Held      uint64 `json:"held"`  // handoffs not carried out, because steering is off or shadow
	// Decisions by the rules in steering_shadow:
	Same      uint64 `json:"shadow_same"`
	More      uint64 `json:"shadow_moves"` // hand off where the peer stayed
	Fewer     uint64 `json:"shadow_stays"` // stay where the peer was handed off
	Elsewhere uint64 `json:"shadow_elsewhere"`
}

func (d *SteeringDecisions) Add(o SteeringDecisions) {
	d.Decisions, d.Moves, d.Held = d.Decisions+o.Decisions, d.Moves+o.Moves, d.Held+o.Held
	d.Same, d.More, d.Fewer, d.Elsewhere = d.Same+o.Same, d.More+o.More, d.Fewer+o.Fewer, d.Elsewhere+o.Elsewhere
}

type explainRequest struct {
	Peer   string `path:"peer"`
	Member string `query:"member"`
}

var (
	explain = declare("GET /v1/explain/{peer}", "explain {peer}", "Why a device, or a new one at an IP address, is at its server",
		func(s Steering, ctx context.Context, q *explainRequest) (*Explanations, error) {
			return s.Explain(ctx, q.Peer, q.Member)
		})
	roundTrips    = value("GET /v1/rtt", "list round trips", "Measured round trips, by area and server", Steering.RoundTrips)
	steeringStats = plain("GET /v1/steering", "steering", "Decisions of each server since it started", Steering.SteeringStats)
)

func (c *Client) Explain(ctx context.Context, who, member string) (*Explanations, error) {
	return explain.do(ctx, c, &explainRequest{who, member})
}

func (c *Client) RoundTrips(ctx context.Context, f RTTFilter) (*RoundTrips, error) {
	return roundTrips.do(ctx, c, &f)
}

func (c *Client) SteeringStats(ctx context.Context) (*SteeringStats, error) {
	return steeringStats.do(ctx, c, &none{})
}

// Geo is implemented by a [Source] that locates addresses.
type Geo interface {
	GeoStatus(ctx context.Context) (*GeoStatus, error)
	// GeoLookup locates an address as the given member does. An empty member means the one that answers.
	GeoLookup(ctx context.Context, ip netip.Addr, member string) (*GeoPlace, error)
}

// GeoPlace is the location of an address according to a member.
type GeoPlace struct {
	IP       netip.Addr `json:"ip"`
	Member   string     `json:"member"`   // the member that answered
	Known    bool       `json:"known"`    // otherwise the fields below are empty
	Position string     `json:"position"` // latitude,longitude
	RadiusKm int        `json:"radius_km,omitempty"`
	City     string     `json:"city,omitempty"`
	Country  string     `json:"country,omitempty"`
	Source   string     `json:"source,omitempty"` // configuration, settings or database
	Network  string     `json:"network,omitempty"`
}

// GeoStatus lists the data that members use to locate addresses.
type GeoStatus struct {
	Members []GeoMember `json:"members"` // ascending by ID
	Differ  bool        `json:"differ"`  // some members have another database than most
	// Cluster is the database of rootctl geo set; nil = none. Trouble is why this member lacks it, or cannot refresh it.
	Cluster *GeoDatabase `json:"cluster,omitempty"`
	Trouble string       `json:"trouble,omitempty"`
	// Of the member that answers:
	Path      string `json:"path,omitempty"` // of the database; "" = none is configured
	Refused   string `json:"refused,omitempty"`
	Overrides int    `json:"overrides"` // prefixes in its configuration
	Settings  int    `json:"settings"`  // prefixes in the cluster's settings
	// Peers of all members, and those whose position is in the log.
	Located int `json:"peers_located"`
	Peers   int `json:"peers"`
}

// GeoMember is the position and the database of one member, from its last report.
type GeoMember struct {
	Name     string    `json:"name"`
	Position string    `json:"position"`       // "" = unknown
	Hash     string    `json:"hash,omitempty"` // first bytes of the SHA-256 of its database; "" = none
	Built    time.Time `json:"built,omitzero"`
	Type     string    `json:"type,omitempty"` // only for the member that answers
	Differs  bool      `json:"differs"`        // most members have another one
}

type geoQuery struct {
	IP     netip.Addr `path:"ip"`
	Member string     `query:"member"`
}

var (
	geoStatus = plain("GET /v1/geo", "geo status", "Geo databases and positions of the servers", Geo.GeoStatus)
	geoLookup = declare("GET /v1/geo/lookup/{ip}", "locate {ip}", "The location of an address, and its source",
		func(s Geo, ctx context.Context, q *geoQuery) (*GeoPlace, error) {
			return s.GeoLookup(ctx, q.IP, q.Member)
		})
)

func (c *Client) GeoStatus(ctx context.Context) (*GeoStatus, error) {
	return geoStatus.do(ctx, c, &none{})
}

func (c *Client) GeoLookup(ctx context.Context, ip netip.Addr, member string) (*GeoPlace, error) {
	return geoLookup.do(ctx, c, &geoQuery{ip, member})
}
