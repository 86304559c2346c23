package policy

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// The grammar. Commas, "and" and "or" separate the items of a list, and semicolons the clauses of a line.
//
//	line        = declaration | clause { ";" ( clause | list "does" ) }
//	clause      = side verb side [ "through" list ] [ "on" ports ]
//	side        = list [ ( "except" | "but not" ) list ]
//	declaration = ( "tag" | "group" | "range" | "ports" ) NAME ( "is" | "has" ) ... | "future" ( "device" | "person" ) list

// Limits of a policy, beside [MaxText]. They bound the time and the memory that any text can take.
const (
	MaxSentences = 1000
	maxValues    = 256 // of a tag
	maxNameBytes = 127
)

// Document is a text that has the grammar of a policy. What its words mean depends on the network: see [Document.Resolve].
type Document struct {
	clauses     []clause
	tags        []declaration
	definitions []definition
	// future are the devices and the people that need not exist yet.
	futureDevices, futurePeople []token
}

// definition gives a name to people, addresses or ports.
type definition struct {
	kind string // "group", "range" or "ports"
	name token
	body phrase
}

// clause is a sentence whose words have no meaning yet.
type clause struct {
	rules.Place
	text     string // of its line
	from, to side
	through  []token
	ports    *phrase      // nil: everything
	negation *rules.Place // nil: it says who reaches whom
}

// side is a list of names with its exceptions.
type side struct{ names, except []token }

// phrase is the part of a line that a keyword introduces.
type phrase struct {
	keyword token
	tokens  []token
}

var (
	verbs       = []string{"reach", "reaches"}
	auxiliaries = []string{"can", "may", "must", "does", "do", "shall", "should"}
	negations   = []string{"not", "never", "cannot", "can't", "doesn't", "don't", "mustn't", "shouldn't", "won't"}
	// keywords cannot be part of a name without quotes. Those that the grammar does not use would change what a sentence says.
	keywords = slices.Concat(verbs, auxiliaries, negations, []string{
		"and", "or", "on", "except", "but", "through", "via", "no", "nor", "neither", "only", "without", "unless", "excluding",
	})
)

// Read reads a policy. An error in a line is a [rules.Error].
func Read(text string) (*Document, error) {
	d, err := readDocument(text)
	if err != nil {
		return nil, err
	}
	if len(d.clauses) == 0 {
		return nil, errors.New(`the policy has no sentence, so no frame would pass: add one such as "everybody reaches everybody"`)
	}
	for i := range d.clauses {
		if at := d.clauses[i].negation; at != nil {
			return nil, errorAt(*at, `a policy says only who reaches whom, and all else is dropped: `+
				`use "except", or make "does not reach" a test of the network`)
		}
	}
	return d, nil
}

// ReadTags reads a text that declares tags and nothing else. ok is false for any other text.
func ReadTags(text string) (_ *Document, ok bool) {
	d, err := readDocument(text)
	return d, err == nil && len(d.tags) > 0 && len(d.clauses)+len(d.definitions)+len(d.futureDevices)+len(d.futurePeople) == 0
}

// Resembles reports whether a text was probably meant as a policy, and not as rules.
func Resembles(text string) bool {
	for l, err := range linesOf(text) {
		if err == nil && (index(l.tokens, verbs...) >= 0 || isDefinition(l.tokens)) {
			return true
		}
	}
	return false
}

// Sentences returns the number of sentences.
func (d *Document) Sentences() int { return len(d.clauses) }

func readDocument(text string) (*Document, error) {
	if len(text) > MaxText {
		return nil, fmt.Errorf("the policy has %d bytes, at most %d", len(text), MaxText)
	}
	d := new(Document)
	for l, err := range linesOf(text) {
		if err == nil {
			err = d.addLine(l)
		}
		if err != nil {
			return nil, err
		}
	}
	return d, nil
}

func isDefinition(tokens []token) bool {
	return len(tokens) >= 3 && tokens[0].is("tag", "group", "range", "ports") && tokens[2].is("is", "are", "has")
}

func (d *Document) addLine(l *line) error {
	first, isSentence := &l.tokens[0], index(l.tokens, verbs...) >= 0
	switch {
	case isSentence:
		return d.addClauses(l)
	case isDefinition(l.tokens):
		return d.addDefinition(definition{first.word(), l.tokens[1], phrase{l.tokens[2], l.tokens[3:]}})
	case first.is("future"):
		return d.addFuture(l.tokens)
	}
	return errorAt(first.Place, "%s is not understood: %s", &token{text: l.text}, examples)
}

const examples = `write a sentence such as "staff reaches printer on tcp/9100", or a declaration such as "tag role is staff or guest"`

func (d *Document) addFuture(tokens []token) error {
	if len(tokens) < 2 || !tokens[1].is("device", "devices", "person", "people") {
		return errorAt(tokens[0].Place, `write "future device NAME" or "future person ADDRESS"`)
	}
	names, err := phrase{tokens[1], tokens[2:]}.names()
	if tokens[1].is("device", "devices") {
		d.futureDevices = append(d.futureDevices, names...)
	} else {
		d.futurePeople = append(d.futurePeople, names...)
	}
	return err
}

func (d *Document) addDefinition(def definition) error {
	if err := checkNewName(&def.name); err != nil {
		return err
	}
	if def.kind == "tag" {
		return d.addTag(&def)
	}
	if err := checkFreeName(&def.name); err != nil {
		return err
	}
	d.definitions = append(d.definitions, def)
	return nil
}

func checkNewName(name *token) error {
	if name.literal || !tagWord.MatchString(name.text) || len(name.text) > maxNameBytes {
		return errorAt(name.Place, "%s cannot be declared: write one word that begins with a letter, of at most %d bytes",
			name, maxNameBytes)
	}
	return nil
}

// checkFreeName refuses to declare a word that means something in every policy.
func checkFreeName(name *token) error {
	if w, _ := new(Network).Word(name.text); w.Kind != Named || name.is(keywords...) { // one word has no mistake
		return errorAt(name.Place, "%s has a meaning of its own: choose another name", name.text)
	}
	return nil
}

func (d *Document) addTag(def *definition) error {
	tag := declaration{line: def.name.Line, name: Fold(def.name.text), flags: def.body.keyword.is("has")}
	switch {
	case tag.name == groupPrefix:
		return errorAt(def.name.Place, "group=NAME means a group of the sign-in: choose another name for the tag")
	case slices.ContainsFunc(d.tags, func(other declaration) bool { return other.name == tag.name }):
		return errorAt(def.name.Place, "tag %s is declared twice", tag.name)
	case len(d.tags) == vl2.MaxTags:
		return errorAt(def.name.Place, "there are more than %d tags", vl2.MaxTags)
	}
	values, err := def.body.names()
	if err != nil {
		return err
	}
	if len(values) > maxValues {
		return errorAt(def.name.Place, "tag %s has %d values, at most %d", tag.name, len(values), maxValues)
	}
	for i := range values {
		value := &values[i]
		if err := checkNewName(value); err != nil {
			return err
		}
		if err := checkFreeName(value); err != nil {
			return err
		}
		if slices.Contains(tag.values, Fold(value.text)) {
			return errorAt(value.Place, "tag %s has the value %s twice", tag.name, value.text)
		}
		tag.values = append(tag.values, Fold(value.text))
	}
	d.tags = append(d.tags, tag)
	return nil
}

func (d *Document) addClauses(l *line) error {
	var previous *clause
	for rest := l.tokens; len(rest) > 0; {
		var tokens []token
		first := rest[0]
		if end := index(rest, ";"); end >= 0 {
			tokens, rest = rest[:end], rest[end+1:]
		} else {
			tokens, rest = rest, nil
		}
		c := &clause{Place: first.Place, text: l.text}
		if err := c.read(tokens, previous); err != nil {
			return err
		}
		if len(d.clauses) == MaxSentences {
			return errorAt(c.Place, "there are more than %d sentences: give devices a tag, and write one sentence for it", MaxSentences)
		}
		d.clauses, previous = append(d.clauses, *c), c
	}
	return nil
}

// read reads one clause. Without a verb, it repeats the previous one for other senders, as in "guests do not".
func (c *clause) read(tokens []token, previous *clause) (err error) {
	at := index(tokens, verbs...)
	subject := tokens
	if at >= 0 {
		subject = tokens[:at]
	}
	senders := c.cutAuxiliaries(subject)
	switch {
	case at < 0 && (previous == nil || len(senders) == len(subject)):
		return errorAt(c.Place, `"reaches" is missing: %s`, examples)
	case len(senders) == 0:
		return errorAt(c.Place, "the sentence does not say who reaches something: %s", examples)
	}
	c.from, err = (phrase{senders[0], senders}).side()
	if err != nil {
		return err
	}
	if at < 0 {
		c.to, c.through, c.ports = previous.to, previous.through, previous.ports
		return nil
	}
	return c.readObject(phrase{tokens[at], tokens[at+1:]})
}

// cutAuxiliaries returns the words before "can", "does not" and the like, and notes a negation.
func (c *clause) cutAuxiliaries(tokens []token) []token {
	if last := len(tokens) - 1; last >= 0 && tokens[last].is(negations...) {
		c.negation, tokens = &tokens[last].Place, tokens[:last]
	}
	if last := len(tokens) - 1; last >= 0 && tokens[last].is(auxiliaries...) {
		tokens = tokens[:last]
	}
	return tokens
}

// readObject reads what follows the verb.
func (c *clause) readObject(object phrase) (err error) {
	object, c.ports = object.cut("on")
	object, through := object.cut("through", "via")
	c.to, err = object.side()
	if err != nil {
		return err
	}
	if through != nil {
		c.through, err = through.names()
	}
	return err
}

// cut splits a phrase at the first of some keywords. after is nil if it has none.
func (p phrase) cut(words ...string) (before phrase, after *phrase) {
	at := index(p.tokens, words...)
	if at < 0 {
		return p, nil
	}
	return phrase{p.keyword, p.tokens[:at]}, &phrase{p.tokens[at], p.tokens[at+1:]}
}

// cutExceptions splits a phrase at "except" or "but not", which may follow a comma.
func (p phrase) cutExceptions() (before phrase, exceptions *phrase, err error) {
	before, exceptions = p.cut("except", "but")
	if exceptions == nil {
		return before, nil, nil
	}
	if exceptions.keyword.is("but") {
		if index(exceptions.tokens, "not") != 0 {
			return before, nil, errorAt(exceptions.keyword.Place, `write "except" or "but not"`)
		}
		exceptions.tokens = exceptions.tokens[1:]
	}
	if last := len(before.tokens) - 1; last >= 0 && before.tokens[last].is(",") {
		before.tokens = before.tokens[:last]
	}
	return before, exceptions, nil
}

func (p phrase) side() (s side, err error) {
	p, exceptions, err := p.cutExceptions()
	if err != nil {
		return s, err
	}
	s.names, err = p.names()
	if err == nil && exceptions != nil {
		s.except, err = exceptions.names()
	}
	return s, err
}

// items splits a list. Each item has a token at least.
func (p phrase) items() (all [][]token, err error) {
	separator, rest := &p.keyword, p.tokens
	for {
		end := index(rest, ",", "and", "or")
		switch {
		case len(rest) == 0:
			return nil, errorAt(separator.Place, "something is missing after %s", separator)
		case end == 0:
			return nil, errorAt(rest[0].Place, "something is missing before %s", &rest[0])
		case end < 0:
			return append(all, rest), nil
		}
		all = append(all, rest[:end])
		separator, rest = &rest[end], rest[end+1:]
		if separator.is(",") && index(rest, "and", "or") == 0 {
			separator, rest = &rest[0], rest[1:]
		}
	}
}

// names splits a list, and joins the words of each name.
func (p phrase) names() ([]token, error) {
	items, err := p.items()
	if err != nil {
		return nil, err
	}
	names := make([]token, len(items))
	for i, item := range items {
		for j := range item {
			switch t := &item[j]; {
			case t.is(keywords...) || t.is(";"):
				return nil, errorAt(t.Place, "%s is not understood here: a sentence is WHO reaches WHOM, "+
					"with \"except\" after either list, and \"on PORTS\" at the end; a name with this word needs quotes", t)
			case t.literal && len(item) > 1:
				return nil, errorAt(item[1].Place, "a comma is missing before %s", &item[1])
			}
		}
		names[i] = item[0]
		names[i].text = joinTokens(item)
	}
	return names, nil
}

// hasSpace reports whether a name consists of several words that are not in quotes.
func (t *token) hasSpace() bool { return !t.literal && strings.Contains(t.text, " ") }
