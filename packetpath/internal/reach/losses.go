package reach

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"math/big"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// Version is a network before or after a change.
type Version struct {
	Stored   *network.Network
	Network  *admin.Network
	Describe func(*network.Device) *admin.Device
}

// Loss says that some devices no longer reach something.
type Loss struct {
	Text    string
	Device  vl1.Address // the first of them; 0: they are machines behind a gateway
	Devices int
}

// maxKinds limits the kinds of devices, which are compared in pairs.
const maxKinds = 400

// Losses returns who loses whom from one version of a network to the next. devices yields those that are in both. Policies are compared
// exactly. Rules are tried with one port of each range that either version tells apart, and one device of each set of tags.
func Losses(before, after Version, devices iter.Seq2[*network.Device, *network.Device]) (all []Loss, complete bool) {
	c := &comparison{versions: [2]*judged{newJudged(before), newJudged(after)}, complete: true}
	c.choosePorts()
	c.addDevices(devices)
	c.addMachines()
	for _, g := range merge(c.groups()) {
		all = append(all, c.describe(g))
	}
	return all, c.complete
}

// judged is a version with what decides in it.
type judged struct {
	Version
	policy    *policy.Compiled // nil: it has rules
	allowed   []*big.Int       // by each sentence: a bit for each of [comparison.ports]
	explainer *admin.Explainer
}

func newJudged(v Version) *judged {
	j := &judged{Version: v}
	if j.policy, _ = Policy(v.Stored); j.policy == nil { // a policy with a mistake is closed
		j.explainer = v.Network.Explainer()
	}
	return j
}

// kind stands for devices that both versions treat alike, or for a service, or for the machines in a range.
type kind struct {
	number    int
	names     []string // the first few
	count     int
	first     vl1.Address // 0: it is no device
	neverAsks bool
	samples   [2]*admin.Device // before and after
	roles     [2][]policy.Role
}

type comparison struct {
	versions [2]*judged
	ports    []policy.Ports // all of them, in ranges that no sentence divides
	kinds    []*kind
	devices  int
	frames   int // judged by rules so far
	complete bool
}

func (c *comparison) choosePorts() {
	var named []policy.Ports
	for _, v := range c.versions {
		if v.policy == nil {
			named = append(named, portsOfRules(v.Network.Rules)...)
		}
		for i := 0; v.policy != nil && i < len(v.policy.Sentences); i++ {
			named = append(named, v.policy.Sentences[i].Ports...)
		}
	}
	for _, protocol := range []string{policy.TCP, policy.UDP} {
		cuts := []int{1, math.MaxUint16 + 1}
		for _, p := range named {
			if p.Protocol == protocol {
				cuts = append(cuts, max(int(p.First), 1), int(p.Last)+1)
			}
		}
		cuts = slices.Compact(slices.Sorted(slices.Values(cuts)))
		for i := range len(cuts) - 1 {
			c.ports = append(c.ports, policy.Ports{Protocol: protocol, First: uint16(cuts[i]), Last: uint16(cuts[i+1] - 1)})
		}
	}
	c.ports = append(c.ports, policy.Ports{Protocol: policy.ICMP})
	for _, v := range c.versions {
		for i := 0; v.policy != nil && i < len(v.policy.Sentences); i++ {
			v.allowed = append(v.allowed, c.portsWith(v.policy.Sentences[i].Allows))
		}
	}
}

func portsOfRules(rules []vl2.Rule) (all []policy.Ports) {
	for i := range rules {
		if r := &rules[i]; r.Type == vl2.MatchDestPort {
			for _, protocol := range []string{policy.TCP, policy.UDP} {
				all = append(all, policy.Ports{Protocol: protocol, First: uint16(r.From), Last: uint16(r.To)})
			}
		}
	}
	return all
}

func (c *comparison) portsWith(has func(policy.Ports) bool) *big.Int {
	bits := new(big.Int)
	for i, p := range c.ports {
		if has(p) {
			bits.SetBit(bits, i, 1)
		}
	}
	return bits
}

// namedPerLoss is how many devices a loss names.
const namedPerLoss = 4

func (c *comparison) addDevices(devices iter.Seq2[*network.Device, *network.Device]) {
	kinds := map[string]*kind{}
	for was, is := range devices {
		pair, key := [2]*network.Device{was, is}, []byte(nil)
		var roles [2][]policy.Role
		for i, v := range c.versions {
			if v.policy == nil {
				key = fmt.Append(key, pair[i].Tags, pair[i].Capabilities)
				continue
			}
			roles[i] = v.policy.Roles(Device(pair[i]))
			for _, role := range roles[i] {
				key = append(key, byte(role))
			}
		}
		c.devices++
		k := kinds[string(key)]
		if k == nil && len(kinds) == maxKinds {
			c.complete = false
			continue
		}
		if k == nil {
			samples := [2]*admin.Device{c.versions[0].Describe(was), c.versions[1].Describe(is)}
			k = &kind{number: len(c.kinds), first: is.Address, roles: roles, samples: samples}
			kinds[string(key)], c.kinds = k, append(c.kinds, k)
		}
		if k.count++; k.count <= namedPerLoss {
			k.names = append(k.names, cmp.Or(strings.TrimSpace(was.Name), was.Address.String()))
		}
	}
}

// addMachines adds the services and the routed ranges that both versions have. Other effects tell of those that go away.
func (c *comparison) addMachines() {
	before := c.versions[0]
	for _, s := range before.Network.Services {
		c.addMachine(s.Name, true, func(n *admin.Network) (*admin.Device, bool) { return n.ServiceDevice(s.Name, n.ID.Controller()) })
	}
	var ranges []string
	if before.policy != nil {
		for _, w := range before.policy.Words() {
			if w.Routed() && w.Range.Bits() > 1 {
				ranges = append(ranges, w.Text)
			}
		}
	}
	for _, r := range before.Network.Words().Routes {
		ranges = append(ranges, map[bool]string{true: r.Target.String(), false: "the internet"}[r.Target.Bits() > 1])
	}
	for _, text := range slices.Compact(slices.Sorted(slices.Values(ranges))) {
		// Behind a gateway that masquerades, no machine asks, though rules would let it.
		c.addMachine(text, before.policy == nil, func(n *admin.Network) (*admin.Device, bool) { return n.RoutedDevice(text) })
	}
}

func (c *comparison) addMachine(name string, neverAsks bool, find func(*admin.Network) (*admin.Device, bool)) {
	k := &kind{number: len(c.kinds), names: []string{name}, count: 1, neverAsks: neverAsks}
	for i, v := range c.versions {
		d, ok := find(v.Network)
		if !ok || len(d.IPs) == 0 {
			return
		}
		if k.samples[i] = d; v.policy != nil {
			k.roles[i] = v.policy.RolesAt(v.Network.Subject(d), d.IPs[0].Addr())
		}
	}
	c.kinds = append(c.kinds, k)
}

// groups returns the losers of each kind, apart by what they lose of it.
func (c *comparison) groups() (all []*group) {
	for _, to := range c.kinds {
		byPorts := map[string]*group{}
		for _, from := range c.kinds {
			if from.neverAsks || from == to && from.count == 1 {
				continue
			}
			if c.frames > maxFrames {
				c.complete = false
				return all
			}
			had := c.reached(0, from, to)
			if had.BitLen() == 0 {
				continue
			}
			ports, loses := c.describeLoss(had, c.reached(1, from, to))
			if loses && byPorts[ports] == nil {
				byPorts[ports] = &group{lost: []*kind{to}, ports: ports}
				all = append(all, byPorts[ports])
			}
			if loses {
				byPorts[ports].losers = append(byPorts[ports].losers, from)
			}
		}
	}
	return all
}

// reached returns the ports on which one kind reaches another in a version.
func (c *comparison) reached(version int, from, to *kind) *big.Int {
	v := c.versions[version]
	if v.policy == nil {
		c.frames += len(c.ports)
		return c.portsWith(func(p policy.Ports) bool {
			verdicts, err := v.explainer.Explain(from.samples[version], to.samples[version], framesOf(p)[:1])
			return err == nil && verdicts[0].Passes
		})
	}
	bits := new(big.Int)
	for i, role := range from.roles[version] {
		if role&policy.Sends != 0 && to.roles[version][i]&policy.Receives != 0 {
			bits.Or(bits, v.allowed[i])
		}
	}
	return bits
}
