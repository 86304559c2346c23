package daemon

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
)

// callRelayTraffic makes a member count what it relays. The answer has no names.
const callRelayTraffic cluster.Call[admin.RelayTrafficQuery, admin.RelayTraffic] = "relay-traffic/1"

var _ admin.RelayMeter = answers{}

// RelayTraffic implements [admin.RelayMeter].
func (a answers) RelayTraffic(ctx context.Context, query *admin.RelayTrafficQuery) (*admin.RelayTraffic, error) {
	const mostSeconds, mostPairs, slack = 20, 1000, 2 * time.Second
	q := admin.RelayTrafficQuery{Seconds: cmp.Or(query.Seconds, 3), Limit: cmp.Or(query.Limit, 20)}
	if q.Seconds > mostSeconds || q.Limit > mostPairs {
		why := fmt.Sprintf("it counts for at most %d seconds, and lists at most %d pairs", mostSeconds, mostPairs)
		return nil, &admin.Error{Status: http.StatusBadRequest, Why: why}
	}
	counting, cancel := context.WithTimeout(ctx, time.Duration(q.Seconds)*time.Second+slack)
	defer cancel()
	state := a.m.cluster.View().State()
	parts, errs := make([]admin.RelayTraffic, len(state.Members)), make([]error, len(state.Members))
	var asking sync.WaitGroup
	for i := range state.Members {
		asking.Go(func() { parts[i], errs[i] = a.m.relayTrafficAt(counting, &state.Members[i], q) })
	}
	asking.Wait()
	all := &admin.RelayTraffic{Seconds: q.Seconds, Pairs: []admin.RelayedPair{}}
	for i, part := range parts {
		if errs[i] != nil {
			all.Unasked = append(all.Unasked, state.Members[i].Name)
		}
		all.Bytes, all.Pairs = all.Bytes+part.Bytes, append(all.Pairs, part.Pairs...)
	}
	all.Pairs = busiest(all.Pairs, q.Limit)
	for i := range all.Pairs {
		namePair(state.Networks, &all.Pairs[i])
	}
	return all, ctx.Err()
}

func (m *member) relayTrafficAt(ctx context.Context, at *fsm.Member, q admin.RelayTrafficQuery) (admin.RelayTraffic, error) {
	if at.ID == m.cluster.ID() {
		return m.handleRelayTraffic(ctx, pki.Peer{}, q)
	}
	return callRelayTraffic.Ask(ctx, m.cluster.Calls, at.ID, q)
}

func (m *member) handleRelayTraffic(ctx context.Context, _ pki.Peer, q admin.RelayTrafficQuery) (t admin.RelayTraffic, _ error) {
	pairs, others := m.root.MeasureRelay(ctx, time.Duration(q.Seconds)*time.Second)
	t.Bytes = others
	for _, p := range pairs {
		t.Bytes += p.Bytes
		t.Pairs = append(t.Pairs, admin.RelayedPair{From: p.From, To: p.To, Member: m.cluster.Name(), Packets: p.Packets, Bytes: p.Bytes})
	}
	t.Pairs = busiest(t.Pairs, q.Limit)
	return t, ctx.Err()
}

func busiest(pairs []admin.RelayedPair, limit int) []admin.RelayedPair {
	slices.SortFunc(pairs, func(a, b admin.RelayedPair) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
	return pairs[:min(len(pairs), limit)]
}

// namePair takes the names from a network that has both devices. The packets are encrypted, so their own network is unknown.
func namePair(nets *network.Set, p *admin.RelayedPair) {
	for n := range nets.Networks() {
		if to := nets.DeviceOrEmpty(n.ID, p.To); to.Authorized && nets.DeviceOrEmpty(n.ID, p.From).Authorized {
			p.Network, p.FromName, p.ToName = cmp.Or(n.Name, n.ID.String()), nets.DeviceOrEmpty(n.ID, p.From).Name, to.Name
			return
		}
	}
}
