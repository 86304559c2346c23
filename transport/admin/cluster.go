package admin

import (
	"context"
	"net/http"
	"net/netip"
	"time"

	"github.com/rootd/rootd/transport/vl1"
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
	// RemoveMember removes a member for good. Without Force it refuses a member that is alive, or whose removal loses the
	// quorum. With DryRun it only returns the consequences.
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

// Settings manages the cluster-wide settings, which are in the log.
type Settings interface {
	Settings(ctx context.Context) ([]Setting, error)
	// SetSetting changes one setting; an empty value restores its default.
	SetSetting(ctx context.Context, key, value string) (*Setting, error)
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
	members = plain("GET /v1/members", "list members", "All members, their roles, health and lag", Membership.Members)
	remove  = declare("DELETE /v1/members/{member}", "remove member {member}", "Remove a member for good",
		func(s Membership, ctx context.Context, q *removal) (*Removal, error) {
			return s.RemoveMember(ctx, q.Member, q.RemoveOptions)
		})
	promote = declare("POST /v1/members/{member}/promote", "promote member {member}", "Make a member a voter",
		func(s Membership, ctx context.Context, q *forced) (*Member, error) {
			return s.PromoteMember(ctx, q.Member, q.Force)
		})
	demote = declare("POST /v1/members/{member}/demote", "demote member {member}", "Make a member a permanent non-voter",
		func(s Membership, ctx context.Context, q *forced) (*Member, error) {
			return s.DemoteMember(ctx, q.Member, q.Force)
		})
	auto    = value("POST /v1/members/{member}/auto", "member {member}", "Let the cluster decide whether a member votes", Membership.LeaveVote)
	readmit = value("POST /v1/members/{member}/readmit", "readmit member {member}", "Let a member that lost its log start with an empty one",
		Membership.ReadmitMember)
	prefer = declare("PUT /v1/leader/preference", "prefer leaders", "Name the members that should lead, the best first",
		func(s Membership, ctx context.Context, q *preference) (*Members, error) {
			return s.PreferLeaders(ctx, q.Members)
		})
	transferLead = declare("POST /v1/leader/transfer", "transfer leadership", "Make another member the leader",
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

	adoption = plain("GET /v1/planet/adoption", "planet adoption", "How many peers have which planet", Rollout.Adoption)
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
	Time        time.Time `json:"time"`         // the log's, to compare reports with
	Members     []Member  `json:"members"`      // ascending by ID
	Removed     []Former  `json:"removed,omitzero"`
	Rescues     []Rescue  `json:"rescues,omitzero"` // of the peers of members that died in the last hour, the latest first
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

// Roles of a member in Raft.
const (
	RoleLeader   = "leader"
	RoleVoter    = "voter"
	RoleNonvoter = "nonvoter" // catching up, or standby
	RoleNone     = ""         // not a replica: it has never been up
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
	Drain        string           `json:"drain,omitempty"`    // as of [Drain.State]
	LogGone      bool             `json:"log_gone,omitempty"` // it lost its log and waits for rootctl member readmit
	Role         string           `json:"role"`
	Vote         string           `json:"vote"`     // as chosen: auto, voter, standby
	Priority     uint8            `json:"priority"` // the voter with the highest priority should lead
	Version      string           `json:"version"`
	Feature      uint16           `json:"feature"`
	Address      string           `json:"address"` // host:port of its cluster port, "" = none
	Endpoints    []netip.AddrPort `json:"endpoints"`
	Published    []netip.AddrPort `json:"published"` // endpoints that are in the current planet
	Epoch        uint16           `json:"epoch"`
	Joined       time.Time        `json:"joined,omitzero"`
	Up           time.Time        `json:"up,omitzero"`          // start of its current epoch
	LastReport   time.Time        `json:"last_report,omitzero"` // in the log's time
	AppliedIndex uint64           `json:"applied_index"`        // 0 = unknown
	Lag          uint64           `json:"lag"`                  // entries that it has not applied yet
	KeyHash      string           `json:"key_hash,omitempty"`   // SHA-256 of its node key, hexadecimal
	Health       *Health          `json:"health,omitempty"`     // nil = it has not reported yet
	Reach        []Reach          `json:"reach,omitzero"`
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

// RemoveOptions override what protects a member from removal.
type RemoveOptions struct {
	Force  bool `query:"force"` // even if it is alive, or the quorum is lost
	Alone  bool `query:"alone"` // even if no other root of the planet can serve the clients
	DryRun bool `query:"dry_run"`
}

// Removal is the result of removing a member, or the forecast of a dry run.
type Removal struct {
	Member   Member   `json:"member"`
	Done     bool     `json:"done"`
	Problems []string `json:"problems,omitzero"` // reasons to refuse it without force
	Peers    int      `json:"peers"`             // attached to it
	// After it, VotersLeft voters are reachable, and VotersNeeded make a quorum.
	VotersLeft   int `json:"voters_left"`
	VotersNeeded int `json:"voters_needed"`
}

// Token is a join token in the log, which does not hold its secret.
type Token struct {
	ID      string    `json:"id"`
	Note    string    `json:"note"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
	State   string    `json:"state"` // open, used, expired
	Used    time.Time `json:"used,omitzero"`
	Member  string    `json:"member,omitempty"` // that joined with it
}

// States of a token.
const (
	TokenOpen    = "open"
	TokenUsed    = "used"
	TokenExpired = "expired"
)

// TokenRequest describes the token to create.
type TokenRequest struct {
	Life int64  `json:"life_seconds"` // 0 = a day
	Note string `json:"note"`         // up to 64 bytes
}

// NewToken is a token that was just created, with its secret.
type NewToken struct {
	Token
	Text      string   `json:"token"`     // for rootctl join; a secret
	CA        string   `json:"ca"`        // fingerprint of the CA in it
	Addresses []string `json:"addresses"` // that the new machine dials
}

// Setting is one setting of the cluster.
type Setting struct {
	Key      string `json:"key"`
	Value    string `json:"value"`
	Default  string `json:"default"`
	Explicit bool   `json:"explicit"` // set by an operator, not a default
	Help     string `json:"help"`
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

// NextPlanet is the planet with the present endpoints of all members.
type NextPlanet struct {
	World    *vl1.World       `json:"-"`                 // unsigned, newer than the current one
	Added    []netip.AddrPort `json:"added,omitzero"`    // to this root
	Removed  []netip.AddrPort `json:"removed,omitzero"`  // from this root
	LeftOut  []netip.AddrPort `json:"left_out,omitzero"` // did not fit
	Unserved []string         `json:"unserved,omitzero"` // names of members without an endpoint in it
}

func (n *NextPlanet) Changed() bool { return len(n.Added)+len(n.Removed) > 0 }

// maxSettings is the size limit in bytes of a change of several settings.
const maxSettings = 256 << 10

// SettingsEditor is implemented by a [Source] that can change several settings together.
type SettingsEditor interface {
	// ChangeSettings changes all of them or none, and returns the differences.
	ChangeSettings(ctx context.Context, set []SettingValue) ([]SettingChange, error)
	// SettingsHistory returns the last changes, the oldest first.
	SettingsHistory(ctx context.Context) ([]SettingChange, error)
}

// SettingValue is the new value of a setting. An empty value restores the default.
type SettingValue struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// SettingChange is the change of one setting. An empty value means the default.
type SettingChange struct {
	Time time.Time `json:"time,omitzero"`
	Key  string    `json:"key"`
	Old  string    `json:"old"`
	New  string    `json:"new"`
	By   string    `json:"by"` // the member that took the change, and the operator if there was one
}

type settingValues struct {
	Settings []SettingValue `json:"settings"`
}

type settingText struct {
	Key   string `path:"key"`
	Value string `body:"the value as text; empty restores the default"`
}

var (
	settings   = plain("GET /v1/settings", "list settings", "The cluster's settings", Settings.Settings).in("settings")
	setSetting = declare("PUT /v1/settings/{key}", "set {key}", "Change one setting",
		func(s Settings, ctx context.Context, q *settingText) (*Setting, error) {
			return s.SetSetting(ctx, q.Key, q.Value)
		})
	changeSettings = declare("PATCH /v1/settings", "change settings", "Change several settings, or none of them",
		func(s SettingsEditor, ctx context.Context, q *settingValues) ([]SettingChange, error) {
			return s.ChangeSettings(ctx, q.Settings)
		}).in("changes").limit(maxSettings)
	settingsHistory = plain("GET /v1/settings/history", "history of settings", "The last hundred changes, the oldest first", SettingsEditor.SettingsHistory).in("changes")
)

func (c *Client) Settings(ctx context.Context) ([]Setting, error) {
	return settings.do(ctx, c, &none{})
}

func (c *Client) SetSetting(ctx context.Context, key, value string) (*Setting, error) {
	return setSetting.do(ctx, c, &settingText{key, value})
}

func (c *Client) ChangeSettings(ctx context.Context, set []SettingValue) ([]SettingChange, error) {
	return changeSettings.do(ctx, c, &settingValues{set})
}

func (c *Client) SettingsHistory(ctx context.Context) ([]SettingChange, error) {
	return settingsHistory.do(ctx, c, &none{})
}

// Operations is implemented by a [Source] that records upgrades and other operations on the whole cluster in the log.
type Operations interface {
	Operation(ctx context.Context) (*Operation, error)
	// Operate records a step. It fails with status 409 during another operation.
	Operate(ctx context.Context, s OperationStep) (*Operation, error)
	// Active counts the attached peers of each member that is up, by its name. Peers that are silent do not count.
	Active(ctx context.Context) (map[string]int, error)
}

// Operation is the last operation on the whole cluster, with the history of all operations.
type Operation struct {
	ID      string          `json:"id"` // 16 hexadecimal digits; "" = there was none yet
	Kind    string          `json:"kind,omitempty"`
	By      string          `json:"by,omitempty"`
	Began   time.Time       `json:"began,omitzero"`
	Last    time.Time       `json:"last,omitzero"` // time of the last step
	Running bool            `json:"running"`       // it has not ended; its tool may have been killed
	History []OperationLine `json:"history"`       // of all operations, the oldest first
}

// OperationLine is one recorded step.
type OperationLine struct {
	ID   string    `json:"id"`
	At   time.Time `json:"at"`
	Text string    `json:"text"`
}

// OperationStep is one step to record.
type OperationStep struct {
	ID    string `json:"id"`
	Phase string `json:"phase"` // "begin", "step", "end"
	Kind  string `json:"kind,omitempty"`
	By    string `json:"by,omitempty"`
	Text  string `json:"text"`
}

// Phases of an operation.
const (
	PhaseBegin = "begin"
	PhaseStep  = "step"
	PhaseEnd   = "end"
)

var (
	operation = plain("GET /v1/operation", "operation", "The last operation on the whole cluster, and the history", Operations.Operation)
	operate   = value("POST /v1/operation", "take a step of an operation", "Record a step of an operation", Operations.Operate)
	active    = plain("GET /v1/active", "count active peers", "Active peers of each member that is up, by its name", Operations.Active)
)

func (c *Client) Operation(ctx context.Context) (*Operation, error) {
	return operation.do(ctx, c, &none{})
}

func (c *Client) Operate(ctx context.Context, s OperationStep) (*Operation, error) {
	return operate.do(ctx, c, &s)
}

func (c *Client) Active(ctx context.Context) (map[string]int, error) {
	return active.do(ctx, c, &none{})
}

// Drains is implemented by a [Source] whose members hand off their peers before maintenance.
type Drains interface {
	// Drain returns the progress of a drain. With plan it also computes where each peer would go, which takes longer.
	Drain(ctx context.Context, member string, plan bool) (*Drain, error)
	// SetDrain starts or ends a drain. It succeeds if there is nothing to change.
	SetDrain(ctx context.Context, member string, on bool, o DrainOptions) (*Drain, error)
}

// DrainOptions apply to the start of a drain.
type DrainOptions struct {
	Operation string `query:"operation"` // ID of the [Operation] that it belongs to; without it, a drain is refused during an operation
	Alone     bool   `query:"alone"`     // even if no other root of the planet can serve the clients, or an operation is under way
}

// States of a drain.
const (
	DrainNone     = ""
	DrainDraining = "draining" // until an operator ends it
	DrainStopping = "stopping" // until the member is up again
)

// Drain is the progress of the drain of a member.
type Drain struct {
	Member   string    `json:"member"`
	ID       uint16    `json:"id"`
	State    string    `json:"state"`
	Since    time.Time `json:"since,omitzero"`
	Attached int       `json:"attached"` // peers that are attached to it in the log
	Active   int       `json:"active"`   // attached peers that still send to it; -1 = the member does not answer
	// Open lists the members that can take its peers.
	Open []string     `json:"open"`
	Plan []DrainShare `json:"plan,omitzero"`
}

// DrainShare counts the peers that would go to one other member. A peer counts once for each address family.
type DrainShare struct {
	Target    string  `json:"target"` // "" = they stay: no member can take them
	Peers     int     `json:"peers"`
	Known     int     `json:"known"` // peers with a known latency
	BeforeMS  float64 `json:"before_ms"`
	AfterMS   float64 `json:"after_ms"`
	LongestMS float64 `json:"longest_ms"`
}

type drainQuestion struct {
	Member string `path:"member"`
	Plan   bool   `query:"plan"`
}

type drainOrder struct {
	Member string `path:"member"`
	DrainOptions
}

var (
	drain = declare("GET /v1/members/{member}/drain", "drain of member {member}", "Progress of a drain; with plan, where the peers would go",
		func(s Drains, ctx context.Context, q *drainQuestion) (*Drain, error) {
			return s.Drain(ctx, q.Member, q.Plan)
		})
	drainOn = declare("PUT /v1/members/{member}/drain", "drain of member {member}", "Start to hand off all peers of a member",
		func(s Drains, ctx context.Context, q *drainOrder) (*Drain, error) {
			return s.SetDrain(ctx, q.Member, true, q.DrainOptions)
		})
	drainOff = declare("DELETE /v1/members/{member}/drain", "drain of member {member}", "End a drain",
		func(s Drains, ctx context.Context, q *drainOrder) (*Drain, error) {
			return s.SetDrain(ctx, q.Member, false, q.DrainOptions)
		})
)

func (c *Client) Drain(ctx context.Context, member string, plan bool) (*Drain, error) {
	return drain.do(ctx, c, &drainQuestion{member, plan})
}

func (c *Client) SetDrain(ctx context.Context, member string, on bool, o DrainOptions) (*Drain, error) {
	if on {
		return drainOn.do(ctx, c, &drainOrder{member, o})
	}
	return drainOff.do(ctx, c, &drainOrder{member, o})
}

// CA is implemented by a [Source] that shows and replaces the certificate authority of its cluster.
type CA interface {
	CAStatus(ctx context.Context) (*CAStatus, error)
	// RotateCA takes the next step of a rotation on all members. Call it until no step is left. After an interruption it
	// continues where it stopped.
	RotateCA(ctx context.Context, o RotateOptions) (*CAStatus, error)
}

// RotateOptions choose what a step may do.
type RotateOptions struct {
	Begin bool `json:"begin"` // begin a rotation if none is under way
	Force bool `json:"force"` // even if the CA has just been made
}

// The next step of a rotation.
const (
	CAStepNone   = ""       // no rotation is under way
	CAStepTrust  = "trust"  // all members trust the new CA too
	CAStepRenew  = "renew"  // all members renew their certificates with it
	CAStepForget = "forget" // all members stop trusting the old one
)

// CAStatus lists the CAs of the cluster, and which of them each member uses.
type CAStatus struct {
	Step    string     `json:"step"`           // next step of a rotation; "" = none is under way
	Next    string     `json:"next,omitempty"` // fingerprint of the new CA
	CAs     []CAInfo   `json:"cas"`            // the oldest first
	Members []CAMember `json:"members"`
}

// CAInfo is a CA that at least one member trusts.
type CAInfo struct {
	Fingerprint string    `json:"fingerprint"`
	Made        time.Time `json:"made"`
	Expires     time.Time `json:"expires"`
}

// CAMember lists the CAs that one member uses, by fingerprint.
type CAMember struct {
	Name        string    `json:"name"`
	Certificate string    `json:"certificate"` // of the CA that signed its certificate
	Expires     time.Time `json:"expires,omitzero"`
	Trusts      []string  `json:"trusts,omitzero"`
	Signs       string    `json:"signs,omitempty"` // of the CA whose key it keeps; "" = none
	Error       string    `json:"error,omitempty"` // it did not answer
}

var (
	caStatus = plain("GET /v1/ca", "CA", "The cluster's certificate authorities, and who trusts them", CA.CAStatus)
	caRotate = value("POST /v1/ca/rotate", "rotate the CA", "Take the next step of a rotation", CA.RotateCA)

	_ CA = (*Client)(nil)
)

func (c *Client) CAStatus(ctx context.Context) (*CAStatus, error) {
	return caStatus.do(ctx, c, &none{})
}

func (c *Client) RotateCA(ctx context.Context, o RotateOptions) (*CAStatus, error) {
	return caRotate.do(ctx, c, &o)
}
