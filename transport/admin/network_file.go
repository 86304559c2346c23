package admin

import (
	"context"

	"github.com/rootd/rootd/transport/vl2"
)

// NetworkFiles is implemented by a [Source] that writes and reads networks as TOML files.
type NetworkFiles interface {
	ExportNetwork(ctx context.Context, id vl2.NetworkID) (*ExportedNetwork, error)
	// ApplyNetwork makes a network match a file, in one change. It creates the network if it is missing.
	ApplyNetwork(ctx context.Context, q *NetworkFile) (*AppliedNetwork, error)
}

// ExportedNetwork is a network as a file.
type ExportedNetwork struct {
	ID   vl2.NetworkID `json:"id"`
	File string        `json:"file"`
}

// NetworkFile is a file to apply.
type NetworkFile struct {
	Prune  bool `query:"prune"` // remove what the file does not name
	DryRun bool `query:"dry_run"`
	// Plan is [AppliedNetwork.Plan] of a dry run. The change is refused if it would now be another one. Empty: any.
	Plan    string `query:"plan"`
	Readmit bool   `query:"readmit"` // authorize devices that were blocked, or whose access has ended, if the file says so
	File    []byte `body:"the file, in UTF-8 or UTF-16"`
}

// MaxNetworkFile is the largest size of a network's file in bytes.
const MaxNetworkFile = 64 << 20

// AppliedNetwork describes what a file has changed, or would change.
type AppliedNetwork struct {
	ID          vl2.NetworkID    `json:"id"`
	Name        string           `json:"name"`
	Applied     bool             `json:"applied"` // false: a dry run, or nothing differs
	Differences []FileDifference `json:"differences"`
	Effects     []Effect         `json:"effects,omitempty"`
	NotInFile   NotInFile        `json:"not_in_file,omitzero"`
	Tests       int              `json:"tests"` // all of them pass
	Plan        string           `json:"plan"`  // identifies the differences
}

// FileDifference is a network, a service or a device that a file adds, changes or removes.
type FileDifference struct {
	Action   string              `json:"action"` // [ActionAdd], [ActionChange] or [ActionRemove]
	Kind     string              `json:"kind"`   // network, service, table or device
	ID       string              `json:"id"`     // of a service or a table: its name; of a device: its address
	Name     string              `json:"name,omitempty"`
	Settings []SettingDifference `json:"settings,omitempty"`
}

// Actions of a [FileDifference].
const (
	ActionAdd    = "add"
	ActionChange = "change"
	ActionRemove = "remove"
)

// SettingDifference is a key of the file with its old and its new value. A value is a boolean, a number, a string or a list of strings.
type SettingDifference struct {
	Key  string `json:"key"`
	From any    `json:"from"`
	To   any    `json:"to"`
}

// NotInFile is what a network has and its file does not name. It stays, unless the file is applied with [NetworkFile.Prune].
type NotInFile struct {
	Settings       []string `json:"settings,omitempty"` // keys
	Services       []string `json:"services,omitempty"`
	Records        int      `json:"records,omitempty"`
	Devices        int      `json:"devices,omitempty"`
	DeviceSettings int      `json:"device_settings,omitempty"` // devices in the file that have further settings
}

func (q *NetworkFile) preview() bool { return q.DryRun }

var (
	exportNetwork = value("GET /v1/networks/{id}/file", "export network {id}", "A network as a TOML file", NetworkFiles.ExportNetwork)
	applyNetwork  = declare("POST /v1/networks/apply", "apply network file", "Make a network match a TOML file, in one change",
		NetworkFiles.ApplyNetwork).limit(MaxNetworkFile)
)

func (c *Client) ExportNetwork(ctx context.Context, id vl2.NetworkID) (*ExportedNetwork, error) {
	return exportNetwork.do(ctx, c, &id)
}

func (c *Client) ApplyNetwork(ctx context.Context, q *NetworkFile) (*AppliedNetwork, error) {
	return applyNetwork.do(ctx, c, q)
}
