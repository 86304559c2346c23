package reach

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// A gain or a loss is what the author of a sentence asks for. It gets a warning only if it is one of the usual mistakes.

// addWarnings sets the warnings of the changes, each of which describes the group with its index. Those about losses go to the first.
func (c *comparison) addWarnings(groups []*group, changes []Change, direction int) {
	if c.versions[1].policy == nil || len(changes) == 0 {
		return
	}
	if direction == loss {
		changes[0].Reach.Warning = c.lossWarning(groups)
		return
	}
	for i, g := range groups {
		changes[i].Reach.Warning = c.gainWarning(g)
	}
}

func (c *comparison) gainWarning(g *group) string {
	isEverybody := func(kinds []*kind) bool { return deviceCount(devicesAmong(kinds)) == c.devices }
	if g.ports == onAllPorts && c.devices > 1 && isEverybody(g.senders) && isEverybody(g.targets) {
		return "every device then reaches every other one, on all ports"
	}
	acl := c.versions[1].policy
	for i := range acl.Entries {
		e := &acl.Entries[i]
		if len(e.From.Except)+len(e.To.Except) == 0 {
			continue
		}
		senders, targets := playing(g.senders, i, policy.Sends), playing(g.targets, i, policy.Receives)
		if len(senders) == 0 || len(targets) == 0 {
			continue
		}
		if missed := slices.Concat(withoutExcludedTag(&e.From, senders), withoutExcludedTag(&e.To, targets)); len(missed) > 0 {
			return fmt.Sprintf("line %d also applies to devices without a tag, because its exception does not: %s", e.Line, someOf(missed))
		}
	}
	return ""
}

// playing returns the kinds that have a role in an entry of the new policy.
func playing(kinds []*kind, entry int, role policy.Role) []*kind {
	return slices.DeleteFunc(slices.Clone(kinds), func(k *kind) bool {
		return k.sides[1].party == nil || !k.sides[1].party.Plays(entry, role)
	})
}

// withoutExcludedTag returns the devices that are in a list such as "everybody except guests" because they lack that tag.
func withoutExcludedTag(s *policy.Side, kinds []*kind) (found []member) {
	i := slices.IndexFunc(s.Except, func(m policy.Mention) bool { return m.Kind == policy.Tagged })
	if i < 0 || !slices.ContainsFunc(s.Words, func(m policy.Mention) bool { return m.Kind == policy.Everybody }) {
		return nil
	}
	id := s.Except[i].Newcomer().Tags[0].ID
	for _, k := range kinds {
		for _, m := range k.members {
			if !slices.ContainsFunc(m.now.Tags, func(t vl2.Tag) bool { return t.ID == id }) {
				found = append(found, m)
			}
		}
	}
	return found
}

func (c *comparison) lossWarning(groups []*group) string {
	loses := map[*kind]bool{}
	for _, g := range groups {
		for _, k := range slices.Concat(g.senders, g.targets) {
			loses[k] = true
		}
	}
	isDeclared := func(t vl2.Tag) bool {
		return slices.ContainsFunc(c.versions[1].Stored.Tags, func(declared network.Tag) bool { return declared.ID == t.ID })
	}
	var cutOff, forgotten []member
	was, is := c.connected(0), c.connected(1)
	for _, cell := range c.vocabulary().cells {
		switch k := cell.kind; {
		case !loses[k]: // the change takes nothing from it
		case was[k] && !is[k]:
			cutOff = append(cutOff, cell.members...)
		case !cell.covered && !cell.named && !slices.ContainsFunc(cell.members[0].now.Tags, isDeclared):
			forgotten = append(forgotten, cell.members...)
		}
	}
	var warnings []string
	if len(cutOff) > 0 {
		warnings = append(warnings, "no sentence connects these devices with another one, so they are cut off: "+someOf(cutOff))
	}
	if len(forgotten) > 0 && c.isFirstWithTags() {
		warnings = append(warnings, "these devices have no tag yet, so they keep only what everybody gets: "+someOf(forgotten))
	}
	return strings.Join(warnings, "; ")
}

// isFirstWithTags reports whether the new policy is the first, and gives rights by tags.
func (c *comparison) isFirstWithTags() bool {
	if c.versions[0].policy != nil {
		return false
	}
	for m := range c.versions[1].policy.Mentions {
		if m.Kind == policy.Tagged {
			return true
		}
	}
	return false
}

// connected returns the kinds that a sentence of a version connects with anything but DNS. Under rules, that is taken to be all.
func (c *comparison) connected(version int) map[*kind]bool {
	found, v := map[*kind]bool{}, c.versions[version]
	if v.policy == nil {
		for _, k := range c.kinds {
			found[k] = true
		}
		return found
	}
	kinds := slices.DeleteFunc(slices.Clone(c.kinds), func(k *kind) bool {
		s, isService := v.Stored.ServiceNamed(k.service)
		return k.sides[version].party == nil || (isService && s.Names)
	})
	for i := range v.policy.Entries {
		var senders, targets []*kind
		isOwn := reachesOwn(&v.policy.Entries[i])
		for _, k := range kinds {
			party := k.sides[version].party
			if party.Plays(i, policy.Sends) {
				senders = append(senders, k)
				found[k] = found[k] || (isOwn && party.Owner() != "")
			}
			if party.Plays(i, policy.Receives) {
				targets = append(targets, k)
			}
		}
		if len(senders) > 0 && len(targets) > 0 {
			for _, k := range slices.Concat(senders, targets) {
				found[k] = true
			}
		}
	}
	return found
}

// someOf names a few devices, and counts the others.
func someOf(members []member) string {
	count := 0
	for _, m := range members {
		count += 1 + m.Others
	}
	return enumerate(slices.Sorted(slices.Values(namesOf(members, mostSpelledOut))), count)
}
