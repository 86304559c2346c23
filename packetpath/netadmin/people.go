package netadmin

import (
	"errors"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// A policy can name a person who has no device in its network yet. The judge would see no change there, so the sign-in asks each network.

// ErrExceptionLost is returned if a policy has an exception for a person, and cannot follow their new name.
var ErrExceptionLost = errors.New("an exception in the policy has the former name of this person")

// PersonRename is the change of a person's name at their provider.
type PersonRename struct {
	Former, Name string
	Owns         func(*network.Device) bool // whether a device belongs to the person
	OtherHas     func(name string) bool     // whether another account has a name
}

// Commands returns the commands that keep the policy and the tests of a network about the same person.
func (r *PersonRename) Commands(set *network.Set, n *network.Network) ([]fsm.Command, error) {
	acl, err := reach.Policy(n)
	if acl == nil || err != nil {
		return nil, nil //nolint:nilerr // a policy with a mistake allows nothing
	}
	next := *n
	next.Policy, next.Tests = acl.RenamedPerson(n.Policy, n.Tests, r.Former, r.Name, false)
	if next.BasisOf(referring) == n.BasisOf(referring) {
		return nil, r.Check(n)
	}
	if r.isShared(set, n, r.Name) { // the devices of another account would get the rights
		return nil, r.Check(n)
	}
	if r.isShared(set, n, r.Former) {
		next.Policy, next.Tests = acl.RenamedPerson(n.Policy, n.Tests, r.Former, r.Name, true)
	}
	if _, err := reach.Policy(&next); err != nil || r.Check(&next) != nil {
		return nil, r.Check(n)
	}
	return []fsm.Command{referenceChange(n, &next)}, nil
}

// isShared reports whether another person has a name, as an account or as the owner of a device.
func (r *PersonRename) isShared(set *network.Set, n *network.Network, name string) bool {
	for class := range set.Classes(n.ID) {
		for d := range class.OwnedLike(name) {
			if policy.SamePerson(d.Owner, name) && !r.Owns(d) {
				return true
			}
		}
	}
	return r.OtherHas(name)
}

// Check returns [ErrExceptionLost] if an exception in the policy of a network covers the former name, and not the new one.
func (r *PersonRename) Check(n *network.Network) error {
	acl, _ := reach.Policy(n) // one with a mistake has no exceptions
	if acl == nil {
		return nil
	}
	covers := func(except []policy.Mention, owner string) bool {
		return slices.ContainsFunc(except, func(m policy.Mention) bool { return m.Means(&policy.Device{Owner: owner}) })
	}
	for i := range acl.Entries {
		for _, except := range [][]policy.Mention{acl.Entries[i].From.Except, acl.Entries[i].To.Except} {
			if covers(except, r.Former) && !covers(except, r.Name) {
				return ErrExceptionLost
			}
		}
	}
	return nil
}
