package admin

import (
	"context"
	"fmt"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// DeviceImporter is implemented by a [Source] that takes devices from a table.
type DeviceImporter interface {
	// ImportDevices adds and changes the devices of a table, all of them or none. Its error has a line for each bad row.
	ImportDevices(ctx context.Context, q *DeviceImport) (*ImportedDevices, error)
}

// MaxDeviceTable is the largest size of a table in bytes.
const MaxDeviceTable = 64 << 20

// DeviceImport is a table of devices for a network.
type DeviceImport struct {
	Network vl2.NetworkID `path:"id"`
	DryRun  bool          `query:"dry_run"`
	Readmit bool          `query:"readmit"` // authorize devices that an operator has shut out, too
	// Plan is [ImportedDevices.Plan] of a dry run. The import is refused if it would now have other effects. Empty: any.
	Plan string `query:"plan"`
	File []byte `body:"a [table of devices](device-tables.md), as a spreadsheet saves it"`
}

func (q *DeviceImport) preview() bool { return q.DryRun }

// ImportedDevices is what an import has done, or would do.
type ImportedDevices struct {
	Added     int `json:"added"`
	Changed   int `json:"changed"`
	Unchanged int `json:"unchanged"`
	// Authorized and ShutOut count the added and changed devices that gain and lose access.
	Authorized int `json:"authorized"`
	ShutOut    int `json:"shut_out"`
	// Devices are the first [MaxImportedListed] of the changed and added devices. Changed ones come first.
	Devices []ImportedDevice `json:"devices"`
	Effects []Effect         `json:"effects,omitempty"`
	Plan    string           `json:"plan,omitempty"` // identifies the effects
}

// MaxImportedListed is the largest length of [ImportedDevices.Devices].
const MaxImportedListed = 1000

// ImportedDevice is what a row does to its device.
type ImportedDevice struct {
	Row     int         `json:"row"`
	Address vl1.Address `json:"address"`
	Name    string      `json:"name"`
	Changes []string    `json:"changes"` // for people, such as "added" and "ip 10.20.0.5 (was 10.20.0.9)"
}

// Summary returns the counts for people: "3 added, 1 changed, 2 unchanged; 4 authorized".
func (r *ImportedDevices) Summary() string {
	text := fmt.Sprintf("%d added, %d changed, %d unchanged", r.Added, r.Changed, r.Unchanged)
	if r.Added+r.Changed > 0 {
		text += fmt.Sprintf("; %d authorized", r.Authorized)
	}
	if r.ShutOut > 0 {
		text += fmt.Sprintf(", %d blocked", r.ShutOut)
	}
	return text
}

var importDevices = declare("POST /v1/networks/{id}/devices/import", "import devices into network {id}",
	"Add and change the devices of a table, all or none", DeviceImporter.ImportDevices).limit(MaxDeviceTable)

func (c *Client) ImportDevices(ctx context.Context, q *DeviceImport) (*ImportedDevices, error) {
	return importDevices.do(ctx, c, q)
}
