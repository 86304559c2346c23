package controller

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// FileNetworks is a file in the data directory. rootctl init writes it when it takes over a root that was also a controller. It holds the
// networks and their devices, as a JSON list of [admin.Adopted].
const FileNetworks = "known-networks"

// inherit creates the networks in FileNetworks, and then removes the file. It retries until it succeeds. Meanwhile, devices keep their old
// configuration.
func (c *Controller) inherit(ctx context.Context) {
	const every = 200 * time.Millisecond
	file := filepath.Join(c.cluster.DataDir(), FileNetworks)
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var all []admin.Adopted
	if err == nil {
		err = json.Unmarshal(b, &all)
	}
	if err != nil {
		c.out.Error("cannot read the networks of the root that was taken over: use rootctl network adopt", "path", file, "error", err)
		return
	}
	for last := ""; ; {
		// A new cluster uses its highest feature level a moment after it has a leader.
		if c.view.State().Feature() >= fsm.KindNetwork.Level() {
			err := c.createInherited(ctx, all)
			if err == nil {
				break
			}
			if why := err.Error(); why != last && ctx.Err() == nil {
				last = why
				c.out.Warn("the networks of the root that was taken over are not here yet", "error", err)
			}
		}
		if !wait.For(ctx, every) {
			return
		}
	}
	if err := os.Remove(file); err != nil {
		c.out.Warn("file not removed", "error", err)
	}
}

func (c *Controller) createInherited(ctx context.Context, all []admin.Adopted) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // without a quorum, a change would block
	defer cancel()
	for i := range all {
		n := &all[i]
		nets := c.view.State().Networks
		if _, ok := nets.Network(n.ID); !ok {
			if err := n.Create(ctx, c); err != nil {
				return err
			}
			continue
		}
		// The network exists, so an earlier attempt was interrupted.
		missing := slices.DeleteFunc(slices.Clone(n.Devices), func(d admin.DeviceChange) bool {
			_, ok := nets.Device(n.ID, d.Address)
			return ok
		})
		if len(missing) > 0 {
			if _, err := c.ChangeDevices(ctx, &admin.DeviceChanges{Network: n.ID, Devices: missing}); err != nil {
				return err
			}
		}
	}
	return admin.Introduce(ctx, all, c.cluster)
}
