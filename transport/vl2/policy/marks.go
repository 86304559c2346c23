package policy

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Tags are made so that rules and tags of different versions of a policy can meet:
//
//   - The ID and the value of a tag are digests of what it says. So an old tag never means anything new, and a word that stays in the
//     policy keeps working while the devices get the new one.
//   - A device that a word does not mean has its tag, too, with the value 0. Others remember a tag until a newer one replaces it.
//   - Words of which only one can mean a device share a tag: all names, all persons, and the values of one tag. So a device has few.

// MaxTags is how many tags a policy may need. A device shows all its credentials in one packet of 10 kB, because others read only one such
// packet in a second.
const MaxTags = 48

func digest(text string) uint32 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint32(sum[:])
}

// mark is a tag with the texts that it is the digest of.
type mark struct {
	vl2.Tag
	subject, claim string
}

func markOf(subject, claim string) mark {
	return mark{vl2.Tag{ID: digest(subject) | 1<<31, Value: digest(subject+"\x00"+claim) | 1}, subject, claim}
}

var (
	deviceMark  = markOf("kind", "device")
	rootMark    = markOf("kind", "root")
	gatewayMark = markOf("gateway", "")
)

// mark returns the tag of those that a word means, or of their gateways. The rules name an address themselves.
func (w *Word) mark() (_ mark, ok bool) {
	switch w.Kind {
	case Named:
		return markOf("name", w.Name), true
	case Grouped:
		return markOf("group "+w.Name, ""), true
	case Tagged:
		if w.value.Flag {
			return markOf(fmt.Sprint("flag ", w.tag.ID, w.value.Value), Fold(w.Name)), true
		}
		return markOf(fmt.Sprint("tag ", w.tag.ID), fmt.Sprint(w.value.Value)), true
	case Owned:
		return markOf("person", w.Name), true
	case Listed:
		return markOf("people "+w.Name, ""), true
	case Everybody:
		return deviceMark, true
	case Served:
		return rootMark, true
	case Ranged:
		return markOf("gateway "+w.Range.String(), ""), w.HasRoute()
	case Internet:
		return markOf("gateway internet", ""), w.HasRoute()
	}
	return mark{}, false
}

// identity is how a receiver recognizes a sender: by its address, or by a tag that it shows.
type identity struct {
	address vl1.Address
	tag     vl2.Tag
}

func (id identity) match() vl2.Rule {
	if id.address != 0 {
		return vl2.Rule{Type: vl2.MatchSource, Address: id.address}
	}
	return vl2.Rule{Type: vl2.MatchTagSender, ID: id.tag.ID, Value: id.tag.Value}
}

func compareIdentities(a, b identity) int {
	return cmp.Or(cmp.Compare(a.address, b.address), cmp.Compare(a.tag.ID, b.tag.ID), cmp.Compare(a.tag.Value, b.tag.Value))
}

// subject is a device with its folded name.
type subject struct {
	*Device
	name string
}

func subjectOf(d *Device) subject { return subject{d, Fold(d.Name)} }

func (s subject) isIn(words []Mention) bool {
	for i := range words {
		if words[i].means(s.Device, s.name) {
			return true
		}
	}
	return false
}

// markSet has the tags that the rules of a policy ask for.
type markSet struct {
	holders  []holder
	known    map[vl2.Tag]mark
	subjects map[uint32]string // by the ID of the tag
	owners   bool              // devices show whom they belong to
}

// holder is a tag with the devices that have it.
type holder struct {
	tag   vl2.Tag
	holds func(subject) bool
}

func (s *markSet) add(m mark, holds func(subject) bool) (identity, error) {
	if s.known == nil {
		s.known, s.subjects = map[vl2.Tag]mark{}, map[uint32]string{}
	}
	known, isKnown := s.known[m.Tag]
	if other, ok := s.subjects[m.ID]; ok && other != m.subject || isKnown && known != m {
		return identity{}, fmt.Errorf("two words get the same number, and one of them is %s %s: rename it", m.subject, m.claim)
	}
	if !isKnown {
		s.known[m.Tag], s.subjects[m.ID] = m, m.subject
		s.holders = append(s.holders, holder{m.Tag, holds})
	}
	return identity{tag: m.Tag}, nil
}

// addEntry notes the tags that a sentence needs, and fills in the identities of its sides.
func (s *markSet) addEntry(e *Entry) error {
	if err := s.addSide(&e.From); err != nil {
		return err
	}
	if err := s.addSide(&e.To); err != nil {
		return err
	}
	s.owners = s.owners || e.To.own
	count := len(s.subjects)
	if s.owners {
		count += len(ownerMarks(""))
	}
	if count > MaxTags {
		const why = `with this line, a device would need more than %d tags, which do not fit into its packet: ` +
			`each group, each value after "has" and each list of devices with "except" needs one, ` +
			`but a tag with "is" only one for all its values`
		return fmt.Errorf(why, MaxTags)
	}
	return nil
}

func (s *markSet) addSide(side *Side) (err error) {
	side.devices, err = s.addDevices(side.Words, side.Except)
	if err != nil {
		return err
	}
	if len(side.Through) > 0 {
		side.through, err = s.addList(side.Through, nil)
		if err != nil {
			return err
		}
	}
	if !isEmpty(side.services) {
		if _, err := s.add(rootMark, func(d subject) bool { return d.Root }); err != nil {
			return err
		}
	}
	for _, region := range side.regions {
		if route := region.gateways; route.Via.IsValid() {
			if _, err := s.add(viaMark(&route), func(d subject) bool { return route.leadsThrough(d.Device) }); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *markSet) addDevices(words, except []Mention) (all []identity, err error) {
	if hasKind(except, deviceKinds...) {
		id, err := s.addList(words, except)
		return []identity{id}, err
	}
	for i := range words {
		if !hasKind(words[i:i+1], deviceKinds...) {
			continue
		}
		id, err := s.addList(words[i:i+1], nil)
		if err != nil {
			return nil, err
		}
		all = append(all, id)
	}
	return all, nil
}

// addList returns one identity for the devices in a list. A list with exceptions needs a tag of its own: a rule that asks for the absence
// of a tag would accept a device that hides it.
func (s *markSet) addList(words, except []Mention) (identity, error) {
	holds := func(d subject) bool { return !d.Root && d.isIn(words) && !d.isIn(except) }
	if len(words) > 1 || len(except) > 0 {
		return s.add(markOf(fmt.Sprintf("list %q except %q", claimsOf(words), claimsOf(except)), ""), holds)
	}
	if words[0].Kind == Addressed {
		return identity{address: words[0].address}, nil
	}
	m, _ := words[0].mark() // all other words for devices have one
	return s.add(m, holds)
}

// claimsOf returns what the words for devices say, in an order that does not depend on how they are written.
func claimsOf(words []Mention) (all []string) {
	for i := range words {
		if hasKind(words[i:i+1], deviceKinds...) {
			m, _ := words[i].mark() // an address has none
			all = append(all, fmt.Sprint(m.subject, "/", m.claim, "/", words[i].address))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func viaMark(r *Route) mark { return markOf("gateway at "+r.Via.String(), "") }

// identities returns those of the gateways of a route.
func (r *Route) identities() (all []identity) {
	if r.Via.IsValid() {
		all = append(all, identity{tag: viaMark(r).Tag})
	}
	for _, a := range r.Through {
		all = append(all, identity{address: a})
	}
	return all
}

// ownerMarks returns the tags that the devices of one person share. There are two, because people can choose their e-mail addresses, and
// could find one with the same 31 bits as that of somebody else.
func ownerMarks(person string) [2]identity {
	var marks [2]identity
	for i := range marks {
		marks[i].tag = markOf(fmt.Sprint("owner ", i), person).Tag
		if person == "" {
			marks[i].tag.Value = 0
		}
	}
	return marks
}

// TagsOf returns the tags that the rules of other devices need of a device, ascending by ID.
func (a *ACL) TagsOf(d *Device) []vl2.Tag {
	if a.level5 != nil {
		return a.level5.TagsOf(d)
	}
	values, who := make(map[uint32]uint32, len(a.marks.subjects)), subjectOf(d)
	for _, h := range a.marks.holders {
		if h.holds(who) {
			values[h.tag.ID] = h.tag.Value
		}
	}
	tags := make([]vl2.Tag, 0, len(a.marks.subjects)+2)
	for id := range a.marks.subjects {
		tags = append(tags, vl2.Tag{ID: id, Value: values[id]})
	}
	if a.marks.owners {
		for _, m := range ownerMarks(personOf(d.Owner)) {
			tags = append(tags, m.tag)
		}
	}
	slices.SortFunc(tags, func(a, b vl2.Tag) int { return cmp.Compare(a.ID, b.ID) })
	return tags
}
