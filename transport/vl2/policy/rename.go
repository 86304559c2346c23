package policy

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
)

// Renamed returns the text of the policy with another word wherever a sentence has the name of a device. Comments and layout stay. A
// policy of feature level 5 is returned as it is.
func (a *ACL) Renamed(text, name, word string) string {
	found := a.mentionsOf(name)
	if len(found) == 0 {
		return text
	}
	lines := strings.Split(lineEnds.Replace(text), "\n")
	for _, m := range found {
		lines[m.Line-1] = m.replace(lines[m.Line-1], word)
	}
	return strings.Join(lines, "\n")
}

// RenamedTests is [ACL.Renamed] for the tests of a network.
func (a *ACL) RenamedTests(tests []string, name, word string) []string {
	if a.level5 != nil {
		return tests
	}
	renamed := make([]string, len(tests))
	for i, test := range tests {
		claims, _ := a.Tests([]string{test}) // one with a mistake has no entries, and stays
		renamed[i] = claims.Renamed(test, name, word)
	}
	return renamed
}

// RenamedPerson returns the text of the policy and its tests with the new name of a person, also in declared groups and among the future
// people. With keepFormer, the new name follows the former one in each list. A policy of feature level 5 has no people.
func (a *ACL) RenamedPerson(text string, tests []string, former, name string, keepFormer bool) (string, []string) {
	if a.level5 != nil {
		return text, tests
	}
	word := personOf(name)
	if !isMailAddress(word) {
		word = ownerPrefix + `="` + word + `"`
	}
	rename := func(text string, d *Document) string {
		found := d.tokensOf(personOf(former))
		if len(found) == 0 {
			return text
		}
		lines := strings.Split(lineEnds.Replace(text), "\n")
		for _, t := range found {
			m := Mention{Text: t.text, Place: t.Place, quoted: t.literal}
			line := []rune(lines[t.Line-1])
			start, end := m.span(line)
			if keepFormer {
				lines[t.Line-1] = string(line[:end]) + ", " + word + string(line[end:])
			} else {
				lines[t.Line-1] = string(line[:start]) + word + string(line[end:])
			}
		}
		return strings.Join(lines, "\n")
	}
	renamed := slices.Clone(tests)
	for i, test := range tests {
		if clauses, err := readTest(test); err == nil {
			renamed[i] = rename(test, &Document{clauses: clauses})
		}
	}
	return rename(text, a.document), renamed
}

// tokensOf returns each place with the name of a person, the last first.
func (d *Document) tokensOf(person string) []token {
	all := slices.Clone(d.futurePeople)
	for i := range d.definitions {
		if def := &d.definitions[i]; def.kind == "group" {
			names, _ := def.body.names() // it was read before
			all = append(all, names...)
		}
	}
	for i := range d.clauses {
		c := &d.clauses[i]
		words := slices.Concat(c.from.names, c.from.except, c.to.names, c.to.except, c.through)
		all = append(all, slices.DeleteFunc(words, func(t token) bool { return t.quoted })...) // those are devices
	}
	all = slices.DeleteFunc(all, func(t token) bool {
		named, err := readPerson(&t)
		return err != nil || named != person
	})
	slices.SortFunc(all, func(x, y token) int { return cmp.Or(y.Line-x.Line, y.Column-x.Column) })
	return slices.CompactFunc(all, func(x, y token) bool { return x.Place == y.Place })
}

// mentionsOf returns each place with the name of a device, the last first. So replacing one does not move the next.
func (a *ACL) mentionsOf(name string) (found []*Mention) {
	for m := range a.Mentions {
		if a.level5 == nil && m.Kind == Named && m.Name == Fold(name) {
			found = append(found, m)
		}
	}
	slices.SortFunc(found, func(x, y *Mention) int { return cmp.Or(y.Line-x.Line, y.Column-x.Column) })
	return slices.CompactFunc(found, func(x, y *Mention) bool { return x.Place == y.Place })
}

// replace returns the line of a mention with a word in its place.
func (m *Mention) replace(line, word string) string {
	text := []rune(line)
	start, end := m.span(text)
	return string(text[:start]) + word + string(text[end:])
}

// span returns where a mention begins and ends in its line.
func (m *Mention) span(text []rune) (start, end int) {
	start, end = m.Column-1, m.Column-1
	parts := len(strings.Fields(m.Text))
	if m.quoted {
		parts = 1
	}
	for range parts {
		for unicode.IsSpace(text[end]) {
			end++
		}
		length, _ := new(token).readWord(text[end:]) // it was read before
		end += length
	}
	if text[end-1] == '.' && !strings.HasSuffix(m.Text, ".") { // the full stop of the sentence
		end--
	}
	return start, end
}
