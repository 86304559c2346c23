package admin

import (
	"context"
	"io"
	"time"

	"github.com/rootd/rootd/transport/problem"
)

// Upgrades is implemented by a [Source] whose members replace their own process, in an operation that the leader performs.
type Upgrades interface {
	// AddProgram stores a signed rootd, or an archive with it, at this member.
	AddProgram(ctx context.Context, file io.Reader, signature string) (*ProgramFile, error)
	// BeginUpgrade makes all members prepare, and begins the operation unless the plan has something wrong. It may take minutes.
	BeginUpgrade(ctx context.Context, q *UpgradeRequest) (*UpgradePlan, error)
	UpgradeStatus(ctx context.Context) (*UpgradeStatus, error)
	// Reload asks for a turn of this member, with its configuration and its installed program. Repeat it with the same ID until it is done.
	Reload(ctx context.Context, q ReloadRequest) (*Reload, error)
}

// ProgramFile is a stored file.
type ProgramFile struct {
	Digest    string `json:"digest"` // SHA-256, hexadecimal
	Size      int64  `json:"size"`
	Platform  string `json:"platform"`                      // such as linux/amd64
	Signature string `json:"signature" limit:"16384,lines"` // as in the file of minisign
}

// UpgradeRequest describes an operation. Zero durations mean the defaults.
type UpgradeRequest struct {
	ID     string        `json:"id"`                        // 16 hexadecimal digits, chosen by the caller; a repeated request begins nothing
	Kind   string        `json:"kind"`                      // "upgrade", "rollback", "restart"
	By     string        `json:"by"`                        // name of the operator
	Files  []ProgramFile `json:"files,omitempty" limit:"8"` // of an upgrade: one for each platform; all must fit into one packet
	First  string        `json:"first,omitempty"`           // the member to begin with
	Force  bool          `json:"force,omitempty"`           // skip members that are down, and ignore problems
	Alone  bool          `json:"alone,omitempty"`           // other roots of the planet do not follow
	DryRun bool          `json:"dry_run,omitempty"`

	Watch  time.Duration `json:"watch_ns,omitempty"`  // trial of the first member
	Settle time.Duration `json:"settle_ns,omitempty"` // trial of each other member
	Bake   time.Duration `json:"bake_ns,omitempty"`   // how long other roots watch this cluster before they follow
}

func (q *UpgradeRequest) preview() bool { return q.DryRun }

// Detail is for the record of changes.
func (q *UpgradeRequest) Detail() string { return q.Kind }

// UpgradePlan is what an operation does.
type UpgradePlan struct {
	ID    string        `json:"id"`
	Kind  string        `json:"kind"`
	Turns []UpgradeTurn `json:"turns"`
	Notes []string      `json:"notes"`
	Wrong []string      `json:"wrong"` // reasons not to begin
	Begun bool          `json:"begun"`
}

// UpgradeTurn is the turn of one member.
type UpgradeTurn struct {
	Member string `json:"member"`
	Role   string `json:"role"`
	From   string `json:"from"` // version
	To     string `json:"to"`
}

// UpgradeStatus is what the members and the other roots of the planet run.
type UpgradeStatus struct {
	Members []MemberProgram `json:"members"`
	Roots   []string        `json:"roots"` // one sentence for each other root
	// Sealed are the spares of the keys for upgrades. Only a recovery key opens them.
	Sealed []string `json:"sealed,omitempty"`
}

// MemberProgram is what a member reports about its program.
type MemberProgram struct {
	Name     string `json:"name"`
	Silent   string `json:"silent,omitempty"` // why it has not reported; then the rest is empty
	Version  string `json:"version"`
	Feature  int    `json:"feature"`
	Platform string `json:"platform"`
	Former   string `json:"former,omitempty"` // version to which it can go back

	Keys     []string `json:"keys"`              // IDs of the keys that may sign its programs
	Refuses  string   `json:"refuses,omitempty"` // why it takes no program from the network
	Ready    bool     `json:"ready"`
	Problems []string `json:"problems,omitempty"`
	Follows  string   `json:"follows,omitempty"` // at the leader: what it does about the upgrade of another root

	// UpgradeProblems is Problems with their codes. A member of feature level 5 leaves it out.
	UpgradeProblems []problem.Problem `json:"upgrade_problems,omitempty"`

	Turning bool        `json:"turning"` // it is changing to another process
	Turn    *MemberTurn `json:"turn,omitempty"`
}

// MemberTurn is the last turn of a member.
type MemberTurn struct {
	Operation string   `json:"operation"`
	Version   string   `json:"version"` // that it was to run
	Outcome   string   `json:"outcome"`
	Reason    string   `json:"reason,omitempty"`    // of a failure, with the last words of the program
	Unchecked []string `json:"unchecked,omitempty"` // checks that failed before the turn, too

	// During the trial:
	Watched time.Duration `json:"watched_ns,omitempty"`
	Passes  bool          `json:"passes,omitempty"` // the last round of checks found nothing
}

// Outcomes of a turn.
const (
	TurnTrial    = "on trial" // the member checks the new process, and goes back if it fails
	TurnKept     = "kept"
	TurnFailed   = "failed"   // the member runs its former program
	TurnReturned = "returned" // the same, because the operation was taken back
	TurnStuck    = "stuck"    // the member should go back, but cannot
)

// ReloadRequest names a reload.
type ReloadRequest struct {
	ID string `json:"id"` // 16 hexadecimal digits, chosen by the caller
}

// Detail keeps the repeated requests out of the record of changes. The operation has its own history.
func (*ReloadRequest) Detail() string { return "" }

// Reload is the progress of a reload.
type Reload struct {
	Done bool   `json:"done"`
	Text string `json:"text"` // what it waits for, or its result
}

type programUpload struct {
	Signature string    `query:"signature" limit:"16384,lines"`
	File      io.Reader `body:"rootd, or a .tar.gz with it"`
}

var (
	addProgram = declare("PUT /v1/programs", "add program", "Store a signed program at this server",
		func(s Upgrades, ctx context.Context, q *programUpload) (*ProgramFile, error) {
			return s.AddProgram(ctx, q.File, q.Signature)
		}).dependsOn(ownState)
	beginUpgrade = declare("POST /v1/upgrade", "begin operation", "Plan or begin an upgrade, rollback or restart that the cluster performs",
		Upgrades.BeginUpgrade).dependsOn(ownState).limit(64 << 10)
	upgradeStatus = plain("GET /v1/upgrade", "upgrade status", "The program of each server, and its last turn", Upgrades.UpgradeStatus)
	reload        = value("POST /v1/reload", "reload", "Give this server a turn; repeat until it is done", Upgrades.Reload).dependsOn(ownState)
)

// AddProgram implements [Upgrades].
func (c *Client) AddProgram(ctx context.Context, file io.Reader, signature string) (*ProgramFile, error) {
	return addProgram.do(ctx, c, &programUpload{signature, file})
}

// BeginUpgrade implements [Upgrades].
func (c *Client) BeginUpgrade(ctx context.Context, q *UpgradeRequest) (*UpgradePlan, error) {
	return beginUpgrade.do(ctx, c, q)
}

// UpgradeStatus implements [Upgrades].
func (c *Client) UpgradeStatus(ctx context.Context) (*UpgradeStatus, error) {
	return upgradeStatus.do(ctx, c, &none{})
}

// Reload implements [Upgrades].
func (c *Client) Reload(ctx context.Context, q ReloadRequest) (*Reload, error) {
	return reload.do(ctx, c, &q)
}
