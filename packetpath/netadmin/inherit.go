package netadmin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/wait"
)

// FileNetworks is a file in the data directory. rootctl init writes it when it takes over a root that was also a controller. It holds the
// networks and their devices, as a JSON list of [admin.Adopted].
const FileNetworks = "known-networks"

// inherit creates the networks in FileNetworks, and then removes the file. It retries until it succeeds. Meanwhile, devices keep their old
// configuration, and [Service.ListProblems] has the reason.
func (svc *Service) inherit(ctx context.Context) {
	file := filepath.Join(svc.cluster.DataDir(), FileNetworks)
	b, err := safefs.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var all []admin.Adopted
	if err == nil {
		err = json.Unmarshal(b, &all)
	}
	if err != nil {
		svc.takeoverFails(fmt.Errorf("read %s: %w", file, err), file)
		return
	}
	// A new cluster uses its highest feature level a moment after it has a leader.
	if !wait.Until(ctx, 200*time.Millisecond, func() bool { return svc.view.State().Feature() >= fsm.KindNetwork.Level() }) {
		return
	}
	backoff := wait.Backoff{First: 200 * time.Millisecond, Max: maxInheritPause}
	for pause := backoff.First; ; pause = backoff.Next(pause) {
		err := svc.createInherited(ctx, all)
		if err == nil {
			break
		}
		if starting := svc.cluster.Epoch() == 0; !starting && ctx.Err() == nil {
			svc.takeoverFails(err, file)
		}
		if !wait.For(ctx, pause) {
			return
		}
	}
	svc.takeoverProblem.Store(nil)
	if err := safefs.Remove(file); err != nil {
		svc.out.Warn("file not removed", "error", err)
	}
}

const maxInheritPause = 10 * time.Second

func (svc *Service) takeoverFails(err error, file string) {
	problem := fmt.Sprintf("the takeover of the old root's networks fails: %v; correct the old controller's files, "+
		"run rootctl network adopt with its directory, then remove %s", err, file)
	if last := svc.takeoverProblem.Swap(&problem); last == nil || *last != problem {
		svc.out.Warn("the networks of the root that was taken over are not here yet", "error", err)
	}
}

// createInherited creates each network as one change, so that one with a mistake does not keep the others away.
func (svc *Service) createInherited(ctx context.Context, all []admin.Adopted) (first error) {
	for i := range all {
		existing, err := svc.AdoptNetworks(ctx, &admin.NetworksAdoption{Networks: all[i : i+1]})
		if len(existing) > 0 && err == nil {
			err = svc.addMissing(ctx, &all[i])
		}
		if err != nil && !errors.Is(err, admin.ErrRefused) {
			return err
		}
		first = cmp.Or(first, err)
	}
	return cmp.Or(admin.Introduce(ctx, all, svc.cluster), first)
}

// addMissing completes a network whose creation was interrupted. From feature level 4 a network is created whole, so a device that is
// missing was forgotten on purpose.
func (svc *Service) addMissing(ctx context.Context, n *admin.Adopted) error {
	state := svc.view.State()
	if state.Feature() >= fsm.KindBatch.Level() {
		return nil
	}
	missing := slices.DeleteFunc(slices.Clone(n.Devices), func(d admin.DeviceChange) bool {
		_, ok := state.Networks.Device(n.ID, d.Address)
		return ok
	})
	_, err := svc.changeDevices(ctx, &admin.DeviceChanges{Network: n.ID, Devices: missing}, fromFrontEnd)
	return err
}
