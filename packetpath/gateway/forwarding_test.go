package gateway

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

var testLAN = netip.MustParsePrefix("192.168.7.0/24")

// firstVerdict runs the ping checks of two gateways for ten minutes, and returns when one first fails. answers decides about each probe.
func firstVerdict(rnd *rand.Rand, answers func(gateway int, at time.Duration) bool) (gateway int, at time.Duration, fails bool) {
	start := time.Unix(1e9, 0)
	checks := [2]runningCheck{
		{check: check{Key{1, 1}, CheckPing, testLAN}, peers: []vl1.Address{2}},
		{check: check{Key{1, 2}, CheckPing, testLAN}, peers: []vl1.Address{1}},
	}
	var logs [2]answerLog
	secondBegins := time.Duration(rnd.Int64N(int64(checkEvery)))
	for ; at < 10*time.Minute; at += probeRound {
		now := start.Add(at)
		for i := range checks {
			r := &checks[i]
			if i == 1 && at < secondBegins || !r.advance(logs[i].last, now) {
				continue
			}
			seen := map[check]checkReport{checks[0].check: logs[0].report(now), checks[1].check: logs[1].report(now)}
			if r.isSuspected() && r.fails(seen) {
				return i, at, true
			}
			if answers(i, at) {
				logs[i].add(now.Add(time.Millisecond))
			}
		}
	}
	return 0, 0, false
}

func TestVerdictsOnForwarding(t *testing.T) {
	for seed := range uint64(100) {
		rnd := rand.New(rand.NewPCG(seed, 72))
		begins := time.Minute + time.Duration(rnd.Int64N(int64(time.Minute)))
		ends := begins + time.Duration(rnd.Int64N(int64(30*time.Second)))

		const undoWaits = 10 * time.Second // the undo command of a gateway drops probes for so long
		gateway, at, fails := firstVerdict(rnd, func(gateway int, at time.Duration) bool { return gateway == 1 || at < begins })
		if !fails || gateway != 0 || at-begins > undoWaits-time.Second {
			t.Errorf("seed %d: one gateway stops: gateway %d fails: %t, after %s", seed, gateway, fails, at-begins)
		}
		for name, answers := range map[string]func(int, time.Duration) bool{
			"the target is off for a while": func(_ int, at time.Duration) bool { return at < begins || at > ends },
			"the target is never on":        func(int, time.Duration) bool { return false },
			"a tenth of the probes is lost": func(int, time.Duration) bool { return rnd.IntN(10) > 0 },
		} {
			if gateway, at, fails := firstVerdict(rnd, answers); fails {
				t.Errorf("seed %d: %s: gateway %d fails at %s", seed, name, gateway, at)
			}
		}
	}
}

func TestProbeHosts(t *testing.T) {
	state := &fsm.State{}
	state.Members = []fsm.Member{{Endpoints: []netip.AddrPort{
		netip.MustParseAddrPort("81.0.0.1:9993"), netip.MustParseAddrPort("[2001:db8::1]:9993"),
	}}}
	for _, c := range []struct {
		target, named string
		want          []string
	}{
		{"192.168.7.0/24", "", []string{"192.168.7.1", "192.168.7.254"}},
		{"192.168.7.0/24", "192.168.7.50", []string{"192.168.7.50"}},
		{"192.168.7.9/32", "", []string{"192.168.7.9"}},
		{"fd07::/64", "", []string{"fd07::1"}},
		{"0.0.0.0/0", "", []string{"81.0.0.1"}},
		{"::/0", "", []string{"2001:db8::1"}},
	} {
		r := &network.GatewayRoute{Target: netip.MustParsePrefix(c.target)}
		r.Probe, _ = netip.ParseAddr(c.named)
		got := probeHosts(state, r)
		if !slices.EqualFunc(got, c.want, func(ip netip.Addr, want string) bool { return ip.String() == want }) {
			t.Errorf("%s: got %v, want %v", c.target, got, c.want)
		}
	}
}
