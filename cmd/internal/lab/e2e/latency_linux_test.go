//go:build !quick

package e2e_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
)

// A member that is cut off claims a long round trip. Real clients must take the correction that it sends for an ECHO.
// Each client reaches only that member, so no redirect makes it send a HELLO.
func TestClientsForgetTheClaimedLatency(t *testing.T) {
	t.Parallel()
	bin, inside := buildForWhy(t)
	if !inside {
		return
	}
	zerotier := testenv.ZeroTier(t)
	l := newWhyLab(t, bin, bin, zerotier.One, zerotier.Other)
	l.createNetwork()
	member := l.members[0]
	for i, c := range l.clients {
		l.filter(c.Machine, "output", fmt.Sprintf("ip daddr { %v, %v } drop", l.members[1].IPv4(), l.members[2].IPv4()))
		l.admit(i)
		l.await(c.name+" reaches the root", func() bool { return l.rootLatency(c) >= 0 })
	}

	const claimed = 500 // ms, at least
	reconnect := l.filter(member.Machine, "input", "th dport 9995 drop; th sport 9995 drop")
	for _, c := range l.clients {
		l.await(c.name+" has the claimed latency", func() bool {
			latency := l.rootLatency(c)
			if latency >= 0 && latency < claimed {
				l.restart(c) // only a HELLO changes the latency
			}
			return latency >= claimed
		})
	}
	reconnect()
	for _, c := range l.clients {
		l.await(c.name+" has the true latency", func() bool {
			latency := l.rootLatency(c)
			return latency >= 0 && latency < claimed/2
		})
	}
}

// rootLatency returns the latency of a client's best path to the root, in ms. It is negative if the client has none.
func (l *whyLab) rootLatency(c *whyClient) int {
	l.Helper()
	type peer struct {
		Role    string
		Latency int
	}
	var peers []peer
	l.must(json.Unmarshal([]byte(l.cli(c, "-j peers")), &peers))
	if i := slices.IndexFunc(peers, func(p peer) bool { return p.Role == "PLANET" }); i >= 0 {
		return peers[i].Latency
	}
	return -1
}
