package policy

import (
	"errors"
	"slices"

	"go4.org/netipx"

	"github.com/rootd/rootd/transport/vl2/rules"
)

// acl returns the meaning that feature level 5 has given the sentences.
func (c *Compiled) acl() *ACL {
	n := c.Network
	a := &ACL{Network: n, words: newVocabulary(n), territories: n.territories(), document: new(Document), level5: c}
	for i := range c.Sentences {
		s := &c.Sentences[i]
		e := Entry{Line: s.Line, Text: s.Text, Ports: Everything()}
		e.From, e.To = n.level5Side(s.Line, s.Senders), n.level5Side(s.Line, s.Receivers)
		if len(s.Ports) > 0 {
			e.Ports = PortSetOf(s.Ports...)
		}
		a.add(&e)
	}
	return a
}

func (n *Network) level5Side(line int, words []Word) (s Side) {
	for _, w := range words {
		if w.Routed() {
			w.hosts = n.level5Hosts(&w)
		}
		s.Words = append(s.Words, Mention{Word: w, Line: line, Column: 1})
		for _, r := range w.routes {
			s.regions = append(s.regions, territory{r, intersect(w.hosts, setOf(r.Target))})
		}
	}
	s.services = n.servicesOf(s.Words)
	return s
}

func (n *Network) level5Hosts(w *Word) *netipx.IPSet {
	var sets []*netipx.IPSet
	for _, a := range n.areas(w) {
		sets = append(sets, minus(setOf(a.prefix), setOf(a.except...)))
	}
	return union(sets...)
}

// Relation is how the reading of a text relates to that of feature level 5.
type Relation uint8

// The relations.
const (
	Different Relation = iota // level 5 refuses the text, or gives a word another meaning
	Narrower                  // level 5 opens more ports, as for "tcp 22"
	Same
)

// CompareLevel5 compares the policy with what feature level 5 makes of its text. Unless they are the same, the error names the first line
// that differs.
func (a *ACL) CompareLevel5(text string) (Relation, error) {
	old, err := Compile(text, a.Network)
	if err != nil {
		if mistake, ok := errors.AsType[*rules.Error](err); ok {
			return Different, errorAt(mistake.Place, "feature level 5 does not take this line: %s", mistake.Text)
		}
		return Different, err
	}
	var narrower error
	for i := range a.Entries {
		e := &a.Entries[i]
		at := rules.Place{Line: e.Line, Column: 1}
		if i >= len(old.Sentences) || !e.From.sameAs(old.Sentences[i].Senders) || !e.To.sameAs(old.Sentences[i].Receivers) {
			return Different, errorAt(at, "feature level 5 gives the words of this line another meaning")
		}
		ports := Everything()
		if s := &old.Sentences[i]; len(s.Ports) > 0 {
			ports = PortSetOf(s.Ports...)
		}
		switch {
		case !ports.Contains(e.Ports):
			return Different, errorAt(at, "feature level 5 reads the ports of this line as %s", ports)
		case narrower == nil && !e.Ports.Contains(ports):
			narrower = errorAt(at, "feature level 5 reads the ports of this line as %s, and not as %s", ports, e.Ports)
		}
	}
	switch {
	case len(old.Sentences) > len(a.Entries):
		return Different, mistake(old.Sentences[len(a.Entries)].Line, errors.New("feature level 5 finds a further sentence in this line"))
	case narrower != nil:
		return Narrower, narrower
	}
	return Same, nil
}

func (s *Side) sameAs(words []Word) bool {
	return len(s.Except)+len(s.Through) == 0 && slices.EqualFunc(s.Words, words, func(m Mention, w Word) bool {
		return m.Kind == w.Kind && m.Name == w.Name && m.Range == w.Range && m.address == w.address
	})
}
