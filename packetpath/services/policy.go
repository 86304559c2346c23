package services

import (
	"sync"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// policyTags remembers the tags that a policy gives devices, so that they are not derived again for each frame.
type policyTags struct {
	policy *policy.ACL

	mu      sync.RWMutex // guards devices
	devices map[vl1.Address]derivedTags
}

type derivedTags struct {
	from *network.Device // immutable, so it is outdated if the device has another record
	tags map[uint32]uint32
}

// maxPolicyTags bounds the memory for devices that have left.
const maxPolicyTags = 1 << 16

func policyRules(n *network.Network, p *policy.ACL) rules {
	all, _ := p.RulesOf(reach.Root(n)) // rules that do not fit are a flaw of the network
	return rules{
		all: all, rootTags: tagMap(p.TagsOf(reach.Root(n))),
		derived: &policyTags{policy: p, devices: map[vl1.Address]derivedTags{}},
	}
}

func (p *policyTags) of(d *network.Device) map[uint32]uint32 {
	p.mu.RLock()
	known := p.devices[d.Address]
	p.mu.RUnlock()
	if known.from == d {
		return known.tags
	}
	tags := tagMap(p.policy.TagsOf(reach.Device(d)))
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.devices) >= maxPolicyTags {
		clear(p.devices)
	}
	p.devices[d.Address] = derivedTags{d, tags}
	return tags
}

func tagMap(tags []vl2.Tag) map[uint32]uint32 {
	m := make(map[uint32]uint32, len(tags))
	for _, t := range tags {
		m[t.ID] = t.Value
	}
	return m
}
