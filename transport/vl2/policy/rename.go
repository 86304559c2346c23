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
	text, start := []rune(line), m.Column-1
	parts, end := len(strings.Fields(m.Text)), start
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
	return string(text[:start]) + word + string(text[end:])
}
