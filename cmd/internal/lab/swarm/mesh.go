package swarm

import (
	"context"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/mesh"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// This file runs the hosts of a mesh. A request counts as a frame, which is received when its answer comes.

type meshNetworks map[vl2.NetworkID]*mesh.Network

// of returns a network, and adds it if needed.
func (all meshNetworks) of(id vl2.NetworkID, every time.Duration) *mesh.Network {
	if all[id] == nil {
		all[id] = &mesh.Network{ID: id, Every: every}
	}
	return all[id]
}

func (s *shard) tickHost(m *member) {
	if m.flow.frames == 0 {
		return
	}
	request, hasBegun := m.host.Tick(m.c, &s.env, !s.traffic.stop && !s.traffic.isHeld && !m.flow.isPassive)
	if !hasBegun {
		return
	}
	if s.outage != nil {
		s.outage.pairs.NoteBegun(request)
	}
	if s.counts(request) {
		s.count.framesSent++
	}
}

func (s *shard) counts(r mesh.Request) bool {
	return r.BeganMs >= s.traffic.measureMs && r.BeganMs < s.traffic.measureEndMs
}

func (s *shard) deliverMulticast(c *client.Client, from vl1.Address, b []byte) {
	if s.traffic.isMesh {
		s.deliverToHost(c, from, 0, b)
	}
}

func (s *shard) deliverToHost(c *client.Client, from vl1.Address, hops uint8, b []byte) {
	request, isAnswered := s.members[c.Label()].host.Receive(c, &s.env, from, b)
	if !isAnswered {
		return
	}
	if s.outage != nil {
		s.outage.pairs.NoteAnswered(request)
	}
	if !s.counts(request) {
		return
	}
	s.count.framesReceived++
	if hops == 0 {
		s.count.framesDirect++
	}
	s.count.latency.add(time.Duration(s.env.Now-request.BeganMs) * time.Millisecond)
}

// Requests is what has become of the requests of a mesh.
type Requests struct {
	Begun, Answered uint64
	P50, P99        time.Duration // until the answer
}

// EndRequests stops counting new requests, waits for the answers to the others, and returns those since [Swarm.Measure]. The mesh goes on.
func (s *Swarm) EndRequests(ctx context.Context) Requests {
	s.phase(func(t *traffic) { t.measureEndMs = time.Now().UnixMilli() + 1 })
	wait.For(ctx, mesh.AnswerWithin)
	all := s.totals()
	return Requests{Begun: all.framesSent, Answered: all.framesReceived, P50: all.latency.quantile(0.5), P99: all.latency.quantile(0.99)}
}
