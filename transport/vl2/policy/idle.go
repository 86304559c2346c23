package policy

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// A word that does nothing means that its author has meant something else. A stored policy with such a word still compiles, and keeps its
// meaning.

const noPatterns = `%s is nobody, because "*" is not a pattern: list the people, or let the sign-in give them a tag`

// CheckEffect returns a [rules.Error] for the first word that does nothing.
func (a *ACL) CheckEffect(inv *Inventory) error {
	for i := range a.Entries {
		e := &a.Entries[i]
		if m := a.idleException(&e.From, inv); m != nil {
			return errorAt(m.Place, "the exception %s takes nothing out of the list before it", m.Text)
		}
		if m := a.idleException(&e.To, inv); m != nil {
			const why = "the exception %s takes nothing out of the targets: to keep senders out, write \"%s except %[1]s reaches %[3]s\""
			return errorAt(m.Place, why, m.Text, listText(e.From.Words), listText(e.To.Words))
		}
	}
	return a.idle
}

func listText(words []Mention) string {
	texts := make([]string, len(words))
	for i := range words {
		texts[i] = words[i].Text
	}
	return strings.Join(texts, ", ")
}

// idleException returns the first exception for devices that no word of its list has anything in common with, or nil.
func (a *ACL) idleException(s *Side, inv *Inventory) *Mention {
	for i := range s.Except {
		except := &s.Except[i]
		overlaps := func(m Mention) bool { return a.mayOverlap(&m.Word, &except.Word, inv) }
		if slices.Contains(deviceKinds, except.Kind) && !slices.ContainsFunc(s.Words, overlaps) {
			return except
		}
	}
	return nil
}

// mayOverlap reports whether an exception can take something out of a word. A tag or a person can get any device later, but a device that
// is listed by its name is meant as it is.
func (a *ACL) mayOverlap(listed, except *Word, inv *Inventory) bool {
	switch listed.Kind {
	case Named, Addressed:
		d := inv.named[listed.Name]
		if listed.Kind == Addressed {
			d = inv.addresses[listed.address]
		}
		if d == nil { // it comes later, and has nothing but its name so far
			d = listed.Newcomer()
		}
		return except.Means(d) || inv.shared[listed.Name]
	case Tagged:
		isOtherValue := except.Kind == Tagged && except.tag.ID == listed.tag.ID && except.value.Value != listed.value.Value
		return !isOtherValue || listed.value.Flag
	case Served:
		return except.Kind == Tagged && except.Means(&Device{Root: true, Tags: a.Network.ServiceTags})
	default:
		return !listed.Routed()
	}
}

// noteIdlePorts finds a port beside its whole protocol.
func (r *portReader) noteIdlePorts() {
	for _, whole := range r.items {
		if !wholeProtocol.MatchString(Fold(whole.text)) {
			continue
		}
		protocol := whole.ports[0].Protocol
		isOther := func(p Ports) bool { return p.Protocol != protocol }
		for _, item := range r.items {
			if !wholeProtocol.MatchString(Fold(item.text)) && !slices.ContainsFunc(item.ports, isOther) {
				const why = "%s does nothing beside %s, which opens all %s ports: for that port alone, leave %[2]s out"
				r.budget.noteIdle(errorAt(item.Place, why, item.token, whole.token, protocol))
				return
			}
		}
	}
}

// otherNotation returns how to write a word that has the notation of another product, or "".
func (a *ACL) otherNotation(m *Mention, known []string) string {
	before, after, hasColon := strings.Cut(m.Name, ":")
	switch {
	case hasColon && slices.Contains([]string{"tag", groupPrefix}, before) && slices.Contains(known, after):
		return "write " + after
	case hasColon && slices.Contains(known, before) && onlyNumbers.MatchString(after):
		return fmt.Sprintf(`write "%s on tcp/%s"`, before, after)
	}
	if stars := strings.Count(m.Name, ".*"); stars > 0 {
		if ip, err := netip.ParseAddr(strings.ReplaceAll(m.Name, "*", "0")); err == nil && ip.Is4() {
			return "write the range as " + netip.PrefixFrom(ip, ip.BitLen()-8*stars).Masked().String()
		}
	}
	return ""
}
