package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Adopter is implemented by a [Source] that takes over the networks of another controller.
type Adopter interface {
	// AdoptNetworks creates networks with their devices, all of them or none. It skips networks that exist, and returns their IDs.
	AdoptNetworks(ctx context.Context, q *NetworksAdoption) ([]vl2.NetworkID, error)
}

// NetworksAdoption has the networks of another controller.
type NetworksAdoption struct {
	Networks []Adopted `json:"networks" limit:"100000"`
	DryRun   bool      `json:"dry_run,omitempty"` // only check; the cluster need not serve their controller yet
	// Identity is that of their controller, with the secret key, if the cluster does not serve it yet. It is taken over in the same change.
	Identity string `json:"identity,omitempty" limit:"lines"`
}

func (q *NetworksAdoption) Detail() string {
	if len(q.Networks) == 1 {
		return q.Networks[0].ID.String() + " " + q.Networks[0].Name
	}
	return fmt.Sprintf("%d networks", len(q.Networks))
}

var adoptNetworks = declare("POST /v1/networks/adopt", "adopt networks",
	"Create networks with their devices, all or none; skip those that exist", Adopter.AdoptNetworks).
	in("existing").limit(maxDeviceChanges)

func (c *Client) AdoptNetworks(ctx context.Context, q *NetworksAdoption) ([]vl2.NetworkID, error) {
	return adoptNetworks.do(ctx, c, q)
}

// Adopted is a network with its devices, as another controller had it.
type Adopted struct {
	Change
	Devices  []DeviceChange `json:"devices" limit:"250000"`
	Warnings []string       `json:"-"` // differences from the original network
}

// Create creates the network with its devices in several changes, for a rootd that is not an [Adopter]. If it fails half-way, it removes
// the network, so that the next try begins again.
func (a *Adopted) Create(ctx context.Context, to Networks) error {
	if _, err := to.CreateNetwork(ctx, &a.Change); err != nil {
		return err
	}
	for part := range slices.Chunk(a.Devices, MaxImport) {
		if _, err := to.ChangeDevices(ctx, &DeviceChanges{Network: a.ID, Devices: part}); err != nil {
			_, left := to.DeleteNetwork(context.WithoutCancel(ctx), a.ID)
			return errors.Join(err, left)
		}
	}
	return nil
}

// Introduce puts the identities of all devices into the log, so that the root can decrypt their next request. Otherwise they would have to
// send a HELLO first, which they do only every few minutes. The other controller has validated the identities.
func Introduce(ctx context.Context, all []Adopted, to Importer) error {
	var ids []vl1.Identity
	seen := map[vl1.Address]bool{}
	for i := range all {
		for _, d := range all[i].Devices {
			if id, err := vl1.ParseIdentity(d.Identity); err == nil && !seen[d.Address] {
				ids, seen[d.Address] = append(ids, id), true
			}
		}
	}
	for part := range slices.Chunk(ids, MaxImport) {
		if _, err := to.ImportPeers(ctx, part); err != nil {
			return err
		}
	}
	return nil
}
