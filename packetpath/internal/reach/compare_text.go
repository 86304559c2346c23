package reach

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"go4.org/netipx"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// group is one sentence about gains or losses. Its kinds are ascending by number.
type group struct {
	senders, targets []*kind
	ports            string // what follows the names
}

func (g *group) key() string {
	key := []byte(g.ports)
	for _, k := range g.senders {
		key = fmt.Append(key, " #", k.number)
	}
	return string(key)
}

// withTarget returns the group with its target among the senders. That is as true, because no device reaches itself through the network.
func (g *group) withTarget() *group {
	to := g.targets[0]
	if to.count > 1 || to.first == 0 {
		return g
	}
	senders := append(slices.Clone(g.senders), to)
	slices.SortFunc(senders, func(a, b *kind) int { return a.number - b.number })
	return &group{senders, g.targets, g.ports}
}

// merge joins the groups that have the same senders and ports.
func merge(groups []*group) (merged []*group) {
	alike := map[string]int{}
	for _, g := range groups {
		alike[g.withTarget().key()]++
	}
	byKey := map[string]*group{}
	for _, g := range groups {
		if wider := g.withTarget(); alike[wider.key()] > 1 {
			g = wider
		}
		if first := byKey[g.key()]; first != nil {
			first.targets = append(first.targets, g.targets...)
		} else {
			byKey[g.key()], merged = g, append(merged, g)
		}
	}
	return merged
}

var verbs = [...]string{gain: "can now reach", loss: "can no longer reach"}

// describe returns the sentences about gains, or those about losses.
func (c *comparison) describe(groups []*group, direction int) (all []Change) {
	verb, most := verbs[direction], [...]int{gain: math.MaxInt, loss: namedPerChange}[direction]
	groups = merge(groups)
	for _, g := range groups {
		change := Change{Device: g.senders[0].first}
		for _, k := range g.senders {
			change.Devices += k.count
		}
		whom := c.names(g.targets, most)
		others := slices.DeleteFunc(slices.Clone(g.targets), func(k *kind) bool { return slices.Contains(g.senders, k) })
		if len(g.targets)-len(others) == len(g.senders) {
			whom = append([]string{"each other"}, c.names(others, most)...)
		}
		who := c.names(g.senders, most)
		change.Text = fmt.Sprintf("%s %s %s%s", enumerate(who, len(who)), verb, enumerate(whom, len(whom)), g.ports)
		if c.versions[0].policy != nil || c.versions[1].policy != nil {
			change.Reach = c.summarize(g, direction)
		}
		all = append(all, change)
	}
	c.addWarnings(groups, all, direction)
	return all
}

// names returns up to most devices of some kinds, and then all services and ranges.
func (c *comparison) names(kinds []*kind, most int) []string {
	machines, ofDevices := c.machines(kinds), devicesAmong(kinds)
	count := deviceCount(ofDevices)
	if count == c.devices && count > namedPerChange {
		return append([]string{fmt.Sprintf("all %d devices", count)}, machines...)
	}
	var devices []string
	for _, k := range ofDevices {
		devices = append(devices, namesOf(k.members, most)...)
	}
	if count > most {
		devices = append(devices[:most-1], fmt.Sprintf("%d more devices", count-most+1))
	}
	return append(devices, machines...)
}

func devicesAmong(kinds []*kind) []*kind {
	return slices.DeleteFunc(slices.Clone(kinds), func(k *kind) bool { return k.first == 0 })
}

func deviceCount(kinds []*kind) (count int) {
	for _, k := range kinds {
		count += k.count
	}
	return count
}

// machines returns the services and the ranges among some kinds.
func (c *comparison) machines(kinds []*kind) (machines []string) {
	hosts := map[string]*netipx.IPSetBuilder{}
	for _, k := range kinds {
		switch {
		case k.hosts != nil:
			if hosts[k.through] == nil {
				hosts[k.through] = new(netipx.IPSetBuilder)
			}
			hosts[k.through].AddSet(k.hosts)
		case k.first == 0:
			machines = append(machines, k.service)
		}
	}
	for _, gateway := range slices.Sorted(maps.Keys(hosts)) {
		set, _ := hosts[gateway].IPSet() // sets add no invalid range
		text := c.versions[1].words.HostsText(set)
		if gateway != "" {
			text += " through " + gateway
		}
		machines = append(machines, text)
	}
	return machines
}

// namesOf returns the names of up to most devices. Only here are the devices read that a proxy stands for.
func namesOf(members []member, most int) (names []string) {
	var found []*network.Device
	for _, m := range members[:min(len(members), most)] {
		if m.Others == 0 {
			found = append(found, m.Device)
			continue
		}
		first := len(found)
		for d := range m.All {
			found = append(found, d)
			if len(found)-first == most {
				break
			}
		}
	}
	slices.SortFunc(found, func(a, b *network.Device) int { return cmp.Compare(a.Address, b.Address) })
	for _, d := range found[:min(len(found), most)] {
		names = append(names, cmp.Or(strings.TrimSpace(d.Name), d.Address.String()))
	}
	return names
}

const onAllPorts = " on all ports"

// gainText returns what follows the name of a target that is gained, or nil.
func (c *comparison) gainText(had, has policy.PortSet) *string {
	switch gained := has.Minus(had); {
	case gained.Empty():
		return nil
	case has.Contains(c.all):
		return new(onAllPorts)
	default:
		return new(" on " + enumerate(gained.Texts(), 0))
	}
}

// lossText returns what follows the name of a target that is lost, or nil.
func (c *comparison) lossText(had, has policy.PortSet) *string {
	switch lost := had.Minus(has); {
	case lost.Empty():
		return nil
	case lost.Contains(c.all):
		return new("")
	case had.Contains(c.all):
		return new(", except on " + portsText(has))
	default:
		return new(" on " + portsText(lost))
	}
}

func portsText(ports policy.PortSet) string {
	const most = 6
	texts := ports.Texts()
	return enumerate(texts[:min(len(texts), most)], len(texts))
}

// enumerate returns "a, b and c", or "a, b and 5 more" if there are more than it has.
func enumerate(some []string, count int) string {
	if count > len(some) {
		some = append(slices.Clip(some), fmt.Sprintf("%d more", count-len(some)))
	}
	if last := len(some) - 1; last > 0 {
		return strings.Join(some[:last], ", ") + " and " + some[last]
	}
	return some[0]
}
