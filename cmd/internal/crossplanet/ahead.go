package crossplanet

import (
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// A phone shows what it wants by ARP or neighbour discovery. It sends to a gateway, a bridge or a computed IPv6 address without either, so
// these pairs are joined ahead.

const (
	maxAhead   = 64   // of a phone's pairs, besides its gateways
	maxScanned = 1024 // devices of a network

	planEvery = 60_000
	planPause = 5_000 // after a change of the networks
)

// plan is when the computers of a phone were last chosen.
type plan struct {
	at      int64
	version uint64
	// isSentToUnasked is set if computers send to the phone without ARP or neighbour discovery.
	isSentToUnasked bool
}

func (s *step) planAhead() {
	networks, pause := s.root.Networks(), int64(planEvery)
	if networks.Changed() != s.plan.version {
		pause = planPause
	}
	if s.plan.at != 0 && !s.isTime(s.plan.at+pause) {
		return
	}
	s.plan = plan{at: s.now, version: networks.Changed()}
	for _, p := range s.all {
		p.ahead = min(p.ahead, spare)
	}
	for id := range networks.Authorizing(s.phone) {
		if n, exists := networks.Network(id); exists {
			s.planGateways(networks, n)
			s.planComputed(networks, n)
		}
	}
	for _, computer := range s.table.popular(s.now) {
		s.planFor(computer, spare)
	}
}

func (s *step) planGateways(networks *network.Set, n *network.Entry) {
	for a := range n.Gateways() {
		s.planFor(a, gateway)
	}
	for _, a := range n.Bridges {
		s.planFor(a, gateway)
	}
	for _, route := range n.Routes {
		if a, isHeld := networks.Holder(n.ID, route.Via); isHeld && a != 0 {
			s.planFor(a, gateway)
		}
	}
}

func (s *step) planComputed(networks *network.Set, n *network.Entry) {
	if !n.RFC4193 && !n.SixPlane {
		return
	}
	s.plan.isSentToUnasked = true
	why, scanned := unasked, 0
	if n.AssignV4 { // systems prefer it to a private IPv6 address
		why = spare
	}
	for d := range networks.Devices(n.ID) {
		if scanned++; scanned > maxScanned {
			return
		}
		if d.Authorized {
			s.planFor(d.Address, why)
		}
	}
}

func (s *step) planFor(computer vl1.Address, why need) {
	if computer == s.phone {
		s.plan.isSentToUnasked = true
		return
	}
	isNew := s.byComputer[computer] == nil
	if isNew && why != gateway && len(s.all) >= maxAhead {
		return
	}
	if isNew && (!s.root.Serves(computer) || !s.root.Connects(s.phone, computer)) {
		return
	}
	if p := s.allowed(s.root, computer); p != nil {
		p.ahead = max(p.ahead, why)
	}
}
