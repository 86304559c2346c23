package policy

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// MaxText is the largest size of a policy, in bytes.
const MaxText = 64 << 10

// Policy is a text as feature level 5 reads it. New policies are a [Document]. What its words mean depends on the network:
// see [Policy.Compile].
type Policy struct {
	Sentences []Sentence
	declared  []declaration
}

// Sentence lets each of some words reach each of others.
type Sentence struct {
	Line     int
	Text     string // the line, without its comment
	From, To []string
	Ports    []Ports // none: everything
}

// Allows reports whether the sentence covers some ports.
func (s *Sentence) Allows(p Ports) bool {
	return len(s.Ports) == 0 || slices.ContainsFunc(s.Ports, func(own Ports) bool { return own.Contains(p) })
}

// String returns `line 3: "staff reaches printer"`.
func (s *Sentence) String() string { return fmt.Sprintf("line %d: %q", s.Line, s.Text) }

var (
	tagLine = regexp.MustCompile(`(?i)^tag (\S+) (is|has) (.+?)\.?$`)
	tagWord = regexp.MustCompile(`^\pL[\pL\pM\pN_.-]*$`)
	// A # before a digit belongs to a name, as in "pc #2".
	comment = regexp.MustCompile(`^\s*#.*|\s#(\D.*)?$`)
)

// statements yields the lines that have more than a comment, with their numbers.
func statements(text string) func(yield func(int, string) bool) {
	return func(yield func(int, string) bool) {
		for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), "\n") {
			if line = singleSpaced(comment.ReplaceAllString(line, "")); line != "" && !yield(i+1, line) {
				return
			}
		}
	}
}

func mistake(line int, err error) error {
	return &rules.Error{Line: line, Column: 1, Text: err.Error()}
}

// Parse reads a policy as feature level 5 does, which takes any unknown word for the name of a device.
// A mistake in a line is a [rules.Error].
func Parse(text string) (*Policy, error) {
	if len(text) > MaxText {
		return nil, fmt.Errorf("the policy has %d bytes, at most %d", len(text), MaxText)
	}
	p := new(Policy)
	for number, line := range statements(text) {
		read := p.addSentence
		if tagLine.MatchString(line) {
			read = p.addDeclaration
		}
		if err := read(number, line); err != nil {
			return nil, mistake(number, err)
		}
	}
	if len(p.Sentences) == 0 {
		return nil, errors.New(`the policy has no sentence, so no frame would pass: add one such as "everybody reaches everybody"`)
	}
	return p, nil
}

func (p *Policy) addSentence(number int, line string) error {
	clauses, err := Clauses(line)
	if err != nil {
		const examples = `write "staff reaches printer on tcp/9100", or "tag role is staff or guest"`
		return fmt.Errorf("%q is not understood: %s", input.Clip(line), examples)
	}
	for _, c := range clauses {
		if !c.Reaches {
			return errors.New(`a policy says only who reaches whom, and all else is dropped: make "does not reach" a test of the network`)
		}
		s := Sentence{Line: number, Text: line, From: List(c.From), To: List(c.To)}
		if slices.Contains(s.From, "") || slices.Contains(s.To, "") {
			return errors.New("a name is missing beside a comma")
		}
		if strings.HasSuffix(Fold(c.To), " on") {
			return errors.New(`ports are missing after "on"`)
		}
		if c.On != "" {
			if s.Ports, err = ParsePorts(c.On); err != nil {
				return err
			}
		}
		p.Sentences = append(p.Sentences, s)
	}
	return nil
}

func (p *Policy) addDeclaration(number int, line string) error {
	parts := tagLine.FindStringSubmatch(line)
	d := declaration{line: number, name: Fold(parts[1]), values: List(Fold(parts[3])), flags: strings.EqualFold(parts[2], "has")}
	for _, word := range append([]string{d.name}, d.values...) {
		if !tagWord.MatchString(word) {
			return fmt.Errorf("%q is not a name for a tag or its value: write one word that begins with a letter", input.Clip(word))
		}
	}
	for i, value := range d.values {
		if w, _ := new(Network).Word(value); w.Kind != Named { // it is one word, so it has no mistake
			return fmt.Errorf("%s has a meaning of its own: choose another name for the value", value)
		}
		if slices.Contains(d.values[:i], value) {
			return fmt.Errorf("tag %s has the value %s twice", d.name, value)
		}
	}
	switch {
	case d.name == groupPrefix:
		return errors.New("group=NAME means a group of the sign-in: choose another name for the tag")
	case slices.ContainsFunc(p.declared, func(other declaration) bool { return other.name == d.name }):
		return fmt.Errorf("tag %s is declared twice", d.name)
	case len(p.declared) == vl2.MaxTags:
		return fmt.Errorf("there are more than %d tags", vl2.MaxTags)
	}
	p.declared = append(p.declared, d)
	return nil
}

// Groups returns the groups of the sign-in that the sentences name.
func (p *Policy) Groups() (all []string) {
	for i := range p.Sentences {
		for _, word := range slices.Concat(p.Sentences[i].From, p.Sentences[i].To) {
			if group, ok := GroupOf(word); ok && !slices.Contains(all, group) {
				all = append(all, group)
			}
		}
	}
	return all
}

// Tags returns the tags that the policy declares, ascending by ID. Devices store numbers, so a name that the network has already keeps its
// number. Other numbers come from the names: a value that was removed then never returns as another one.
func (p *Policy) Tags(old []rules.Tag) ([]rules.Tag, error) {
	tags, err := numberTags(p.declared, old)
	if err != nil {
		return nil, err
	}
	return tags, p.checkUndeclared(old, tags)
}

// checkUndeclared refuses a word that is the value of a tag now, and would become the name of a device.
func (p *Policy) checkUndeclared(old, tags []rules.Tag) error {
	before, after := &Network{Tags: old}, &Network{Tags: tags}
	for i := range p.Sentences {
		s := &p.Sentences[i]
		for _, text := range slices.Concat(s.From, s.To) {
			was, _ := before.Word(text) // a mistake is no tag
			if is, _ := after.Word(text); was.Kind == Tagged && is.Kind != Tagged && len(after.valuesCalled(Fold(text))) == 0 {
				const why = "%s is a value of a tag that the policy does not declare: add the line %q"
				return mistake(s.Line, fmt.Errorf(why, text, declarationOf(was.tag)))
			}
		}
	}
	return nil
}

func declarationOf(t *rules.Tag) string {
	var names []string
	for _, v := range t.Values {
		names = append(names, v.Name)
	}
	if len(t.Values) > 0 && t.Values[0].Flag {
		return fmt.Sprintf("tag %s has %s", t.Name, strings.Join(names, " and "))
	}
	return fmt.Sprintf("tag %s is %s", t.Name, strings.Join(names, " or "))
}
