package swarm

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Crowd describes idle clients of version 1.14 on loopback, for a program that controls the run itself.
type Crowd struct {
	Planet     *vl1.World
	OwnPlanet  *vl1.World // that the clients have, if it lacks some endpoints of Planet
	Identities []*vl1.SecretIdentity
	NetworkOf  func(client int) vl2.NetworkID // nil: they join none
	Partners   bool                           // each sends a frame a minute to another one
	Mesh       time.Duration                  // as the flag -mesh. The requests begin with [Swarm.Measure]
	NATs       string                         // as the flag -nat
	Ramp       time.Duration                  // over which their starts are spread
}

// Start starts a crowd. The caller must call [Swarm.Stop].
func Start(ctx context.Context, c Crowd) (*Swarm, error) {
	family, badFamily := client.FamilyByName("1.14")
	cfg := &config{
		planet: c.Planet, ownPlanet: c.OwnPlanet, clients: len(c.Identities), mix: []*client.Family{family}, ramp: c.Ramp,
		mesh: c.Mesh, join: c.NetworkOf != nil && c.Mesh == 0, networkOf: c.NetworkOf, joinEvery: time.Minute, renews: true,
		loopback: true, shards: 1, perNode: 2, poll: time.Millisecond, natTimeout: defaultNATTimeout, frameSize: frameMin, fresh: 1, bulkRate: 1,
	}
	if c.Partners {
		cfg.frameEvery = time.Minute
	}
	if err := errors.Join(badFamily, cfg.setNATs(c.NATs), cfg.setNumbers(defaultSource, "0")); err != nil {
		return nil, err
	}
	s, err := newSwarm(cfg, c.Identities)
	if err != nil {
		return nil, err
	}
	s.traffic.isHeld = true
	s.start(ctx)
	return s, nil
}

// Traffic counts datagrams, and the bytes of their payload.
type Traffic struct{ Packets, Bytes uint64 }

func (t *Traffic) add(o Traffic) {
	t.Packets += o.Packets
	t.Bytes += o.Bytes
}

// Status is the state of a swarm. The counters run from its start.
type Status struct {
	Unserved     int                    // clients that have no live path to their best root
	Unconfigured int                    // clients that have joined a network, and lack its configuration
	Clients      map[netip.AddrPort]int // the served ones, by the endpoint that they use

	ToRoots, FromRoots Traffic
	Redirects, Resets  uint64
	Overflowed         uint64        // see [Overload]
	Lag                time.Duration // the longest since the last call
}

// Status looks at every client, which delays a large swarm.
func (s *Swarm) Status() Status {
	status := Status{Clients: map[netip.AddrPort]int{}, Overflowed: s.overflowed()}
	s.eachShard(func(sh *shard) {
		for _, m := range sh.members {
			if at, heard := m.route(sh.env.Now); sh.env.Now-heard < pathAlive {
				status.Clients[at]++
			} else {
				status.Unserved++
			}
			if (s.traffic.join || s.traffic.isMesh) && !m.configured {
				status.Unconfigured++
			}
		}
		status.Lag, sh.recentLag = max(status.Lag, sh.recentLag), 0
	})
	all := s.totals()
	status.ToRoots, status.FromRoots, status.Redirects = all.toRoots, all.fromRoots, all.notices[client.Redirected]
	status.Resets = all.notices[client.PathsReset]
	return status
}
