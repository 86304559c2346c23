package reach

import (
	"fmt"
	"math"
	"math/big"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/vl2/policy"
)

// group is one sentence about losses. Its kinds are ascending by number.
type group struct {
	losers, lost []*kind
	ports        string // what follows the names
}

func (g *group) key() string {
	key := []byte(g.ports)
	for _, k := range g.losers {
		key = fmt.Append(key, " #", k.number)
	}
	return string(key)
}

// withLost returns the group with the lost device among the losers. That is as true, because no device reaches itself through the network.
func (g *group) withLost() *group {
	to := g.lost[0]
	if to.count > 1 || to.first == 0 {
		return g
	}
	losers := append(slices.Clone(g.losers), to)
	slices.SortFunc(losers, func(a, b *kind) int { return a.number - b.number })
	return &group{losers, g.lost, g.ports}
}

// merge joins the groups that have the same losers and ports.
func merge(groups []*group) (merged []*group) {
	alike := map[string]int{}
	for _, g := range groups {
		alike[g.withLost().key()]++
	}
	byKey := map[string]*group{}
	for _, g := range groups {
		if wider := g.withLost(); alike[wider.key()] > 1 {
			g = wider
		}
		if first := byKey[g.key()]; first != nil {
			first.lost = append(first.lost, g.lost...)
		} else {
			byKey[g.key()], merged = g, append(merged, g)
		}
	}
	return merged
}

func (c *comparison) describe(g *group) Loss {
	loss, verb := Loss{Device: g.losers[0].first}, "lose"
	for _, k := range g.losers {
		loss.Devices += k.count
	}
	if loss.Devices == 1 {
		verb = "loses"
	}
	whom := c.names(g.lost)
	others := slices.DeleteFunc(slices.Clone(g.lost), func(k *kind) bool { return slices.Contains(g.losers, k) })
	if len(g.lost)-len(others) == len(g.losers) {
		whom = append([]string{"each other"}, c.names(others)...)
	}
	who := c.names(g.losers)
	loss.Text = fmt.Sprintf("%s %s %s%s", enumerate(who, len(who)), verb, enumerate(whom, len(whom)), g.ports)
	return loss
}

// names returns the first few devices of some kinds, and then all services and ranges.
func (c *comparison) names(kinds []*kind) []string {
	var devices, machines []string
	count := 0
	for _, k := range kinds {
		if k.first == 0 {
			machines = append(machines, k.names...)
		} else {
			devices, count = append(devices, k.names...), count+k.count
		}
	}
	switch {
	case count == c.devices && count > namedPerLoss:
		devices = []string{fmt.Sprintf("all %d devices", count)}
	case count > namedPerLoss:
		devices = append(devices[:namedPerLoss-1], fmt.Sprintf("%d more devices", count-namedPerLoss+1))
	}
	return append(devices, machines...)
}

// describeLoss returns what follows the name of the one who is lost.
func (c *comparison) describeLoss(had, has *big.Int) (text string, loses bool) {
	lost := new(big.Int).AndNot(had, has)
	hadAll := new(big.Int).Add(had, big.NewInt(1)).BitLen() > len(c.ports)
	switch {
	case lost.BitLen() == 0:
		return "", false
	case hadAll && has.BitLen() == 0:
		return "", true
	case hadAll:
		return ", except on " + c.portsText(has), true
	}
	return " on " + c.portsText(lost), true
}

func (c *comparison) portsText(bits *big.Int) string {
	var joined []policy.Ports
	for i, p := range c.ports {
		switch last := len(joined) - 1; {
		case bits.Bit(i) == 0:
		case last >= 0 && joined[last].Protocol == p.Protocol && joined[last].Last+1 == p.First:
			joined[last].Last = p.Last
		default:
			joined = append(joined, p)
		}
	}
	var texts []string
	for _, p := range joined {
		if p.First == 1 && p.Last == math.MaxUint16 {
			p.First = 0
		}
		texts = append(texts, p.String())
	}
	const most = 6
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
