// Package rules compiles the flow rules of a virtual network. The language is that of ZeroTier's rules editor:
//
//	# comment
//	drop                            an action, then its matches, then a semicolon
//		not ethertype ipv4      matches are joined by and, unless or stands between them
//		and not ethertype arp
//	;
//	accept;                         without a match: always
//
//	tag department                  a number that devices have, for rules to compare
//		id 1000
//		enum 100 sales          names of values; flag 0 guest names a bit
//		default sales
//	;
//	cap admin                       rules for the devices that are given the capability
//		id 2000
//		accept ipprotocol tcp and dport 22;
//	;
//	macro port($p) accept dport $p; ;
//	include port(80)
//
// [Compile] is pure. Its errors have a line and a column, and so does each compiled rule.
package rules

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/vl2"
)

// Program is a compiled text.
type Program struct {
	Rules        []vl2.Rule
	Places       []Place // of each rule
	Tags         []Tag   // ascending by ID
	Capabilities []Capability
}

// Place is a line and a column of a text, counted from 1.
type Place struct{ Line, Column int }

// Tag is a number that devices have.
type Tag struct {
	ID         uint32
	Name       string
	HasDefault bool
	Default    uint32
	Values     []Value
}

// Value is the name of a tag's value.
type Value struct {
	Name  string
	Value uint32
	Flag  bool // a bit, or several
}

// Capability is a set of rules that devices can be given.
type Capability struct {
	ID      uint32
	Name    string
	Default bool // every device has it
	Rules   []vl2.Rule
	Places  []Place
}

// Error is an error in the source text.
type Error struct {
	Place
	Text string
}

// Error returns "line 3, column 5: what is wrong".
func (e *Error) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Text)
}

// word is a token of the text. Spaces separate words, and a semicolon is a word by itself.
type word struct {
	Place
	text string // as written
}

func (w *word) lower() string { return strings.ToLower(w.text) }

func (w *word) errorf(format string, a ...any) error {
	return &Error{w.Place, fmt.Sprintf(format, a...)}
}

// plainSpaces replaces the line ends and spaces that editors and web pages leave. An unknown line end would hide rules in a comment.
var plainSpaces = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u0085", "\n", "\u2028", "\n", "\u2029", "\n", "\u00a0", " ", "\ufeff", "")

// split cuts a text into words. Within parentheses spaces do not count.
func split(text string) (words []word) {
	for n, line := range strings.Split(plainSpaces.Replace(text), "\n") {
		column, start, open := 0, 0, false
		end := func(i int) {
			if start < i {
				words = append(words, word{Place{n + 1, column}, strings.Map(dropSpace, line[start:i])})
			}
		}
		at := 0
		for i, c := range line {
			at++
			space := c == ' ' || c == '\t' || c == '\r'
			if start == i {
				column = at
				if c == '#' {
					start = len(line)
					break
				}
			}
			switch {
			case c == '(':
				open = true
			case c == ')':
				open = false
			case c == ';' || space && !open:
				end(i)
				if c == ';' {
					words = append(words, word{Place{n + 1, at}, ";"})
				}
				start = i + 1
			}
		}
		end(len(line))
	}
	return words
}

func dropSpace(c rune) rune {
	if c == ' ' || c == '\t' || c == '\r' {
		return -1
	}
	return c
}

// block is a keyword and what belongs to it.
type block struct {
	word
	body []word
}

var actions = map[string]vl2.RuleType{
	"drop": vl2.ActionDrop, "accept": vl2.ActionAccept, "break": vl2.ActionBreak, "tee": vl2.ActionTee, "watch": vl2.ActionWatch, "redirect": vl2.ActionRedirect,
}

// blocks groups words into blocks. A block ends with its semicolon, or with the text.
func blocks(words []word) (list []block, err error) {
	for len(words) > 0 {
		b := block{word: words[0]}
		words = words[1:]
		keyword := b.lower()
		_, action := actions[keyword]
		switch {
		case keyword == ";":
			continue
		case keyword == "include":
			if len(words) == 0 || words[0].text == ";" {
				return nil, b.errorf("include needs the name of a macro")
			}
			b.body, words = words[:1], words[1:]
		case action || keyword == "macro" || keyword == "tag" || keyword == "cap":
			end := closing(words, action)
			if end < len(words) && words[end].text != ";" {
				return nil, words[end].errorf("%s begins before %s (line %d) has ended: a semicolon is missing", words[end].text, b.text, b.Line)
			}
			if end == len(words) && !action && countActions(words) > 1 {
				return nil, b.errorf("%s has no end, so all rules below belong to it: a semicolon is missing after its last rule", b.text)
			}
			b.body = words[:end]
			words = words[min(end+1, len(words)):]
		default:
			return nil, b.errorf("%q is not an action (%s), nor macro, tag, cap or include", b.text, names(actions))
		}
		list = append(list, b)
	}
	return list, nil
}

func countActions(words []word) (n int) {
	for i := range words {
		if _, ok := actions[words[i].lower()]; ok {
			n++
		}
	}
	return n
}

// closing returns the index of the semicolon that ends a block. Inside an action, it stops early at the next action keyword.
func closing(words []word, action bool) int {
	depth := 0
	for i := range words {
		_, opens := actions[words[i].lower()]
		switch {
		case opens && action:
			return i
		case opens:
			depth++
		case words[i].text != ";":
		case depth == 0:
			return i
		default:
			depth--
		}
	}
	return len(words)
}

// names lists the keys of a map for an error message.
func names[V any](m map[string]V) string { return strings.Join(slices.Sorted(maps.Keys(m)), ", ") }

type macro struct {
	parameters []string
	body       []word
}

type compiler struct {
	macros map[string]macro
	tags   map[string]*Tag
	depth  int // of macros that include macros
}

// Compile compiles a text.
func Compile(text string) (*Program, error) {
	all, err := blocks(split(text))
	if err != nil {
		return nil, err
	}
	c := &compiler{macros: map[string]macro{}, tags: map[string]*Tag{}}
	p := &Program{}
	var rules, caps []block
	for i := range all {
		b := &all[i]
		switch b.lower() {
		case "macro":
			err = c.macro(b)
		case "tag":
			err = c.tag(b, p)
		case "cap":
			caps = append(caps, *b)
		default:
			rules = append(rules, *b)
		}
		if err != nil {
			return nil, err
		}
	}
	for i := range caps {
		if err := c.capability(&caps[i], p); err != nil {
			return nil, err
		}
	}
	if p.Rules, p.Places, err = c.rules(rules, nil); err != nil {
		return nil, err
	}
	if len(p.Rules) > vl2.MaxRules {
		return nil, &Error{p.Places[vl2.MaxRules], fmt.Sprintf("this is rule %d: devices take no more than %d", vl2.MaxRules+1, vl2.MaxRules)}
	}
	slices.SortFunc(p.Tags, func(a, b Tag) int { return cmp.Compare(a.ID, b.ID) })
	slices.SortFunc(p.Capabilities, func(a, b Capability) int { return cmp.Compare(a.ID, b.ID) })
	return p, nil
}

// call splits name(a,b) into name and arguments.
func call(w *word) (name string, arguments []string) {
	name, rest, _ := strings.Cut(w.text, "(")
	for a := range strings.SplitSeq(strings.TrimSuffix(rest, ")"), ",") {
		if a != "" {
			arguments = append(arguments, a)
		}
	}
	return strings.ToLower(name), arguments
}

// name checks the name in a definition.
func (b *block) name(kind string) (string, error) {
	if len(b.body) == 0 {
		return "", b.errorf("%s needs a name", kind)
	}
	w := &b.body[0]
	name, _ := call(w)
	if !isName(name) {
		return "", w.errorf("%q cannot be the name of a %s: write letters, digits and _, and begin with a letter", w.text, kind)
	}
	return name, nil
}

func (c *compiler) macro(b *block) error {
	name, err := b.name("macro")
	if err != nil {
		return err
	}
	if _, twice := c.macros[name]; twice {
		return b.body[0].errorf("there are two macros %s", name)
	}
	_, parameters := call(&b.body[0])
	c.macros[name] = macro{parameters, b.body[1:]}
	return nil
}

func (c *compiler) capability(b *block, p *Program) error {
	name, err := b.name("cap")
	if err != nil {
		return err
	}
	k := Capability{Name: name}
	words, hasID := b.body[1:], false
	for len(words) > 0 {
		if w := &words[0]; w.lower() == "id" && len(words) > 1 {
			if k.ID, err = number(&words[1], 1<<32-1); err != nil {
				return err
			}
			words, hasID = words[2:], true
		} else if w.lower() == "default" {
			k.Default, words = true, words[1:]
		} else {
			break
		}
	}
	if !hasID {
		return b.errorf("cap %s has no id: write  id 1000  below its name, any number that no other cap has", name)
	}
	for i := range p.Capabilities {
		if o := &p.Capabilities[i]; o.ID == k.ID || o.Name == name {
			return b.errorf("cap %s has the name or the id of another one", name)
		}
	}
	inner, err := blocks(words)
	if err != nil {
		return err
	}
	if k.Rules, k.Places, err = c.rules(inner, nil); err != nil {
		return err
	}
	if len(k.Rules) > vl2.MaxCapabilityRules {
		return b.errorf("cap %s has %d rules, at most %d", name, len(k.Rules), vl2.MaxCapabilityRules)
	}
	p.Capabilities = append(p.Capabilities, k)
	return nil
}

func (c *compiler) tag(b *block, p *Program) error {
	name, err := b.name("tag")
	if err != nil {
		return err
	}
	t := &Tag{Name: name}
	hasID, standard := false, (*word)(nil)
	for words := b.body[1:]; len(words) > 0; {
		w, arguments := &words[0], 1
		if w.lower() == "enum" || w.lower() == "flag" {
			arguments = 2
		}
		if len(words) <= arguments {
			return w.errorf("%s needs %d more words", w.text, arguments+1-len(words))
		}
		if w.lower() == "id" && hasID || w.lower() == "default" && standard != nil {
			return w.errorf("tag %s has %s twice", name, w.lower())
		}
		switch w.lower() {
		case "id":
			t.ID, err = number(&words[1], 1<<32-1)
			hasID = true
		case "default":
			standard = &words[1]
		case "enum", "flag":
			err = t.value(w.lower() == "flag", &words[1], &words[2])
		default:
			err = w.errorf("%q is not allowed in a tag: use id, enum, flag or default", w.text)
		}
		if err != nil {
			return err
		}
		words = words[1+arguments:]
	}
	if !hasID {
		return b.errorf("tag %s has no id: write  id 1000  below its name, any number that no other tag has", name)
	}
	for i := range p.Tags {
		if o := &p.Tags[i]; o.ID == t.ID || o.Name == name {
			return b.errorf("tag %s has the name or the id of another one", name)
		}
	}
	if standard != nil {
		if t.Default, err = t.read(standard); err != nil {
			return err
		}
		t.HasDefault = true
	}
	c.tags[name] = t
	p.Tags = append(p.Tags, *t)
	return nil
}

// value adds the name of a value or of bits.
func (t *Tag) value(flag bool, value, name *word) (err error) {
	v := Value{Name: name.lower(), Flag: flag}
	if !isName(v.Name) {
		return name.errorf("%q cannot be a name: write letters, digits and _, and begin with a letter", name.text)
	}
	if slices.ContainsFunc(t.Values, func(o Value) bool { return o.Name == v.Name }) {
		return name.errorf("%s is defined twice", name.text)
	}
	if !flag {
		v.Value, err = number(value, 1<<32-1)
	} else {
		for part := range strings.SplitSeq(value.text, ",") {
			if i := slices.IndexFunc(t.Values, func(o Value) bool { return o.Flag && o.Name == strings.ToLower(part) }); i >= 0 {
				v.Value |= t.Values[i].Value
				continue
			}
			bit, bad := number(&word{value.Place, part}, 31)
			if bad != nil {
				return value.errorf("%q is not the number of a bit (0 to 31), nor a flag above", part)
			}
			v.Value |= 1 << bit
		}
	}
	t.Values = append(t.Values, v)
	return err
}

// read reads a value of the tag: a name or a number.
func (t *Tag) read(w *word) (uint32, error) {
	if t != nil {
		for _, v := range t.Values {
			if v.Name == w.lower() {
				return v.Value, nil
			}
		}
	}
	n, err := number(w, 1<<32-1)
	if err != nil && t != nil {
		return 0, w.errorf("tag %s has no value %q", t.Name, w.text)
	}
	return n, err
}

const maxDepth = 16

// rules compiles actions and includes. Parameters replace the words that begin with $.
func (c *compiler) rules(list []block, parameters map[string]string) (rules []vl2.Rule, places []Place, err error) {
	for i := range list {
		b := &list[i]
		if b.lower() != "include" {
			if _, ok := actions[b.lower()]; !ok {
				return nil, nil, b.errorf("%s begins inside a cap or a macro: a semicolon is missing before it", b.text)
			}
			var r []vl2.Rule
			if r, err = c.action(b, parameters); err != nil {
				return nil, nil, err
			}
			rules = append(rules, r...)
			places = append(places, slices.Repeat([]Place{b.Place}, len(r))...)
			continue
		}
		r, p, err := c.include(&b.body[0], parameters)
		if err != nil {
			return nil, nil, err
		}
		rules, places = append(rules, r...), append(places, p...)
		if len(rules) > vl2.MaxRules {
			return nil, nil, b.errorf("more than %d rules", vl2.MaxRules)
		}
	}
	return rules, places, nil
}

func (c *compiler) include(w *word, outer map[string]string) ([]vl2.Rule, []Place, error) {
	name, arguments := call(w)
	m, ok := c.macros[name]
	switch {
	case !ok:
		return nil, nil, w.errorf("there is no macro %s", name)
	case len(arguments) != len(m.parameters):
		return nil, nil, w.errorf("macro %s takes %d arguments, not %d", name, len(m.parameters), len(arguments))
	case c.depth == maxDepth:
		return nil, nil, w.errorf("macro %s includes itself", name)
	}
	parameters := map[string]string{}
	for i, p := range m.parameters {
		if parameters[p] = arguments[i]; outer[arguments[i]] != "" {
			parameters[p] = outer[arguments[i]]
		}
	}
	inner, err := blocks(m.body)
	if err != nil {
		return nil, nil, err
	}
	c.depth++
	defer func() { c.depth-- }()
	return c.rules(inner, parameters)
}
