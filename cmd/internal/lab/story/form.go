package story

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/input"
)

// Form is a statement with placeholders in capitals, such as "cut MACHINES from MACHINES". A placeholder that ends in S takes one or more
// words, up to the next word of the form.
type Form string

// Args has the words of each placeholder.
type Args [][]string

// Word returns the word of a placeholder that takes one.
func (a Args) Word(i int) string { return a[i][0] }

// Verb returns the first word of the form.
func (f Form) Verb() string {
	verb, _, _ := strings.Cut(string(f), " ")
	return verb
}

func isPlaceholder(word string) bool { return word[0] >= 'A' && word[0] <= 'Z' }

// Placeholders returns the placeholders, in the order of [Args].
func (f Form) Placeholders() []string {
	return slices.DeleteFunc(strings.Fields(string(f)), func(word string) bool { return !isPlaceholder(word) })
}

func (f Form) match(words []string) (args Args, isMatch bool) {
	parts := strings.Fields(string(f))
	for i, part := range parts {
		taken := 1
		if isPlaceholder(part) && strings.HasSuffix(part, "S") {
			taken = len(words)
			if i+1 < len(parts) {
				taken = slices.Index(words, parts[i+1])
			}
		}
		if taken < 1 || taken > len(words) {
			return nil, false
		}
		if isPlaceholder(part) {
			args = append(args, words[:taken])
		} else if words[0] != part {
			return nil, false
		}
		words = words[taken:]
	}
	return args, len(words) == 0
}

// Vocabulary returns an error if a word cannot stand for a placeholder.
type Vocabulary func(placeholder, word string) error

// Find returns the index of the first form that a line has, and the words of its placeholders.
func Find(forms []Form, l Line, check Vocabulary) (index int, args Args, err error) {
	for i, f := range forms {
		args, isMatch := f.match(l.Words)
		if !isMatch {
			continue
		}
		for k, placeholder := range f.Placeholders() {
			for _, word := range args[k] {
				if err := check(placeholder, word); err != nil {
					return 0, nil, l.Errorf("%w", err)
				}
			}
		}
		return i, args, nil
	}
	return 0, nil, l.Errorf("%s", describeMismatch(forms, l.Words[0]))
}

func describeMismatch(forms []Form, verb string) string {
	var verbs, sameVerb []string
	for _, f := range forms {
		verbs = append(verbs, f.Verb())
		if f.Verb() == verb {
			sameVerb = append(sameVerb, string(f))
		}
	}
	if len(sameVerb) > 0 {
		return "write it as: " + strings.Join(sameVerb, "; or: ")
	}
	return Unknown("statement", verb, verbs).Error()
}

// Unknown returns the error for a word that is none of the known ones.
func Unknown(kind, word string, known []string) error {
	const mostListed = 40
	if similar := input.Similar(strings.ToLower(word), known); similar != "" {
		return fmt.Errorf("there is no %s %q: did you mean %s?", kind, input.Clip(word), similar)
	}
	known = slices.Compact(slices.Sorted(slices.Values(known)))
	return fmt.Errorf("there is no %s %q: choose from %s", kind, input.Clip(word), strings.Join(known[:min(len(known), mostListed)], ", "))
}
