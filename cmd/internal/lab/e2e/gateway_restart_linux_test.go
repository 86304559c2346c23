package e2e_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

// After a restart of the members, and then a power cut at a gateway and its router, the users have dead direct paths that no member has
// seen. Clients keep such paths for four minutes.
func TestUsersFollowARestartedGateway(t *testing.T) {
	const within = 20 * time.Second // twice the promise, because the machine may be busy
	(&office{ownPorts: true}).run(t, func(o *office) {
		reach := "ping -n -c 1 -W 1 " + printerIP
		o.ctl(fmt.Sprintf(`network set home --yes --remove-route "%s through pi2"`, officeLAN))
		o.awaitGateway(o.pi1)
		o.laptop.until("%s && %s", reach, hasDirectPath(o.laptop, o.pi1))
		for _, m := range o.members {
			o.stopMember(m, "TERM")
		}
		for _, m := range o.members {
			o.launchMember(m)
		}
		o.awaitVoters()
		o.awaitState("pi1", admin.GatewayUp, admin.GatewayBack)
		o.reachPrinter()
		// These pings outlast the calls of the members. A restart right after a call is the limit restart-when-hello-is-due.
		o.laptop.until("ping -n -c 6 -W 1 %s", printerIP)

		o.killClient(o.pi1)
		// Linux forgets the mappings of an address that is removed.
		o.router.must(`address=$(ip -4 -o addr show dev eth0 | awk '{ print $4 }')
			ip addr flush dev eth0; ip addr add $address dev eth0; ip route replace default dev eth0`)
		o.pi1.start(o.planet)
		o.pi1.until("%s listnetworks | grep ' OK '", o.pi1.cli())
		o.awaitState("pi1", admin.GatewayUp, admin.GatewayBack)

		reaches := func() bool {
			_, ok := o.laptop.try("%s", reach)
			return ok
		}
		if !(testenv.Waiter{Limit: within, Pause: 300 * time.Millisecond}).Poll(reaches) {
			t.Fatalf("%v after the gateway is back, its user does not reach the LAN", within)
		}
	})
}

// hasDirectPath returns a script that succeeds if a device has a direct path to another one.
func hasDirectPath(from, to *container) string {
	return fmt.Sprintf("%s peers | grep '^%s .* DIRECT '", from.cli(), to.address)
}
