package policy

import (
	"fmt"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"github.com/rootd/rootd/transport/vl2/rules"
)

// Level is the feature level whose grammar [Read] has. Policies from before it are read by [Parse].
const Level = 6

// ACL is a policy, or a list of tests, with the meanings that its words have in a network. It is immutable.
type ACL struct {
	Network *Network
	Entries []Entry

	words       *vocabulary
	territories []territory
	document    *Document
	marks       markSet
	hasOwn      bool      // an entry is about the sender's own devices
	idle        error     // see [budget]
	level5      *Compiled // not nil: devices get its rules and tags
}

// Entry is one sentence.
type Entry struct {
	Line     int
	Text     string // the line, without its comment
	From, To Side
	Ports    PortSet
	Negated  bool // a test that says "does not reach"
	ARP      bool // a test that names ARP
}

// String returns `line 3: "staff reaches printer"`.
func (e *Entry) String() string { return fmt.Sprintf("line %d: %q", e.Line, e.Text) }

// Side is the senders or the targets of a sentence.
type Side struct {
	Words, Except []Mention
	Through       []Mention // the only gateways that its hosts may be reached through; none: all

	own      bool
	services *netipx.IPSet // their addresses
	regions  []territory   // its hosts, by their gateways

	// How a receiver recognizes the sender of a frame.
	devices []identity // one of these
	through identity   // zero: any gateway
}

// Mention is a word at its place in the text.
type Mention struct {
	Word
	rules.Place
	quoted bool
}

// Load reads the policy that a network has stored. level is the feature level at which it was saved.
func Load(text string, level uint16, n *Network) (*ACL, error) {
	if level < Level {
		c, err := Compile(text, n)
		if err != nil {
			return nil, err
		}
		return c.acl(), nil
	}
	d, err := Read(text)
	if err != nil {
		return nil, err
	}
	return d.Resolve(n)
}

// DenyAll returns what stands in for a policy that cannot be loaded: no frame passes.
func DenyAll(n *Network) *ACL { return Closed(n).acl() }

// Resolve gives the words their meanings. The network has the tags that the document declares. Its errors are [rules.Error].
func (d *Document) Resolve(n *Network) (*ACL, error) {
	a := &ACL{Network: n, words: newVocabulary(n), territories: n.territories(), document: d}
	// Rules ask for "everybody" in place of narrower words. So all devices have that tag, also before a policy uses the word.
	if _, err := a.marks.add(deviceMark, func(d subject) bool { return !d.Root }); err != nil {
		return nil, err
	}
	var spent budget
	for i := range d.definitions {
		if err := a.words.define(&d.definitions[i], &spent); err != nil {
			return nil, err
		}
	}
	for i := range d.clauses {
		c := &d.clauses[i]
		e, err := a.entry(c, &spent)
		if err != nil {
			return nil, err
		}
		if err := a.marks.addEntry(&e); err != nil {
			return nil, errorAt(c.Place, "%v", err)
		}
		a.add(&e)
	}
	a.idle = spent.idle
	return a, nil
}

func (a *ACL) add(e *Entry) {
	a.Entries = append(a.Entries, *e)
	a.hasOwn = a.hasOwn || e.To.own
}

// Tests reads the tests of a network, which can use the names that its policy declares. The result has an entry for each clause, whose line
// is the number of its test, counted from 1. errs has the error of each test, or nil.
func (a *ACL) Tests(tests []string) (claims *ACL, errs []error) {
	claims = &ACL{Network: a.Network, words: a.words, territories: a.territories, document: a.document}
	errs = make([]error, len(tests))
	var spent budget
	for i, test := range tests {
		errs[i] = claims.addTest(i+1, test, &spent)
	}
	return claims, errs
}

// CheckTest returns why a text is not a test, whatever its words mean.
func CheckTest(test string) error {
	_, err := readTest(test)
	return err
}

func readTest(test string) ([]clause, error) {
	l, err := splitLine(1, []rune(test))
	if err != nil {
		return nil, err
	}
	if len(l.tokens) == 0 {
		return nil, ErrNotUnderstood
	}
	d := new(Document)
	err = d.addClauses(l)
	return d.clauses, err
}

func (a *ACL) addTest(number int, test string, spent *budget) error {
	clauses, err := readTest(test)
	if err != nil {
		return err
	}
	entries := make([]Entry, len(clauses))
	for i := range clauses {
		c := &clauses[i]
		namesARP, namesMore := c.cutARP()
		if entries[i], err = a.entry(c, spent); err != nil {
			return err
		}
		entries[i].Line, entries[i].ARP = number, namesARP
		if !namesMore {
			entries[i].Ports = PortSet{}
		}
	}
	for i := range entries {
		a.add(&entries[i])
	}
	return nil
}

// cutARP removes "arp" from the ports of a test. It is not part of any sentence.
func (c *clause) cutARP() (namesARP, namesMore bool) {
	if c.ports == nil {
		return false, true
	}
	at := index(c.ports.tokens, "arp")
	switch {
	case at < 0:
		return false, true
	case len(c.ports.tokens) == 1:
		c.ports = nil
		return true, false
	}
	separator := max(at-1, 0)
	c.ports = &phrase{c.ports.keyword, slices.Delete(slices.Clone(c.ports.tokens), separator, separator+2)}
	return true, true
}

func (a *ACL) entry(c *clause, spent *budget) (e Entry, err error) {
	e = Entry{Line: c.Line, Text: c.text, Ports: Everything(), Negated: c.negation != nil}
	e.From, err = a.side(c.from, spent)
	if err != nil {
		return e, err
	}
	e.To, err = a.side(c.to, spent)
	if err != nil {
		return e, err
	}
	e.To.Through, err = a.mentions(c.through, spent)
	if err != nil {
		return e, err
	}
	if c.ports != nil {
		e.Ports, err = readPorts(*c.ports, a.words.ports, spent)
		if err != nil {
			return e, err
		}
	}
	return e, e.checkRoles()
}

func (a *ACL) mentions(names []token, spent *budget) ([]Mention, error) {
	var all []Mention
	for i := range names {
		w, err := a.words.word(&names[i], spent)
		if err != nil {
			return nil, err
		}
		all = append(all, Mention{w, names[i].Place, names[i].quoted})
	}
	return all, nil
}

func (a *ACL) side(written side, spent *budget) (s Side, err error) {
	s.Words, err = a.mentions(written.names, spent)
	if err != nil {
		return s, err
	}
	s.Except, err = a.mentions(written.except, spent)
	if err != nil {
		return s, err
	}
	s.own = hasKind(s.Words, Own)
	s.services = minus(a.Network.servicesOf(s.Words), a.Network.servicesOf(s.Except))
	hosts := minus(hostsOf(s.Words), hostsOf(s.Except))
	if isEmpty(hosts) {
		return s, nil
	}
	for _, t := range a.territories {
		behind := intersect(hosts, t.hosts)
		if isEmpty(behind) {
			continue
		}
		if err := spent.spend(s.Words[0].Place, len(behind.Ranges())); err != nil {
			return s, err
		}
		s.regions = append(s.regions, territory{t.gateways, behind})
	}
	return s, nil
}

func hasKind(words []Mention, kinds ...Kind) bool {
	return slices.ContainsFunc(words, func(m Mention) bool { return slices.Contains(kinds, m.Kind) })
}

// deviceKinds are the kinds of words that stand for devices by themselves.
var deviceKinds = []Kind{Named, Addressed, Tagged, Grouped, Everybody, Owned, Listed}

func hostsOf(words []Mention) *netipx.IPSet {
	var b netipx.IPSetBuilder
	for i := range words {
		b.AddSet(words[i].hosts)
	}
	return finish(&b)
}

// servicesOf returns the addresses of the services that some words mean. A tag of the services means them all.
func (n *Network) servicesOf(words []Mention) *netipx.IPSet {
	var b netipx.IPSetBuilder
	add := func(ips []netip.Addr) {
		for _, ip := range ips {
			b.Add(ip)
		}
	}
	root := &Device{Root: true, Tags: n.ServiceTags}
	for i := range words {
		w := &words[i].Word
		add(w.ips)
		if w.Kind == Tagged && w.Means(root) {
			for _, s := range n.Services {
				add(s.Addresses)
			}
		}
	}
	return finish(&b)
}

// checkRoles refuses words that make no sense at their place.
func (e *Entry) checkRoles() error {
	for _, m := range slices.Concat(e.From.Words, e.From.Except, e.To.Except) {
		if m.Kind == Own {
			return errorAt(m.Place, `%q can only stand in the list after "reaches"`, m.Text)
		}
	}
	if e.To.own && !hasKind(e.From.Words, deviceKinds...) {
		return errorAt(e.From.Words[0].Place, "only devices have an owner, and %s is not one", e.From.Words[0].Text)
	}
	if err := e.From.checkExceptions(); err != nil {
		return err
	}
	if err := e.To.checkExceptions(); err != nil {
		return err
	}
	return e.To.checkThrough()
}

// checkExceptions refuses an exception that would exclude less than its author thinks.
func (s *Side) checkExceptions() error {
	if len(s.Except) == 0 {
		return nil
	}
	hosts, hasDevices := hostsOf(s.Words), hasKind(s.Words, deviceKinds...)
	for _, m := range s.Except {
		var applies bool
		switch {
		case m.Kind == Grouped:
			return errorAt(m.Place, "%s cannot be an exception, because a person's groups are known only from their next sign-in: "+
				"use a tag, or a group that the policy declares", m.Text)
		case s.own:
			return errorAt(m.Place, `a list with "their own devices" cannot have an exception: write two sentences`)
		case m.Routed():
			applies = !isEmpty(intersect(m.hosts, hosts))
		case m.Kind == Served:
			applies = hasKind(s.Words, Tagged, Everybody)
		default:
			applies = hasDevices
		}
		if !applies {
			return errorAt(m.Place, notInList+"; an IP address never means a device of the network", m.Text)
		}
	}
	return nil
}

func (s *Side) checkThrough() error {
	if len(s.Through) == 0 {
		return nil
	}
	for _, m := range s.Words {
		if !m.Routed() {
			return errorAt(m.Place, `%s is not behind a gateway, so it cannot stand before "through"`, m.Text)
		}
	}
	for _, m := range s.Through {
		if !m.IsName() {
			return errorAt(m.Place, "%s means %s: name a gateway by the name or the address of its device", m.Text, m.describe())
		}
	}
	return nil
}

// Word returns the meaning of a word, which may be one that the policy declares.
func (a *ACL) Word(text string) (Word, error) {
	if a.level5 == nil {
		w, err := a.words.word(&token{text: text, literal: true}, new(budget))
		if err == nil && (w.Kind == Listed || w.Kind == Owned || w.Routed()) {
			return w, nil
		}
	}
	w, err := a.Network.Word(text)
	if err == nil && w.Routed() {
		w.hosts = a.Network.level5Hosts(&w)
	}
	return w, err
}

// Hosts returns the addresses that a word of [ACL.Word] or of an entry stands for, as far as routes lead to them.
func (a *ACL) Hosts(w *Word) *netipx.IPSet { return intersect(union(w.hosts), a.Network.Routed()) }

// Mentions yields the words of all entries.
func (a *ACL) Mentions(yield func(*Mention) bool) {
	for i := range a.Entries {
		e := &a.Entries[i]
		for _, list := range [][]Mention{e.From.Words, e.From.Except, e.To.Words, e.To.Except, e.To.Through} {
			for j := range list {
				if !yield(&list[j]) {
					return
				}
			}
		}
	}
}

// Groups returns the groups of the sign-in that the sentences name.
func (a *ACL) Groups() (all []string) {
	for m := range a.Mentions {
		if m.Kind == Grouped && !slices.Contains(all, m.Name) {
			all = append(all, m.Name)
		}
	}
	return all
}

// Names reports whether a device with a name would gain or give a right by it, or would make a word ambiguous.
func (a *ACL) Names(name string) bool {
	name = Fold(name)
	for m := range a.Mentions {
		if m.Kind == Named && m.Name == name || a.level5 == nil && Fold(m.Text) == name {
			return true
		}
	}
	return false
}

// NamesDevice reports whether an entry has the name or the address of a device.
func (a *ACL) NamesDevice(d *Device) bool {
	return slices.ContainsFunc(a.Entries, func(e Entry) bool { return e.From.NamesDevice(d) || e.To.NamesDevice(d) })
}

// NamesDevice reports whether the list has the name or the address of a device.
func (s *Side) NamesDevice(d *Device) bool {
	return slices.ContainsFunc(s.Words, func(m Mention) bool { return m.IsName() && m.Means(d) })
}
