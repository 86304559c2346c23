package services

import (
	"context"
	"time"

	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// Devices keep the root's tags for up to the window of the network, and filter their own frames with them. A device that the old tags cut
// off sends nothing, so it would get no credentials in return. After a change of the tags, the root therefore sends its credentials to all
// devices. It repeats that while the old tags are valid, because packets get lost and devices sleep.
const (
	retagTick     = 500 * time.Millisecond
	retagMinPause = 2 * timing.CredentialsGap * time.Millisecond
	retagMaxPause = time.Minute
	retagPerTick  = 2500 // devices
)

// retagDue reports whether the devices should get the root's credentials again. last is when they got them.
func (c *conf) retagDue(last, now time.Time) bool {
	if c.retagged.IsZero() || now.Sub(c.retagged) > c.EffectiveWindow() {
		return false
	}
	return last.Before(c.retagged) || now.Sub(last) >= min(max(last.Sub(c.retagged), retagMinPause), retagMaxPause)
}

// outdated is a device that may have old tags of the root.
type outdated struct {
	node   *node
	device vl1.Address
}

// retag sends new tags of the root to the devices of this member, until ctx ends.
func (s *Services) retag(ctx context.Context) {
	for wait.Tick(ctx, retagTick) {
		nodes := s.nodes.Load()
		if nodes == nil {
			continue
		}
		for _, n := range *nodes {
			if now := time.Now(); n.conf.Load().retagDue(n.retagSent, now) {
				n.retagSent = now
				n.retagDevices(ctx)
			}
		}
	}
}

func (n *node) retagDevices(ctx context.Context) {
	sent := 0
	for d := range n.View.State().Networks.Devices(n.id) {
		if !d.Authorized || !n.reaches(d.Address) {
			continue
		}
		select {
		case n.worker(d.Address).outdated <- outdated{n, d.Address}:
		case <-ctx.Done():
			return
		}
		if sent++; sent%retagPerTick == 0 && !wait.For(ctx, retagTick) {
			return
		}
	}
}

// retagDevice sends a device the root's credentials.
func (c *worker) retagDevice(o outdated) {
	c.now = wait.Millis()
	set, nodes := c.View.State().Networks, c.nodes.Load()
	if d, _ := c.flows.recall(set, o.node.id, o.device); d != nil && nodes != nil {
		c.sendCredentials(d, c.shared(set, *nodes, &d.id, o.node))
	}
}
