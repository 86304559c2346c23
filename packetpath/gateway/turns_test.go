package gateway

import (
	"math/rand/v2"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// TestDevicesStayAmongEquals lets three equal gateways fail and return at random. Devices leave a gateway only when that one fails.
func TestDevicesStayAmongEquals(t *testing.T) {
	gateways := []vl1.Address{1, 2, 3}
	n := &network.Network{ID: 1, GatewayRoutes: []network.GatewayRoute{{Target: testLAN, Through: gateways}}}
	for seed := range uint64(300) {
		rnd := rand.New(rand.NewPCG(seed, 72))
		health := &HealthTable{all: map[Key]Health{{1, 1}: {State: Up}, {1, 2}: {State: Up}, {1, 3}: {State: Up}}}
		choose := func() *candidate {
			var all []candidate
			for _, a := range gateways {
				h := health.Get(Key{1, a})
				all = append(all, candidate{Health: h, address: a, drops: !h.Forwards(testLAN)})
			}
			return best(all)
		}
		var now int64
		for step := range 60 {
			now += 1 + rnd.Int64N(90_000)
			k, used := Key{1, gateways[rnd.IntN(len(gateways))]}, choose()
			m := transition{Key: k, from: health.Get(k)}
			switch event := rnd.IntN(8); {
			case event == 0 && m.from.works():
				m.to = m.from.afterFailure(now)
			case event == 1 && m.from.works():
				m.to = m.from.afterFailedCheck(check{k, CheckPing, testLAN}, now)
			case m.from.works() && m.from.Failing != "":
				m.to = Health{State: Back, Since: now, Failures: m.from.Failures, Turn: m.from.Turn}
			default:
				m.to = m.from.afterAnswer(now)
			}
			m.to.Turn = turnAfter(&m, n, health)
			health.all[k] = m.to
			after := health.Get(Key{1, used.address})
			staysWell := used.works() && !used.drops && after.works() && after.Forwards(testLAN)
			if staysWell && choose().address != used.address {
				t.Fatalf("seed %d, step %d: devices leave gateway %s, which works: %+v", seed, step, used.address, health.all)
			}
		}
	}
}
