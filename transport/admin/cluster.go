package admin

import (
	"context"
	"net/http"
	"net/netip"
	"time"
)

// Cluster is implemented by a [Source] that is a member of a cluster. [NewServer] checks for it, and leaves out the routes of any
// other Source. Methods are called from many goroutines at once. A member that is not the leader forwards changes to it; without
// a leader they fail with [ErrUnavailable].
type Cluster interface {
	Membership
	Tokens
	Settings
	Rollout
}

// Membership manages members. The argument member is a name, or an ID in decimal.
type Membership interface {
	Members(ctx context.Context) (*Members, error)
	// RemoveMember removes a member permanently. It takes the member's vote first, and always refuses a removal that would lose the
	// quorum. Without Force it refuses a member that is alive. With DryRun it only returns the consequences.
	RemoveMember(ctx context.Context, member string, o RemoveOptions) (*Removal, error)
	// PromoteMember makes a member a voter, DemoteMember a non-voter, until LeaveVote lets the cluster decide again. Both succeed
	// if there is nothing to change. Force accepts a member that is behind, or a cluster that survives fewer losses.
	PromoteMember(ctx context.Context, member string, force bool) (*Member, error)
	DemoteMember(ctx context.Context, member string, force bool) (*Member, error)
	LeaveVote(ctx context.Context, member string) (*Member, error)
	// ReadmitMember lets a member that reports a lost log start with an empty one. The member does not vote until it has caught up.
	// It is refused unless most of the other voters are healthy.
	ReadmitMember(ctx context.Context, member string) (*Member, error)
	// PreferLeaders sets the members that should lead, the best first. An empty list means any member.
	PreferLeaders(ctx context.Context, members []string) (*Members, error)
	// TransferLeadership makes another member the leader and returns when it is. "" chooses the member with the longest log.
	TransferLeadership(ctx context.Context, to string) (*Member, error)
}

// Tokens manages join tokens. The argument id has 16 hexadecimal digits.
type Tokens interface {
	Tokens(ctx context.Context) ([]Token, error)
	CreateToken(ctx context.Context, r TokenRequest) (*NewToken, error)
	RevokeToken(ctx context.Context, id string) (*Token, error)
}

// Rollout shows how far a new planet has reached the clients.
type Rollout interface {
	// Adoption counts the peers in the log by the planet they have.
	Adoption(ctx context.Context) (*Adoption, error)
}

// forced is a request about a member with an override.
type forced struct {
	Member string `path:"member"`
	Force  bool   `query:"force"`
}

type removal struct {
	Member string `path:"member"`
	RemoveOptions
}

type preference struct {
	Members []string `json:"members"`
}

type transfer struct {
	To string `query:"to"`
}

var (
	members = plain("GET /v1/members", "list servers", "All servers, their roles, health and lag", Membership.Members)
	remove  = declare("DELETE /v1/members/{member}", "remove server {member}", "Remove a server permanently",
		func(s Membership, ctx context.Context, q *removal) (*Removal, error) {
			return s.RemoveMember(ctx, q.Member, q.RemoveOptions)
		})
	promote = declare("POST /v1/members/{member}/promote", "promote server {member}", "Make a server a voter",
		func(s Membership, ctx context.Context, q *forced) (*Member, error) {
			return s.PromoteMember(ctx, q.Member, q.Force)
		})
	demote = declare("POST /v1/members/{member}/demote", "demote server {member}", "Make a server a permanent nonvoter",
		func(s Membership, ctx context.Context, q *forced) (*Member, error) {
			return s.DemoteMember(ctx, q.Member, q.Force)
		})
	auto    = value("POST /v1/members/{member}/auto", "server {member}", "Let the cluster decide whether a server votes", Membership.LeaveVote)
	readmit = value("POST /v1/members/{member}/readmit", "readmit server {member}", "Let a server that lost its log start with an empty one",
		Membership.ReadmitMember)
	prefer = declare("PUT /v1/leader/preference", "prefer leaders", "Name the servers that should lead, the best first",
		func(s Membership, ctx context.Context, q *preference) (*Members, error) {
			return s.PreferLeaders(ctx, q.Members)
		})
	transferLead = declare("POST /v1/leader/transfer", "transfer leadership", "Make another server the leader",
		func(s Membership, ctx context.Context, q *transfer) (*Member, error) {
			return s.TransferLeadership(ctx, q.To)
		})

	tokens      = plain("GET /v1/tokens", "list tokens", "Join tokens, without their secrets", Tokens.Tokens).in("tokens")
	createToken = declare("POST /v1/tokens", "create token", "Create a join token; only this answer has its secret",
		func(s Tokens, ctx context.Context, q *TokenRequest) (*NewToken, error) {
			if q.Life < 0 {
				return nil, &Error{Status: http.StatusBadRequest, Why: "request not understood: life_seconds is negative"}
			}
			return s.CreateToken(ctx, *q)
		})
	revokeToken = value("DELETE /v1/tokens/{id}", "revoke token {id}", "Revoke a join token", Tokens.RevokeToken)

	adoption = plain("GET /v1/planet/adoption", "planet adoption", "How many devices have which planet", Rollout.Adoption)
)

var _ Cluster = (*Client)(nil)

func (c *Client) Members(ctx context.Context) (*Members, error) { return members.do(ctx, c, &none{}) }

func (c *Client) RemoveMember(ctx context.Context, member string, o RemoveOptions) (*Removal, error) {
	return remove.do(ctx, c, &removal{member, o})
}

func (c *Client) PromoteMember(ctx context.Context, member string, force bool) (*Member, error) {
	return promote.do(ctx, c, &forced{member, force})
}

func (c *Client) DemoteMember(ctx context.Context, member string, force bool) (*Member, error) {
	return demote.do(ctx, c, &forced{member, force})
}

func (c *Client) LeaveVote(ctx context.Context, member string) (*Member, error) {
	return auto.do(ctx, c, &member)
}

func (c *Client) ReadmitMember(ctx context.Context, member string) (*Member, error) {
	return readmit.do(ctx, c, &member)
}

func (c *Client) PreferLeaders(ctx context.Context, members []string) (*Members, error) {
	return prefer.do(ctx, c, &preference{members})
}

func (c *Client) TransferLeadership(ctx context.Context, to string) (*Member, error) {
	return transferLead.do(ctx, c, &transfer{to})
}

func (c *Client) Tokens(ctx context.Context) ([]Token, error) { return tokens.do(ctx, c, &none{}) }
func (c *Client) CreateToken(ctx context.Context, r TokenRequest) (*NewToken, error) {
	return createToken.do(ctx, c, &r)
}

func (c *Client) RevokeToken(ctx context.Context, id string) (*Token, error) {
	return revokeToken.do(ctx, c, &id)
}

func (c *Client) Adoption(ctx context.Context) (*Adoption, error) {
	return adoption.do(ctx, c, &none{})
}

// Members is the cluster as seen by the member that answers.
type Members struct {
	Cluster     string    `json:"cluster"`      // its ID, 32 hexadecimal digits
	ClusterName string    `json:"cluster_name"` // a label
	Leader      string    `json:"leader"`       // name, "" = none known
	Self        uint16    `json:"self"`         // the member that answers
	Quorum      bool      `json:"quorum"`       // the leader hears from a majority of voters
	MaxVoters   int       `json:"max_voters"`   // setting "voters"; further members do not vote
	Time        time.Time `json:"time"`         // time of the log, for comparison with LastReport
	Members     []Member  `json:"members"`      // ascending by ID
	Removed     []Former  `json:"removed,omitzero"`
	Rescues     []Rescue  `json:"rescues,omitzero"` // failovers of the last hour, the latest first
	Notices     []string  `json:"notices,omitzero"` // work that is not finished, such as an upgrade or a takeover; one sentence each
}

// Rescue is the failover of the peers of a member that died, or of all members that were lost before a restore. Members send them
// redirects through another root, or contact them directly.
type Rescue struct {
	Member    string    `json:"member"`            // "" = all members before a restore
	Restored  bool      `json:"restored,omitzero"` // after a restore
	Epoch     uint16    `json:"epoch"`             // the one that ended
	At        time.Time `json:"at"`
	Peers     int       `json:"peers"`     // active peers that were attached to that member alone
	Pushed    int       `json:"pushed"`    // received a redirect
	Arrived   int       `json:"arrived"`   // answered the member that redirected them
	Elsewhere int       `json:"elsewhere"` // found at another member, or expired
	Waiting   int       `json:"waiting"`   // not reached yet
	GivenUp   int       `json:"given_up"`  // not reached, and no longer tried
}

// Roles of a member in Raft. A member that has never been up has the role "".
const (
	RoleLeader   = "leader"
	RoleVoter    = "voter"
	RoleNonvoter = "nonvoter" // catching up, or standby
)

// Votes that an operator can choose for a member.
const (
	VoteAuto    = "auto"
	VoteVoter   = "voter"
	VoteStandby = "standby"
)

// Statuses of a member, as package fsm names them.
const (
	StatusJoining = "joining"
	StatusUp      = "up"
	StatusSuspect = "suspect"
	StatusDown    = "down"
)

// Member is one member of the cluster.
type Member struct {
	ID           uint16           `json:"id"`
	Name         string           `json:"name"`
	Status       string           `json:"status"`
	Drain        string           `json:"drain,omitempty"`    // see [Drain.State]
	LogGone      bool             `json:"log_gone,omitempty"` // it lost its log and waits for rootctl member readmit
	Role         string           `json:"role"`
	Vote         string           `json:"vote"`           // as chosen: auto, voter, standby
	Priority     uint8            `json:"priority"`       // the voter with the highest priority should lead
	Weight       int              `json:"weight"`         // for steering, in percent of a usual member; 0: the rootd is too old to say
	Site         string           `json:"site,omitempty"` // as an operator has named it; it needs feature level 7
	Version      string           `json:"version"`
	Feature      uint16           `json:"feature"`
	Address      string           `json:"address"` // host:port of its cluster port, "" = none
	Endpoints    []netip.AddrPort `json:"endpoints"`
	Published    []netip.AddrPort `json:"published"` // endpoints that are in the current planet
	Epoch        uint16           `json:"epoch"`
	Joined       time.Time        `json:"joined,omitzero"`
	Up           time.Time        `json:"up,omitzero"`          // its last start
	LastReport   time.Time        `json:"last_report,omitzero"` // in the log's time
	AppliedIndex uint64           `json:"applied_index"`        // 0 = unknown
	Lag          uint64           `json:"lag"`                  // entries that it has not applied yet
	KeyHash      string           `json:"key_hash,omitempty"`   // SHA-256 of its node key, hexadecimal
	Health       *Health          `json:"health,omitempty"`     // nil = it has not reported yet
	Reach        []Reach          `json:"reach,omitzero"`
	Unreached    []netip.AddrPort `json:"unreached,omitzero"` // endpoints that clients cannot reach
}

// Health is the last report of a member about itself.
type Health struct {
	Load             float64 `json:"load"` // 1 = fully loaded
	CPU              float64 `json:"cpu"`  // 1 = all processors busy
	Memory           uint64  `json:"memory_bytes"`
	PacketsPerSecond uint32  `json:"packets_per_second"`
	Sessions         uint32  `json:"sessions"`
	DiskFree         uint64  `json:"disk_free_bytes"`
}

// Reach is the result of probing an endpoint of a member with a HELLO.
type Reach struct {
	Endpoint netip.AddrPort `json:"endpoint"`
	Asked    bool           `json:"asked"` // another member has probed it
	OK       bool           `json:"ok"`    // it answered
}

// Former is a member that was removed.
type Former struct {
	ID   uint16    `json:"id"`
	Name string    `json:"name"`
	At   time.Time `json:"at"`
}

// RemoveOptions override the safety checks of a removal.
type RemoveOptions struct {
	Force  bool `query:"force"` // even if it is alive, or an upgrade is under way
	Alone  bool `query:"alone"` // even if no other root of the planet can serve the clients
	DryRun bool `query:"dry_run"`
}

// Removal is the result of removing a member, or the forecast of a dry run.
type Removal struct {
	Member   Member   `json:"member"`
	Done     bool     `json:"done"`
	Problems []string `json:"problems,omitzero"` // reasons to refuse it without force
	Peers    int      `json:"peers"`             // attached to it
	Self     bool     `json:"self,omitempty"`    // it is the member that answers
	// After it, VotersLeft voters are reachable, and VotersNeeded make a quorum.
	VotersLeft   int `json:"voters_left"`
	VotersNeeded int `json:"voters_needed"`
	// Stranded are the devices that may not find the root without it; nil: no planet is published.
	Stranded *Stranded `json:"stranded,omitempty"`
}

// Token is a join token in the log, which does not hold its secret.
type Token struct {
	ID      string    `json:"id"`
	Note    string    `json:"note"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
	State   string    `json:"state"` // open, used, expired
	Used    time.Time `json:"used,omitzero"`
	Member  string    `json:"member,omitempty"` // the member that joined last with it

	Uses          int  `json:"uses,omitempty"`      // machines that may join with it
	UsesLeft      int  `json:"uses_left,omitempty"` // of those
	SecondCluster bool `json:"second_cluster,omitempty"`
}

// States of a token.
const (
	TokenOpen    = "open"
	TokenUsed    = "used"
	TokenExpired = "expired"
)

// TokenRequest describes the token to create.
type TokenRequest struct {
	Life int64  `json:"life_seconds"`    // 0 = a day
	Note string `json:"note" limit:"64"` // up to 64 bytes
	Uses int    `json:"uses,omitempty"`  // machines that may join with it; 0 = one
	// SecondCluster makes a token with which a machine founds an independent cluster on the same planet.
	SecondCluster bool `json:"second_cluster,omitempty"`
}

// NewToken is a token that was just created, with its secret.
type NewToken struct {
	Token
	Text      string   `json:"token"`     // for rootctl join; a secret
	CA        string   `json:"ca"`        // fingerprint of the CA in it
	Addresses []string `json:"addresses"` // cluster addresses that the new machine connects to
}

// Adoption counts peers by the planet they have.
type Adoption struct {
	Planet   PlanetSummary     `json:"planet"` // the current one
	Auto     bool              `json:"auto"`   // the cluster signs and publishes the next one by itself
	Peers    int               `json:"peers"`  // in the log
	Adopted  int               `json:"adopted"`
	Unknown  int               `json:"unknown"`  // peers that never reported their planet
	Versions []AdoptionVersion `json:"versions"` // newest first, unknown ones left out
	Curve    []AdoptionPoint   `json:"curve,omitzero"`
}

// AdoptionVersion is one version of the planet that peers have.
type AdoptionVersion struct {
	Timestamp uint64    `json:"timestamp"` // ms since 1970
	Time      time.Time `json:"time"`
	Peers     int       `json:"peers"`
}

// AdoptionPoint counts the peers with the current planet at one time.
type AdoptionPoint struct {
	Time    time.Time `json:"time"`
	Peers   int       `json:"peers"`
	Adopted int       `json:"adopted"`
}
