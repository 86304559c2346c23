package steering

import (
	"net/netip"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
)

// trialFor covers an offer of a standby, and the claim that follows it.
const trialFor = 15 * time.Second

// trial finds out why all clients of an endpoint are silent, although the probes of the other members get through. The clients may be
// switched off or slow, and then no other member would serve them better. So the member gives up only those of the roll call. If a firewall
// is the cause, they attach elsewhere, and none answers here.
type trial struct {
	clients *packetpath.Released
	until   time.Time
}

// followTrials closes each endpoint whose released clients do better at other members, and ends the trials that have a result.
func (c *endpointChecker) followTrials() {
	state := c.cluster.View().State()
	for endpoint, t := range c.trials {
		f := c.findings[endpoint]
		switch {
		case f.closed(), time.Now().After(t.until): // it can no longer change the verdict
		case t.clients.HasAnyAnswered():
			delete(c.desertedAt, endpoint)
		case 2*t.attachedElsewhere(state, c.cluster.ID(), endpoint) >= len(t.clients.Peers()):
			before := f.verdict
			f.close(fsm.EndpointNoClient, 0, c.now())
			c.logVerdict(endpoint, before)
			delete(c.desertedAt, endpoint)
			c.stranded = true
		default:
			continue
		}
		delete(c.trials, endpoint)
	}
}

func (t *trial) attachedElsewhere(state *fsm.State, self table.MemberID, endpoint netip.AddrPort) (n int) {
	var rec table.Record
	for _, peer := range t.clients.Peers() {
		if !state.PeerKeyless(peer, &rec) {
			continue
		}
		if at, isAttached := state.Attached(&rec, endpoint.Addr().Is6()); isAttached && at != self {
			n++
		}
	}
	return n
}
