package packetpath_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
)

// The log has just moved a client to the second member, when the first one closes an endpoint. The client may still prefer that path.
func TestUsersOfAClosedEndpointAreReset(t *testing.T) {
	for _, usesClosed := range []bool{true, false} {
		inSteeredLab(t, func(l *steeredLab) {
			l.Apply(&fsm.Set{Key: "feature_level", Value: "7"})
			device, bystander := started(l.clientAt(0, 1, "192.0.2.7:40000")), started(l.clientAt(1, 2, "192.0.2.8:40000"))
			closed, present := device.rootAddr(), netip.MustParseAddrPort("198.51.100.77:443")
			if !usesClosed {
				closed, present = present, closed
			}
			device.sendPulse()
			device.live(time.Second)
			device.at = l.nodes[1]
			device.sendPulse()
			device.live(time.Second)
			if member := device.memberInLog(); member != 2 {
				t.Fatalf("the client is at member %d, want 2", member)
			}

			l.nodes[0].Root.ResetUsersOf([]netip.AddrPort{closed}, []netip.AddrPort{present})
			device.live(2 * time.Second)
			bystander.live(2 * time.Second)

			if reasons := device.reasons(); slices.Contains(reasons, "endpoint_closed") != usesClosed {
				t.Errorf("the client has the resets %v; want one for the endpoint: %t", reasons, usesClosed)
			}
			if reasons := bystander.reasons(); len(reasons) > 0 {
				t.Errorf("a client without that path has the resets %v", reasons)
			}
		})
	}
}
