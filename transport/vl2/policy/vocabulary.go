package policy

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"go4.org/netipx"

	"github.com/rootd/rootd/transport/vl2/rules"
)

// maxItems limits the words, ranges and ports of a policy. A name counts with all that it stands for, each time it is used.
const maxItems = 20_000

// budget counts items before anything is built from them.
type budget struct {
	spent int
	idle  error // about the first word that does nothing: see [ACL.CheckEffect]
}

func (b *budget) noteIdle(err error) {
	if b.idle == nil {
		b.idle = err
	}
}

func (b *budget) spend(at rules.Place, items int) error {
	b.spent += items
	if b.spent > maxItems {
		return errorAt(at, "up to here, the policy has more than %d names, ranges and ports: join ranges, or give devices a tag", maxItems)
	}
	return nil
}

// vocabulary has the meanings of words in one network. They never depend on the devices, so no device changes one by the name that it
// takes. It is immutable once the definitions are added.
type vocabulary struct {
	network  *Network
	declared map[string][]Word // values of tags, also as TAG=VALUE and in the plural, groups and ranges
	tags     map[string]bool
	ports    map[string]PortSet
	internet *netipx.IPSet
	people   map[string]bool // in any declared group
}

func newVocabulary(n *Network) *vocabulary {
	v := &vocabulary{
		network: n, declared: map[string][]Word{}, tags: map[string]bool{}, ports: map[string]PortSet{}, internet: n.internet(),
		people: map[string]bool{},
	}
	plurals := map[string][]Word{}
	for i := range n.Tags {
		tag := &n.Tags[i]
		v.tags[Fold(tag.Name)] = true
		for _, value := range tag.Values {
			w, name := taggedWord(tag, value), Fold(value.Name)
			v.declared[name] = append(v.declared[name], w)
			v.declared[Fold(w.Name)] = []Word{w}
			plurals[name+"s"] = append(plurals[name+"s"], w)
		}
	}
	for name, words := range plurals {
		if v.declared[name] == nil {
			v.declared[name] = words
		}
	}
	return v
}

func (v *vocabulary) define(def *definition, b *budget) (err error) {
	name := Fold(def.name.text)
	if def.kind == "ports" {
		_, isDeclared := v.ports[name]
		if isDeclared || wellKnownPorts[name] != nil || wholeProtocol.MatchString(name) {
			return errorAt(def.name.Place, "%s is a name for ports already: choose another name", def.name.text)
		}
		ports, err := readPorts(def.body, v.ports, b)
		v.ports[name] = ports
		return err
	}
	if known := v.declared[name]; known != nil {
		return errorAt(def.name.Place, "%s means %s already: choose another name", def.name.text, known[0].describe())
	}
	w := Word{Kind: Ranged, Name: name}
	if def.kind == "range" {
		w.hosts, err = v.readRange(def.body, b)
	} else {
		w.Kind = Listed
		w.people, err = v.readPeople(def.body, b)
	}
	v.declared[name] = []Word{w}
	return err
}

func (v *vocabulary) readPeople(body phrase, b *budget) (map[string]bool, error) {
	names, err := body.names()
	if err != nil {
		return nil, err
	}
	people := map[string]bool{}
	for i := range names {
		person, err := readPerson(&names[i])
		if err != nil {
			return nil, err
		}
		if strings.Contains(person, "*") {
			b.noteIdle(errorAt(names[i].Place, noPatterns, &names[i]))
		}
		people[person], v.people[person] = true, true
	}
	return people, nil
}

// readPerson reads a name in a list of people. Anything but an e-mail address needs "owner=", so that a group within a group, or a
// device, is not taken for a person.
func readPerson(t *token) (string, error) {
	prefix, name, hasPrefix := strings.Cut(t.text, "=")
	switch {
	case t.hasSpace():
	case hasPrefix && Fold(prefix) == ownerPrefix && name != "":
		return personOf(name), nil
	case isMailAddress(t.text):
		return personOf(t.text), nil
	}
	return "", errorAt(t.Place, "%s is not a person: write an e-mail address, or owner=NAME", t)
}

func isMailAddress(text string) bool {
	user, domain, _ := strings.Cut(text, "@")
	return user != "" && domain != "" && !strings.ContainsAny(domain, "@=/") && !strings.ContainsAny(text, " =")
}

func (v *vocabulary) readRange(body phrase, b *budget) (*netipx.IPSet, error) {
	list, err := body.side()
	if err != nil {
		return nil, err
	}
	read := func(names []token, within *netipx.IPSet) (*netipx.IPSet, error) {
		var sets []*netipx.IPSet
		for i := range names {
			t := &names[i]
			w, err := v.word(t, b)
			switch {
			case err != nil:
				return nil, err
			case !w.Routed():
				return nil, errorAt(t.Place, "%s is not a range: write one such as 192.168.7.0/24, or the name of one from a line above", t)
			case within != nil && isEmpty(intersect(within, w.hosts)):
				return nil, errorAt(t.Place, notInList, t)
			}
			sets = append(sets, w.hosts)
		}
		return union(sets...), nil
	}
	hosts, err := read(list.names, nil)
	if err != nil {
		return nil, err
	}
	except, err := read(list.except, hosts)
	return minus(hosts, except), err
}

const notInList = "the exception %s is not part of the list before it"

// Prefixes that say what a name stands for, unless the policy has a tag with that name.
const (
	ownerPrefix   = "owner"
	servicePrefix = "service"
)

// word returns the meaning of a word. One that means nothing else is the name of a device: [ACL.Check] refuses it if there is none.
func (v *vocabulary) word(t *token, b *budget) (Word, error) {
	w, err := v.meaning(t)
	if err != nil {
		return w, err
	}
	w.Text = t.text
	items := 1
	if w.hosts != nil {
		items = len(w.hosts.Ranges())
	}
	return w, b.spend(t.Place, items)
}

func (v *vocabulary) meaning(t *token) (Word, error) {
	word := Fold(t.text)
	if t.quoted {
		return Word{Kind: Named, Name: word}, nil
	}
	switch word {
	case "everybody", "everyone", "anybody", "*":
		return Word{Kind: Everybody}, nil
	case "internet", "the internet":
		return Word{Kind: Internet, hosts: v.internet}, nil
	case "their own devices", "own devices", "their devices":
		return Word{Kind: Own}, nil
	}
	if strings.Contains(word, "=") {
		return v.prefixed(t)
	}
	if w, isRange, err := rangeOf(t); isRange {
		return w, err
	}
	if address, isAddress := addressIn(word); isAddress {
		return Word{Kind: Addressed, address: address}, nil
	}
	if isMailAddress(word) {
		return Word{Kind: Owned, Name: personOf(t.text)}, nil
	}
	switch words := v.declared[word]; {
	case len(words) > 1:
		return Word{}, errorAt(t.Place, "%s is ambiguous: write %s or %s", t.text, words[0].Name, words[1].Name)
	case len(words) == 1:
		return words[0], nil
	}
	if v.hasService(word) {
		return v.service(word), nil
	}
	return Word{Kind: Named, Name: word}, nil
}

func (v *vocabulary) hasService(name string) bool {
	return slices.ContainsFunc(v.network.Services, func(s Service) bool { return Fold(s.Name) == name })
}

// service returns a word without addresses if the network has no such service.
func (v *vocabulary) service(name string) Word {
	for _, s := range v.network.Services {
		if Fold(s.Name) == name {
			return Word{Kind: Served, Name: s.Name, ips: s.Addresses}
		}
	}
	return Word{Kind: Served, Name: name}
}

// prefixed reads TAG=VALUE, group=NAME, owner=NAME and service=NAME.
func (v *vocabulary) prefixed(t *token) (Word, error) {
	prefix, name, _ := strings.Cut(t.text, "=")
	prefix, name = Fold(prefix), strings.TrimSpace(name)
	switch {
	case prefix == "" || name == "":
		return Word{}, errorAt(t.Place, `%s is not understood: a name is missing beside "="`, t)
	case !t.literal && strings.Contains(name, " "):
		return Word{}, errorAt(t.Place, `%s is not understood: a comma is missing, or the name needs quotes, as in %s="a b"`, t, prefix)
	case v.tags[prefix]:
		if words := v.declared[prefix+"="+Fold(name)]; words != nil {
			return words[0], nil
		}
		return Word{}, errorAt(t.Place, "tag %s has no value %s%s", prefix, &token{text: name}, didYouMean(Fold(t.text), v.names()))
	case prefix == groupPrefix:
		if words := v.declared[Fold(name)]; words != nil && words[0].Kind == Listed {
			return Word{}, errorAt(t.Place, "%s is ambiguous: group= means a group of the sign-in; for the one of this policy, write %s",
				t.text, name)
		}
		return Word{Kind: Grouped, Name: name}, nil
	case prefix == ownerPrefix:
		return Word{Kind: Owned, Name: personOf(name)}, nil
	case prefix == servicePrefix:
		return v.service(Fold(name)), nil
	}
	if hint := didYouMean(prefix, append(slices.Sorted(maps.Keys(v.tags)), groupPrefix, ownerPrefix, servicePrefix)); hint != "" {
		return Word{}, errorAt(t.Place, "there is no tag %s%s", &token{text: prefix}, hint)
	}
	return Word{}, errorAt(t.Place, "there is no tag %s: declare it with %s",
		&token{text: prefix}, &token{text: "tag " + prefix + " is " + name})
}

// rangeOf reads an address, a prefix, or two addresses with a dash. isRange is also true for a text that only resembles one.
func rangeOf(t *token) (w Word, isRange bool, err error) {
	w.Kind = Ranged
	if ip, err := netip.ParseAddr(t.text); err == nil && ip.Zone() == "" {
		w.Range = netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen())
		w.hosts = setOf(w.Range)
		return w, true, nil
	}
	if r, err := netipx.ParseIPRange(t.text); err == nil {
		var b netipx.IPSetBuilder
		b.AddRange(r)
		w.hosts = finish(&b)
		return w, true, nil
	}
	if !strings.Contains(t.text, "/") {
		return w, false, nil
	}
	w.Range, err = netip.ParsePrefix(t.text)
	switch {
	case err != nil:
		return w, true, errorAt(t.Place, `%s is not a range such as 192.168.7.0/24; ports stand after "on"`, t)
	case w.Range != w.Range.Masked():
		return w, true, errorAt(t.Place, "%s can mean one machine or a range: write %s or %s", t.text, w.Range.Addr(), w.Range.Masked())
	}
	w.hosts = setOf(w.Range)
	return w, true, nil
}

// names returns the words that mean something without any device, sorted.
func (v *vocabulary) names() []string {
	names := append(slices.Collect(maps.Keys(v.declared)), "everybody", "internet")
	for _, s := range v.network.Services {
		names = append(names, Fold(s.Name))
	}
	slices.Sort(names)
	return names
}

// describe returns the meaning of a word, for a message.
func (w *Word) describe() string {
	switch w.Kind {
	case Tagged:
		return "the devices with " + w.Name
	case Listed:
		return "a group of people"
	case Owned:
		return "a person"
	case Served:
		return "a service"
	case Ranged, Internet:
		return "machines behind a gateway"
	case Everybody:
		return "all devices"
	}
	return "other devices"
}
