package e2e_test

import (
	"cmp"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
)

// TestGatewaySwitchOfManyUsers prefers another gateway in a network of simulated devices, and logs when the last one has been sent that.
func TestGatewaySwitchOfManyUsers(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	count, err := strconv.Atoi(cmp.Or(os.Getenv("ROOTD_GATEWAY_USERS"), "200"))
	if err != nil {
		t.Fatal(err)
	}
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootswarm")}
	m := start(t, b.rootd())
	a := admin.NewClient(m.Socket())
	defer a.Close()
	n := b.networkOfSwarm(t, m, a, count)
	for _, gateways := range []string{"pc0 else pc1", "pc1 else pc0", "pc0 else pc1", "pc1 else pc0"} { // the first one adds the route
		change := &admin.Change{ID: n.ID, Add: new(admin.NetworkItems)}
		change.Mark(&change.Add)
		_, change.Add.GatewayRoutes, err = admin.ParseRoutes("internet through " + gateways)
		if err != nil {
			t.Fatal(err)
		}
		const pushes = "rootd_network_push_seconds_count" // it counts the first push of a change, and not its repetition
		const cpu = "process_cpu_seconds_total"
		before, cpuBefore, began := gauge(t, m, pushes), gauge(t, m, cpu), time.Now()
		if _, err := a.ChangeNetwork(deadline(t), change); err != nil {
			t.Fatal(err)
		}
		eventually(t, "all devices were sent the change", func() bool { return gauge(t, m, pushes)-before >= float64(count) })
		t.Logf("through %s: sent to %d devices after %v, with %.2f s of CPU time", gateways, count,
			time.Since(began).Round(time.Millisecond), gauge(t, m, cpu)-cpuBefore)
		eventually(t, "the pushes end", func() bool { return isSteady(t, m, `rootd_network_pushes_total{what="configuration"}`) })
	}
}
