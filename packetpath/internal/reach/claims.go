package reach

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// The tests of a network with a policy are read like a second policy, of claims. Devices and addresses that both treat alike are judged
// once, so the result is exact for any number of them.

// sample stands for all ends of connections that the policy and the claims treat alike.
type sample struct {
	name               string
	inPolicy, inClaims *policy.Party
	versions           ipVersions
	isOut              bool           // a device that is not authorized
	device             *policy.Device // nil: a service or hosts
	isHost             bool
	hasGateway         bool // hosts behind one certain gateway
}

// ipVersions has a bit for IPv4 and one for IPv6.
type ipVersions uint8

const bothVersions ipVersions = 3

func versionOf(ip netip.Addr) ipVersions {
	if ip.Is4() {
		return 1
	}
	return 2
}

func (s *sample) class() string {
	return fmt.Sprintf("%q %q %d", s.inPolicy.Roles(), s.inClaims.Roles(), s.versions)
}

func (s *sample) owner() string { return cmp.Or(s.inPolicy.Owner(), s.inClaims.Owner()) }

// trial judges the claims about one state of a network.
type trial struct {
	acl, claims *policy.ACL
	samples     []*sample
	ownPairs    [][2]*sample          // of devices that have one owner; one for each pair of classes
	unused      map[*policy.Word]bool // the words of claims that mean no device so far
	pairs       int                   // judged so far
}

func runAgainstPolicy(n *admin.Network, devices iter.Seq[*admin.Device]) (failures []Failure) {
	acl, _ := n.ACL() // one with a mistake allows nothing
	claims, errs := acl.Tests(n.Tests)
	t := &trial{acl: acl, claims: claims, unused: map[*policy.Word]bool{}}
	for m := range claims.Mentions {
		if m.Newcomer() != nil {
			t.unused[&m.Word] = true
		}
	}
	t.addDevices(n, devices)
	t.addServices()
	t.addHosts(nil)
	inventory := policy.NewInventory(acl.Network, func(yield func(*policy.Device) bool) {
		for d := range devices {
			if !d.Waiting && !yield(n.Subject(d)) {
				return
			}
		}
	})
	for i := range claims.Entries {
		e := &claims.Entries[i]
		if errs[e.Line-1] == nil {
			errs[e.Line-1] = claims.CheckEntry(e, inventory)
		}
		if errs[e.Line-1] == nil {
			errs[e.Line-1] = t.judge(i)
		}
	}
	for i, err := range errs {
		if err != nil {
			failures = append(failures, Failure{n.Tests[i], withoutPlace(err).Error()})
		}
	}
	return failures
}

func (t *trial) newSample(name string, at policy.Endpoint, versions ipVersions) *sample {
	return &sample{name: name, inPolicy: t.acl.Party(at), inClaims: t.claims.Party(at), versions: versions}
}

// addDevices keeps two devices of each class that have different owners, or none.
func (t *trial) addDevices(n *admin.Network, devices iter.Seq[*admin.Device]) {
	byClass, byOwner, paired := map[string][]*sample{}, map[string]map[string]*sample{}, map[[2]string]bool{}
	for d := range devices {
		if d.Waiting {
			continue
		}
		subject := n.Subject(d)
		s := t.newSample(label(d), policy.Endpoint{Device: subject}, 0)
		s.device, s.isOut = subject, !d.Authorized && !n.Public
		t.noteWords(s)
		for _, ip := range d.IPs {
			s.versions |= versionOf(ip.Addr())
		}
		if t.claims.NamesGateways() && t.acl.Network.IsGateway(subject) {
			t.addHosts(subject)
		}
		if s.isOut { // it counts only where a claim names it
			if t.claims.NamesDevice(subject) {
				t.samples = append(t.samples, s)
			}
			continue
		}
		class, owner := s.class(), s.owner()
		if known := byClass[class]; len(known) == 0 || len(known) == 1 && (owner == "" || known[0].owner() != owner) {
			byClass[class] = append(known, s)
			t.samples = append(t.samples, s)
		}
		if owner == "" {
			continue
		}
		for otherClass, other := range byOwner[owner] {
			if !paired[[2]string{class, otherClass}] {
				paired[[2]string{class, otherClass}] = true
				t.ownPairs = append(t.ownPairs, [2]*sample{s, other}, [2]*sample{other, s})
			}
		}
		if byOwner[owner] == nil {
			byOwner[owner] = map[string]*sample{}
		}
		byOwner[owner][class] = s
	}
	slices.SortStableFunc(t.ownPairs, func(a, b [2]*sample) int { // all members must give the same answer
		return cmp.Or(cmp.Compare(a[0].name, b[0].name), cmp.Compare(a[1].name, b[1].name))
	})
}

func (t *trial) noteWords(s *sample) {
	for w := range t.unused {
		if w.Means(s.device) && (!s.isOut || w.IsName()) {
			delete(t.unused, w)
		}
	}
}

func (t *trial) addServices() {
	for _, service := range t.acl.Network.Services {
		if len(service.Addresses) == 0 {
			continue
		}
		s := t.newSample(service.Name, policy.Endpoint{Service: service.Addresses[0]}, 0)
		for _, ip := range service.Addresses {
			s.versions |= versionOf(ip)
		}
		t.samples = append(t.samples, s)
	}
}

// addHosts adds the addresses behind one gateway, or behind any for nil.
func (t *trial) addHosts(gateway *policy.Device) {
	n := t.acl.Network
	addresses, suffix := n.Routed(), ""
	if gateway != nil {
		addresses, suffix = n.RoutedThrough(gateway), " through "+gateway.String()
	}
	sampleAt := func(ip netip.Addr) *sample {
		return t.newSample("", policy.Endpoint{Device: gateway, Host: ip}, versionOf(ip))
	}
	cuts := slices.Concat(t.acl.Cuts(), t.claims.Cuts())
	for _, hosts := range policy.Divide(addresses, cuts, func(ip netip.Addr) string { return sampleAt(ip).class() }) {
		s := sampleAt(hosts.Ranges()[0].From())
		s.name, s.isHost, s.hasGateway = n.HostsText(hosts)+suffix, true, gateway != nil
		t.samples = append(t.samples, s)
	}
}

// ends returns the samples on one side of a claim. A word that means no device yet gets devices that may join later, so that the test
// guards it, too. With withNewcomers, every word for a group gets them.
func (t *trial) ends(claim int, side *policy.Side, role policy.Role, withNewcomers bool) (all []*sample) {
	for _, s := range t.samples {
		if s.inClaims.Plays(claim, role) && (!s.isHost || s.hasGateway == (len(side.Through) > 0)) {
			all = append(all, s)
		}
	}
	for i := range side.Words {
		w := &side.Words[i].Word
		if d := w.Newcomer(); d != nil && (withNewcomers && !w.IsName() || t.unused[w]) {
			all = append(all, t.newSample("a new device of "+w.Text, policy.Endpoint{Device: d}, bothVersions))
		}
	}
	return all
}

func (t *trial) judge(claim int) error {
	e := &t.claims.Entries[claim]
	for _, m := range slices.Concat(e.From.Words, e.To.Words) {
		if m.Routed() && len(t.claims.Hosts(&m.Word).Ranges()) == 0 {
			return fmt.Errorf("no route leads to %s through a gateway", m.Text)
		}
	}
	for _, withNewcomers := range []bool{false, true} {
		senders, receivers := t.ends(claim, &e.From, policy.Sends, withNewcomers), t.ends(claim, &e.To, policy.Receives, withNewcomers)
		if judged, err := t.judgePairs(claim, senders, receivers); judged || err != nil {
			return err
		}
	}
	return errors.New("it is about no two devices that have addresses of one IP version, so it would always hold")
}

// judgePairs reports whether the claim is about any pair.
func (t *trial) judgePairs(claim int, senders, receivers []*sample) (judged bool, _ error) {
	e := &t.claims.Entries[claim]
	pairs := slices.Clone(t.ownPairs)
	t.pairs += len(senders)*len(receivers) + len(pairs)
	if t.pairs > maxFrames {
		return false, fmt.Errorf("the tests are about more than %d different pairs: test smaller groups", maxFrames)
	}
	for _, from := range senders {
		for _, to := range receivers {
			pairs = append(pairs, [2]*sample{from, to})
		}
	}
	for _, pair := range pairs {
		from, to := pair[0], pair[1]
		// A range with both versions of IP is tested in those that the other end has.
		otherVersion := (from.isHost || to.isHost) && from.versions&to.versions == 0 && !from.isOut && !to.isOut
		if from == to || otherVersion || !policy.Applies(claim, from.inClaims, to.inClaims) {
			continue
		}
		counts, err := t.contradiction(e, from, to)
		if err != nil {
			return true, err
		}
		judged = judged || counts
	}
	return judged, nil
}

// contradiction returns why a claim is false for a pair, or nil. A device that is not authorized counts only if the claim names it.
func (t *trial) contradiction(claim *policy.Entry, from, to *sample) (counts bool, _ error) {
	for i, s := range []*sample{from, to} {
		switch side := []*policy.Side{&claim.From, &claim.To}[i]; {
		case !s.isOut:
		case !side.NamesDevice(s.device):
			return false, nil
		case claim.Negated:
			return true, nil
		default:
			return true, fmt.Errorf("%s is not authorized", s.name)
		}
	}
	open, closed := t.acl.Passages(from.inPolicy, to.inPolicy, claim.Ports)
	switch {
	case claim.Negated && claim.ARP:
		return true, fmt.Errorf("arp from %s to %s passes (every policy lets it pass)", from.name, to.name)
	case claim.Negated && len(open) > 0:
		return true, fmt.Errorf("%s from %s to %s passes (%s)", firstFrame(open[0].Ports), from.name, to.name, &open[0])
	case claim.Negated:
		return true, nil
	case from.versions&to.versions == 0:
		const why = "a policy needs addresses that the network has assigned, and %s and %s have no pair of one IP version"
		return true, fmt.Errorf(why, from.name, to.name)
	case !closed.Empty():
		return true, fmt.Errorf("no sentence lets %s reach %s on %s", from.name, to.name, portsText(closed))
	}
	return true, nil
}
