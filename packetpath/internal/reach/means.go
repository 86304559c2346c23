package reach

import (
	"runtime"
	"slices"
	"sync"
	"weak"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// Means reports whether a word stands for a device: its name or address, the value of a tag, group=NAME, or everybody. It reads no other
// device. A word with a mistake stands for none: see [Word].
func Means(n *network.Network, word string, d *network.Device) bool {
	w, err := Word(n, word)
	return err == nil && w.Means(Device(d))
}

// Word returns the meaning of a word in a network, or why it has none.
func Word(n *network.Network, word string) (policy.Word, error) {
	d := derive(n)
	if d.policy != nil {
		return d.policy.Word(word)
	}
	return d.words.Word(word)
}

// Device returns what words can say about a device.
func Device(d *network.Device) *policy.Device {
	addresses := append(slices.Clip(d.Addresses), d.Shared...)
	return &policy.Device{Address: d.Address, Name: d.Name, Addresses: addresses, Tags: d.Tags, Groups: d.Groups(), Owner: d.Owner}
}

// IsGateway reports whether a route leads through a device.
func IsGateway(n *network.Network, d *network.Device) bool {
	return derive(n).words.IsGateway(Device(d))
}

// Root returns the root, which has the services of a network, as a device.
func Root(n *network.Network) *policy.Device { return &policy.Device{Root: true, Tags: n.ServiceTags} }

// Policy returns the policy of a network, or nil if it has rules. One that cannot be compiled, such as that of a later version,
// comes with the error, and drops every frame.
func Policy(n *network.Network) (*policy.ACL, error) {
	if n.Policy == "" {
		return nil, nil //nolint:nilnil // most networks have none
	}
	d := derive(n)
	return d.policy, d.mistake
}

// Claims returns the tests of a network, read as the sentences of a policy. Those that cannot be read so are left out.
func Claims(n *network.Network) *policy.ACL {
	claims, _ := readerOfTests(n).Tests(n.Tests)
	return claims
}

// readerOfTests returns a policy that has the words of a network, also if that has rules.
func readerOfTests(n *network.Network) *policy.ACL {
	d := derive(n)
	if d.policy != nil {
		return d.policy
	}
	return policy.DenyAll(d.words)
}

// RenamedTests returns the tests of a network with another word in place of the name of a device.
func RenamedTests(n *network.Network, name, word string) []string {
	reader := readerOfTests(n)
	if n.Policy != "" {
		return reader.RenamedTests(n.Tests, name, word)
	}
	renamed := make([]string, len(n.Tests))
	for i, test := range n.Tests {
		claims, _ := reader.Tests([]string{test}) // one with a mistake has no entries, and stays
		renamed[i] = claims.Renamed(test, name, word)
	}
	return renamed
}

// Rules returns the rules that a device gets.
func Rules(n *network.Network, d *network.Device) []byte {
	if n.Policy == "" {
		return n.Rules
	}
	rules, _ := derive(n).policy.RulesOf(Device(d)) // rules that do not fit are a flaw of the network
	return vl2.AppendRules(nil, rules)
}

// derived is what follows from the settings of a network.
type derived struct {
	words   *policy.Network
	policy  *policy.ACL // nil: the network has rules
	mistake error       // of the policy
}

// known has a *derived for each weak.Pointer to a network, for as long as the network is in memory. Networks are immutable.
var known sync.Map

func derive(n *network.Network) *derived {
	key := weak.Make(n)
	found, ok := known.Load(key)
	if !ok {
		if found, ok = known.LoadOrStore(key, recent.derive(n)); !ok {
			runtime.AddCleanup(n, func(key weak.Pointer[network.Network]) { known.Delete(key) }, key)
		}
	}
	return found.(*derived) //nolint:forcetypeassert // the map has nothing else
}

// deriving are the settings that [newDerived] reads.
const deriving = network.NetworkPolicy | network.NetworkPolicyLevel | network.NetworkTags | network.NetworkServices |
	network.NetworkServiceTags | network.NetworkRoutes | network.NetworkGatewayRoutes | network.NetworkAssign

// recent has the last policies that were compiled. One change meets its network as many copies: planned, tried, and applied.
var recent recentlyDerived

type recentlyDerived struct {
	mu      sync.Mutex
	entries [8]struct {
		id    vl2.NetworkID
		basis network.Basis
		*derived
	}
	next int // to be replaced
}

func (r *recentlyDerived) derive(n *network.Network) *derived {
	if n.Policy == "" {
		return newDerived(n)
	}
	basis := n.BasisOf(deriving)
	if d := r.find(n.ID, basis); d != nil {
		return d
	}
	d := newDerived(n)
	r.mu.Lock()
	defer r.mu.Unlock()
	e := &r.entries[r.next]
	e.id, e.basis, e.derived = n.ID, basis, d
	r.next = (r.next + 1) % len(r.entries)
	return d
}

func (r *recentlyDerived) find(id vl2.NetworkID, basis network.Basis) *derived {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.entries {
		if e.id == id && e.basis == basis {
			return e.derived
		}
	}
	return nil
}

func newDerived(n *network.Network) *derived {
	d := &derived{words: wordsOf(n)}
	if n.Policy == "" {
		return d
	}
	d.policy, d.mistake = policy.Load(n.Policy, n.PolicyLevel, d.words)
	if d.mistake != nil {
		d.policy = policy.DenyAll(d.words)
	}
	return d
}

// Tags converts the tags of a network for package policy.
func Tags(stored []network.Tag) (all []rules.Tag) {
	for _, t := range stored {
		tag := rules.Tag{ID: t.ID, Name: t.Name, HasDefault: t.HasDefault, Default: t.Default}
		for _, v := range t.Values {
			tag.Values = append(tag.Values, rules.Value{Name: v.Name, Value: v.Value, Flag: v.Flag})
		}
		all = append(all, tag)
	}
	return all
}

func wordsOf(n *network.Network) *policy.Network {
	words := &policy.Network{Tags: Tags(n.Tags), ServiceTags: n.ServiceTags}
	for i := range n.Services {
		words.Services = append(words.Services, policy.Service{Name: n.Services[i].Name, Addresses: n.Services[i].Addresses})
	}
	for _, r := range n.Routes {
		words.AddRoute(r.Target, r.Via)
	}
	for i := range n.GatewayRoutes {
		r := &n.GatewayRoutes[i]
		words.Routes = append(words.Routes, policy.Route{Target: r.Target, Through: r.Gateways(), Partial: len(r.For) > 0})
	}
	words.AddComputed(n.ID, n.RFC4193, n.SixPlane)
	return words
}
