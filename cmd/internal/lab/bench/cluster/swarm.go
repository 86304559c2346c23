package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// swarmIdentities returns the clients of rootswarm -synthetic with a seed. Its default is 1.
func swarmIdentities(seed uint64, n int) ([]vl1.Identity, error) {
	secrets, err := client.Synthetics(rand.NewPCG(seed, 0), n)
	public := make([]vl1.Identity, len(secrets))
	for i, secret := range secrets {
		public[i] = secret.Identity
	}
	return public, err
}

func (r *rootd) importPeers(ctx context.Context, all []vl1.Identity) error {
	for part := range slices.Chunk(all, admin.MaxImport) {
		if _, err := r.admin.ImportPeers(ctx, part); err != nil {
			return err
		}
	}
	return nil
}

func (r *rootd) planet() string { return filepath.Join(r.members[0].DataDir, "planet") }

// swarmFlags returns the flags with which rootswarm runs imported clients against the cluster.
func (r *rootd) swarmFlags(clients int) []string {
	return []string{"-planet", r.planet(), "-loopback", "-synthetic", "-quiet", "-clients", fmt.Sprint(clients)}
}

// attachDevices keeps simulated devices online in the network, at all members, until the cluster stops.
func (r *rootd) attachDevices(ctx context.Context, rootswarm string, n int) ([]vl1.Identity, error) {
	devices, err := swarmIdentities(1, n)
	if err != nil {
		return nil, err
	}
	if err := r.importPeers(ctx, devices); err != nil {
		return nil, err
	}
	var endpoints []string
	for _, m := range r.members {
		endpoints = append(endpoints, m.UDP.String())
	}
	swarm, err := procs.Start(procs.Command{Path: rootswarm, Args: append(r.swarmFlags(n),
		"-endpoints", strings.Join(endpoints, ","), "-network", r.network.String(), "-configs", "-frame-every", "1m", "-poll", "20ms",
	)})
	if err == nil {
		r.swarms = append(r.swarms, swarm)
	}
	return devices, err
}
