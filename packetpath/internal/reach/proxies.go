package reach

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// A change of a few devices alters only the pairs that include one of them. For the other end of such a pair, one device can stand for
// all of its class that no word or route singles out. So the cost depends on the policy, and not on the number of devices.

// Proxy is a device that stands for itself, and perhaps for others that the network treats alike.
type Proxy struct {
	*network.Device
	Others int                       // the number of further devices
	All    iter.Seq[*network.Device] // the device and the others; nil: there are no others
}

// Each returns proxies for all devices of a network, one for each.
func Each(set *network.Set, n *network.Entry) iter.Seq[Proxy] {
	return func(yield func(Proxy) bool) {
		for d := range set.Devices(n.ID) {
			if !yield(Proxy{Device: d}) {
				return
			}
		}
	}
}

// Proxies returns proxies for all devices of a network, ascending by address. They suffice for the pairs that include a changed device,
// of which the caller passes the old and the new version. With forTests, they also suffice for the words of the tests.
func Proxies(set *network.Set, n *network.Entry, changed []*network.Device, forTests bool) iter.Seq[Proxy] {
	const leastBudget = 1000
	s := &selection{set: set, n: n, single: map[vl1.Address]*network.Device{}, budget: max(n.Devices, leastBudget)}
	s.classes = slices.Collect(set.Classes(n.ID))
	if !s.singleOut(changed, forTests) {
		return Each(set, n)
	}
	var all []Proxy
	taken := map[network.Class]int{}
	for _, d := range s.single {
		all = append(all, Proxy{Device: d})
		taken[set.ClassOf(d)]++
	}
	for _, class := range s.classes {
		all = append(all, s.proxiesOf(class, class.Len()-taken[class])...)
	}
	slices.SortFunc(all, func(a, b Proxy) int { return cmp.Compare(a.Address, b.Address) })
	return slices.Values(all)
}

// selection finds the devices for which no other one can stand.
type selection struct {
	set     *network.Set
	n       *network.Entry
	classes []network.Class
	single  map[vl1.Address]*network.Device
	budget  int // of lookups; beyond it, reading all devices is cheaper
}

// singleOut reports whether the remaining devices of each class are alike.
func (s *selection) singleOut(changed []*network.Device, forTests bool) bool {
	for _, d := range changed {
		s.addAddress(d.Address)
	}
	for _, r := range derive(s.n.Network).words.Routes {
		for _, a := range r.Through {
			s.addAddress(a)
		}
		if holder, isHeld := s.set.Holder(s.n.ID, r.Via); isHeld && r.Via.IsValid() {
			s.addAddress(holder)
		}
		for _, a := range s.set.Sharers(s.n.ID, r.Via) {
			s.addAddress(a)
		}
	}
	acl, _ := Policy(s.n.Network) // one with a mistake has no words
	if acl == nil {
		return s.singleOutForRules(forTests)
	}
	lists := []*policy.ACL{acl}
	if forTests {
		claims := Claims(s.n.Network)
		if comparesOwners(claims) { // the pairs of every owner count
			return false
		}
		lists = append(lists, claims)
	}
	names, people := map[string]bool{}, map[string]bool{}
	for _, list := range lists {
		for m := range list.Mentions {
			s.noteWord(&m.Word, names, people)
		}
	}
	if comparesOwners(acl) {
		for _, d := range changed {
			people[d.Owner] = true
		}
	}
	return s.addNames(maps.Keys(names)) && s.addPeople(people)
}

func (s *selection) noteWord(w *policy.Word, names, people map[string]bool) {
	names[policy.Fold(w.Text)] = true // a device with this name makes any other word ambiguous
	switch w.Kind {
	case policy.Named:
		names[w.Name] = true
	case policy.Addressed:
		s.addAddress(w.Newcomer().Address)
	default:
		for _, person := range w.People() {
			people[person] = true
		}
	}
}

func comparesOwners(acl *policy.ACL) bool {
	return acl.Party(policy.Endpoint{Device: &policy.Device{Owner: "anybody"}}).Owner() != ""
}

func (s *selection) singleOutForRules(forTests bool) bool {
	if slices.ContainsFunc(storedRules(s.n.Network), isSelective) {
		return false
	}
	if !forTests {
		return true
	}
	var names []string
	for _, test := range s.n.Tests {
		claims, _ := Parse(test) // one with a mistake names nothing
		for _, c := range claims {
			names = append(names, c.words()...)
		}
	}
	return s.addNames(slices.Values(names))
}

func (s *selection) addAddress(a vl1.Address) {
	if d, known := s.set.Device(s.n.ID, a); known {
		s.single[a] = d
	}
}

// addNames takes folded names and addresses. It reports whether the budget was enough.
func (s *selection) addNames(names iter.Seq[string]) bool {
	for name := range names {
		if a, err := vl1.ParseAddress(name); err == nil {
			s.addAddress(a)
		}
		for d := range s.set.CalledLike(s.n.ID, name) {
			s.budget--
			if policy.Fold(d.Name) == name {
				s.single[d.Address] = d
			}
		}
		if s.budget < 0 {
			return false
		}
	}
	return true
}

// addPeople reports whether the budget was enough.
func (s *selection) addPeople(people map[string]bool) bool {
	delete(people, "")
	if len(people)*len(s.classes) > s.budget {
		return false
	}
	for person := range people {
		for _, class := range s.classes {
			for d := range class.OwnedLike(person) {
				s.single[d.Address] = d
			}
		}
	}
	return true
}

// proxiesOf returns up to two proxies for the count devices of a class that are not singled out. Two are needed for a pair within it.
func (s *selection) proxiesOf(class network.Class, count int) (two []Proxy) {
	if count == 0 {
		return nil
	}
	for d := range s.remaining(class, nil) {
		if len(two) == 1 {
			return append(two, Proxy{d, count - 2, s.remaining(class, two[0].Device)})
		}
		two = append(two, Proxy{Device: d})
	}
	return two
}

// remaining yields the devices of a class that are not singled out, except one, which may be nil.
func (s *selection) remaining(class network.Class, except *network.Device) iter.Seq[*network.Device] {
	return func(yield func(*network.Device) bool) {
		for d := range class.Devices() {
			if d != except && s.single[d.Address] == nil && !yield(d) {
				return
			}
		}
	}
}
