package netadmin

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// A reference keeps its meaning: it follows a rename, and what it names is not given to another device.

// ErrNameTaken is wrapped when a device cannot return, because another one has its name, and it would reach more under a new name.
var ErrNameTaken = errors.New("another device has its name, and the policy limits it by that name")

// routeNames reports whether a route has the name of a device among its words.
func routeNames(n *network.Network, name string) bool {
	return slices.ContainsFunc(n.GatewayRoutes, func(r network.GatewayRoute) bool {
		return slices.ContainsFunc(r.Words(), func(word string) bool { return isNameOf(n, word, name) })
	})
}

func isNameOf(n *network.Network, word, name string) bool {
	w, err := reach.Word(n, word)
	return err == nil && w.Kind == policy.Named && w.Name == policy.Fold(name)
}

// refersToName reports whether the policy, a test or a route has the name of a device.
func refersToName(n *network.Network, name string) bool {
	if name == "" {
		return false
	}
	folded := policy.Fold(name)
	hasName := func(acl *policy.ACL) bool {
		for m := range acl.Mentions {
			if m.Kind == policy.Named && m.Name == folded {
				return true
			}
		}
		return false
	}
	if p, _ := reach.Policy(n); p != nil && hasName(p) { // one with a mistake names nothing
		return true
	}
	mayHaveName := func(test string) bool { return strings.Contains(policy.Fold(test), folded) } // spares most renames the parser
	return (slices.ContainsFunc(n.Tests, mayHaveName) && hasName(reach.Claims(n))) || routeNames(n, name)
}

// hasOtherName reports whether a device has come, has gone, or is called otherwise.
func (d changedDevice) hasOtherName() bool {
	return d.was == nil || d.is == nil || (d.was.Name != d.is.Name && policy.Fold(d.was.Name) != policy.Fold(d.is.Name))
}

// called returns the devices that have a name after the change.
func (r *review) called(c *changedNetwork, name string) []*network.Device {
	if c.named == nil {
		c.named = &deviceNames{set: r.after, id: c.id}
	}
	return c.named.called(name)
}

// keepNamesWithTheirDevices refuses to give a second device a name that the policy, a route or a record has for another one. A device
// that returns may find that its name has gone to its replacement. An operator is warned of that, but nobody would be after an invitation,
// a sign-in or the request of a front end.
func (r *review) keepNamesWithTheirDevices() guard.Finding {
	for c, d := range r.devices {
		returnsUnseen := d.admits() && r.comesBy(guard.Invitation, guard.SignIn, guard.FrontEnd)
		if r.comesBy(guard.Restore) || c.old == nil || d.is == nil || (!d.hasOtherName() && !returnsUnseen) {
			continue
		}
		other := cmp.Or(r.holderInRecords(c, d), r.holderInWords(c, d))
		switch {
		case other == nil: // the name is free
		case r.isByOperator():
			why := fmt.Sprintf("the policy, a route or a DNS record has the name %s, which means %s", d.is.Name, other.Label())
			return refuse(why, "choose another name, or first block or forget that device; for several devices, use a tag")
		default:
			next := *d.is
			next.Name, _ = (&Admission{Name: d.is.Name}).FreeName(r.after, c.n.Network)
			if r.widensIn(c)(d.is, &next) {
				return guard.Finding{Refusal: fmt.Errorf("%s: %w", d.is.Label(), ErrNameTaken)}
			}
			var a amendment
			a.set(&next, network.DeviceName)
			a.tell("name-in-use", &next, "has a new name, because %s means %s now", d.is.Name, other.Label())
			return a.finding()
		}
	}
	return guard.Finding{}
}

// holderInWords returns another device that the policy or a route means by the name of a device, or nil. An author who writes the policy
// in the same change means all devices with that name.
func (r *review) holderInWords(c *changedNetwork, d changedDevice) *network.Device {
	if !refersToName(c.n.Network, d.is.Name) || r.networkFields(c.id)&network.NetworkPolicy != 0 {
		return nil
	}
	for _, other := range r.called(c, d.is.Name) {
		was := r.before.DeviceOrEmpty(c.id, other.Address)
		if other != d.is && other.Authorized && policy.Fold(was.Name) == policy.Fold(d.is.Name) {
			return other
		}
	}
	return nil
}

// holderInRecords returns the device that loses the target of a record to this one, or nil. Of two with one name, DNS takes the older.
func (r *review) holderInRecords(c *changedNetwork, d changedDevice) *network.Device {
	if !names.RecordsLeadTo(c.old.Network, d.is.Name) || names.Holder(r.after, c.n.Network, d.is.Name) != d.is {
		return nil
	}
	was := names.Holder(r.before, c.old.Network, d.is.Name)
	if was == nil || was.Address == d.is.Address {
		return nil
	}
	if is := r.after.DeviceOrEmpty(c.id, was.Address); is.Authorized && is.Name == was.Name {
		return is
	}
	return nil
}

// followRenamesInRecords keeps the DNS records that lead to a device at that device. If the same change gives its old name to another
// one, that is a replacement, and they stay. A file has its own records.
func (r *review) followRenamesInRecords() (f guard.Finding) {
	for _, c := range r.networks {
		if !c.stays() || !r.isByOperator() || r.comesBy(guard.File) {
			continue
		}
		next := *c.n.Network
		for _, d := range c.devices {
			if !d.staysIn() || d.was.Name == d.is.Name || !names.RecordsLeadTo(&next, d.was.Name) {
				continue
			}
			heir := names.Holder(r.after, c.n.Network, d.was.Name)
			isReplaced := heir != nil && r.before.DeviceOrEmpty(c.id, heir.Address).Name != heir.Name
			if isReplaced || names.Holder(r.before, c.old.Network, d.was.Name) != d.was {
				continue
			}
			next.Records = names.FollowingRename(r.after, &next, d.was.Name, d.is)
			text := fmt.Sprintf("the DNS records that led to %s follow the new name of %s", d.was.Name, d.is.Label())
			f.Effects = append(f.Effects, admin.Effect{Kind: "name-followed", Text: text, Device: d.is.Address, Devices: 1, Minor: true})
		}
		if !slices.Equal(next.Records, c.n.Records) {
			change := network.Change{Set: network.NetworkRecords | network.NetworkRevision, To: next}
			f.Amendment = append(f.Amendment, &fsm.Network{Change: change})
		}
	}
	return f
}

// followRenames puts the new name of a device into the policy, the tests and the routes. If the same change gives the old name to another
// device, that is a replacement, and they stay.
func (r *review) followRenames() (f guard.Finding) {
	for _, c := range r.networks {
		if !c.stays() || !r.isByOperator() {
			continue
		}
		next := c.n.Network
		for _, d := range c.devices {
			isRenamed := d.was != nil && d.is != nil && d.hasOtherName()
			if !isRenamed || !refersToName(next, d.was.Name) || r.leavesNameToOther(c, d) {
				continue
			}
			if r.comesBy(guard.File) { // the network must be as the file says
				if routeNames(next, d.was.Name) {
					return refuse(fmt.Sprintf("%s gets another name, but a route still has the old one", d.was.Label()),
						"write the new name in the route, too")
				}
				continue
			}
			renamed, word := withNewName(next, d, len(r.called(c, d.is.Name)) == 1)
			if renamed.BasisOf(referring) != next.BasisOf(referring) {
				text := fmt.Sprintf("the policy and the routes follow the new name: they now have %s in place of %s", word, d.was.Name)
				f.Effects = append(f.Effects, admin.Effect{Kind: "name-followed", Text: text, Device: d.is.Address, Devices: 1, Minor: true})
				next = renamed
			}
		}
		if next != c.n.Network {
			f.Amendment = append(f.Amendment, referenceChange(c.n.Network, next))
		}
	}
	return f
}

// leavesNameToOther reports whether the old name of a renamed device must go on meaning another one. A former device that is shut out
// does not hold the name, unless it can return without an operator, and would then reach more.
func (r *review) leavesNameToOther(c *changedNetwork, d changedDevice) bool {
	return slices.ContainsFunc(r.called(c, d.was.Name), func(other *network.Device) bool {
		isFormer := other.ShutOut() && r.before.DeviceOrEmpty(c.id, other.Address).Name == other.Name
		if !d.staysIn() || !isFormer {
			return true
		}
		nameless := *other
		nameless.Name = ""
		return other.Lapsed && reach.Widens(c.n.Network, other, &nameless)
	})
}

// referring are the settings that can have the name of a device.
const referring = network.NetworkPolicy | network.NetworkTests | network.NetworkGatewayRoutes

// referenceChange sets only what differs, because each field has its feature level.
func referenceChange(n, next *network.Network) fsm.Command {
	change := network.Change{Set: network.NetworkRevision, To: *next}
	for _, field := range []network.Fields{network.NetworkPolicy, network.NetworkTests, network.NetworkGatewayRoutes} {
		if n.BasisOf(field) != next.BasisOf(field) {
			change.Set |= field
		}
	}
	return &fsm.Network{Change: change}
}

// withNewName returns a network in which a word for a device takes the place of its old name. That word is the new name if it means this
// device alone, and otherwise its address.
func withNewName(n *network.Network, d changedDevice, isUnique bool) (next *network.Network, word string) {
	if isUnique && d.is.Name != "" && isNameOf(n, d.is.Name, d.is.Name) {
		spellings := []string{d.is.Name}
		if n.Policy != "" { // the tests of rules have no quotes
			spellings = append(spellings, `"`+d.is.Name+`"`)
		}
		for _, inPolicy := range spellings {
			if next := withWords(n, d.was.Name, inPolicy, d.is.Name); meansTheSame(n, next, d) {
				return next, d.is.Name
			}
		}
	}
	address := d.is.Address.String()
	return withWords(n, d.was.Name, address, address), address
}

// withWords returns a network with other words in place of the name of a device.
func withWords(n *network.Network, name, inPolicy, inRoutes string) *network.Network {
	next := *n
	next.Tests = reach.RenamedTests(n, name, inPolicy)
	if p, err := reach.Policy(n); p != nil && err == nil {
		next.Policy = p.Renamed(n.Policy, name, inPolicy)
	}
	replace := func(word string) string {
		if isNameOf(n, word, name) {
			return inRoutes
		}
		return word
	}
	next.GatewayRoutes = each(n.GatewayRoutes, func(r network.GatewayRoute) network.GatewayRoute {
		r.For, r.Inside, r.Outside = each(r.For, replace), each(r.Inside, replace), each(r.Outside, replace)
		return r
	})
	return &next
}

// meansTheSame reports whether each word of a policy and its tests is the same in the next network, or is the new name of a device in
// place of its old one. A name can have a keyword or a comma in it.
func meansTheSame(n, next *network.Network, d changedDevice) bool {
	isSame := func(a, b *policy.Mention) bool {
		if a.Kind == policy.Named && a.Name == policy.Fold(d.was.Name) {
			return b.Kind == policy.Named && b.Name == policy.Fold(d.is.Name)
		}
		return a.Text == b.Text
	}
	haveSameWords := func(a, b *policy.ACL) bool {
		return slices.EqualFunc(slices.Collect(a.Mentions), slices.Collect(b.Mentions), isSame)
	}
	if n.Policy != next.Policy {
		was, _ := reach.Policy(n) // withWords has read it
		if is, err := reach.Policy(next); err != nil || !haveSameWords(was, is) {
			return false
		}
	}
	return slices.Equal(n.Tests, next.Tests) || haveSameWords(reach.Claims(n), reach.Claims(next))
}

// spareAddresses keeps the pools from giving out an address that a route, a DNS setting or a record has. From [network.EndedLevel] on, the
// log does that itself.
func (r *review) spareAddresses() guard.Finding {
	var a amendment
	var named map[vl1.Address][]netip.Addr
	chosen := map[netip.Addr]bool{}
	for c, d := range r.devices {
		if d.is == nil || r.comesBy(guard.Restore) {
			continue
		}
		for _, ip := range d.newAddresses() {
			if !c.n.RefersTo(ip) {
				continue
			}
			if named == nil {
				named = r.namedAddresses()
			}
			if slices.Contains(named[d.is.Address], ip) {
				continue
			}
			other := r.after.NextAddress(c.n.Network, d.is.Address, ip.Is4())
			if !other.IsValid() {
				return guard.Finding{Refusal: fmt.Errorf("%s: %w", d.is.Label(), ErrNoAddress)}
			}
			if !chosen[other] { // otherwise the next round finds another one
				chosen[other] = true
				next := *d.is
				next.Addresses = slices.Clone(next.Addresses)
				next.Addresses[slices.Index(next.Addresses, ip)] = other
				a.set(&next, network.DeviceAddresses)
			}
			break
		}
	}
	return a.finding()
}

func (d changedDevice) newAddresses() []netip.Addr {
	if d.was == nil {
		return d.is.Addresses
	}
	return absent(d.was.Addresses, d.is.Addresses, equal)
}

// namedAddresses returns the IP addresses that the author has set, by their devices.
func (r *review) namedAddresses() map[vl1.Address][]netip.Addr {
	named := map[vl1.Address][]netip.Addr{}
	for _, command := range r.Commands {
		devices, _ := command.(fsm.Devices)
		for i := range devices.DeviceChanges {
			if c := &devices.DeviceChanges[i]; c.Set&network.DeviceAddresses != 0 {
				named[c.To.Address] = append(named[c.To.Address], c.To.Addresses...)
			}
		}
	}
	return named
}

// tellLostReferences names the words of routes and the targets of records whose device has gone.
func (r *review) tellLostReferences() (f guard.Finding) {
	for c, d := range r.devices {
		if d.was == nil || d.was.Name == "" || !d.hasOtherName() {
			continue
		}
		tell := func(kind, what string) {
			text := fmt.Sprintf("%s still has the name %s, and no device is called so any more", what, d.was.Name)
			f.Effects = append(f.Effects, admin.Effect{Kind: kind, Subject: d.was.Name, Text: text, Device: d.was.Address})
		}
		if routeNames(c.n.Network, d.was.Name) && len(r.called(c, d.was.Name)) == 0 {
			tell("route-audience", "a route")
		}
		if d.was.Authorized && names.RecordsLeadTo(c.n.Network, d.was.Name) && names.Holder(r.after, c.n.Network, d.was.Name) == nil {
			tell("name-moved", "a DNS record")
		}
	}
	return f
}
