package e2e_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

// strandsUsers names a known failure. A gateway that restarts behind a NAT has other ports. Its users send to their dead direct paths for
// up to four minutes, unless a member remembers that it has introduced them.
const strandsUsers = "gateway-restart-strands-users"

// reachWithin is how soon users should reach their targets through a gateway that is back.
const reachWithin = 45 * time.Second

// TestGatewayRestartStrandsUsers is a known failure: after a restart of the members, and then a power cut at a gateway and its router, the
// users should soon reach the LAN again. The test fails if they do, or if they fail for another reason.
func TestGatewayRestartStrandsUsers(t *testing.T) {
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

		o.killClient(o.pi1)
		// Linux forgets the mappings of an address that is removed.
		o.router.must(`address=$(ip -4 -o addr show dev eth0 | awk '{ print $4 }')
			ip addr flush dev eth0; ip addr add $address dev eth0; ip route replace default dev eth0`)
		o.pi1.start(o.planet)
		o.pi1.until("%s listnetworks | grep ' OK '", o.pi1.cli())
		o.awaitState("pi1", admin.GatewayUp, admin.GatewayBack)

		if !o.isStranded(o.laptop, reach, o.pi1) {
			t.Fatalf("%s has ended: require here that the user reaches the LAN, and remove isStranded", strandsUsers)
		}
		t.Logf("figure: known failure %s", strandsUsers)
	})
}

// hasDirectPath returns a script that succeeds if a device has a direct path to another one.
func hasDirectPath(from, to *container) string {
	return fmt.Sprintf("%s peers | grep '^%s .* DIRECT '", from.cli(), to.address)
}

// isStranded reports whether a command of a user keeps failing because of a dead direct path to a gateway. That is proved if a packet from
// the gateway ends the failure. Any other failure fails the test.
func (o *office) isStranded(user *container, reach string, gateways ...*container) bool {
	o.Helper()
	reaches := func() bool {
		_, ok := user.try("%s", reach)
		return ok
	}
	if (testenv.Waiter{Limit: reachWithin, Pause: 300 * time.Millisecond}).Poll(reaches) {
		return false
	}
	for _, gateway := range gateways {
		if _, isDirect := user.try("%s", hasDirectPath(user, gateway)); isDirect {
			gateway.try("ping -c 3 -W 2 %s", o.addressOf(user))
		}
	}
	// The paths would end by themselves in the usual limit of a wait.
	if !(testenv.Waiter{Limit: 15 * time.Second, Pause: 300 * time.Millisecond}).Poll(reaches) {
		o.Fatalf("%q fails, and not as in %s: a packet from the gateway does not help", reach, strandsUsers)
	}
	return true
}
