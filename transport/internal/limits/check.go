package limits

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"unicode/utf8"

	"github.com/rootd/rootd/transport/input"
)

// Check returns the first field of v that exceeds its limit or has a control character, or nil.
//
// Earlier releases stored texts that are refused today. Clients send those back when they change something else, so a text passes if its
// fault is already in the value that stored returns. stored may be nil. It is called at most once, and only for a faulty text.
func (s *Shape) Check(v any, stored func() any) *Error {
	c := checker{stored: stored}
	return c.value(s, reflect.ValueOf(v))
}

type checker struct {
	stored func() any
	exempt map[string]bool // the stored texts, and their lines; nil: not read yet
}

func (c *checker) value(s *Shape, v reflect.Value) *Error {
	v = reflect.Indirect(v)
	if !v.IsValid() {
		return nil
	}
	switch s.Kind {
	case Text:
		return c.text(s, v.String())
	case Parsed:
		return c.text(s, zoneOf(v))
	case Binary:
		if v.Len() > s.Max {
			return s.tooLarge()
		}
	case JSON:
		return c.json(s, v)
	case List:
		return c.list(s, v)
	case Object:
		return c.object(s, v)
	}
	return nil
}

func (c *checker) list(s *Shape, v reflect.Value) *Error {
	if v.Len() > s.Max {
		return s.tooLarge()
	}
	for i := range v.Len() {
		if err := c.value(s.Elem, v.Index(i)); err != nil {
			return err.inEntry(i)
		}
	}
	return nil
}

func (c *checker) object(s *Shape, v reflect.Value) *Error {
	for i := range s.Fields {
		f := &s.Fields[i]
		field, _ := v.FieldByIndexErr(f.Index) // not valid below an embedded nil pointer
		if err := c.value(f.Shape, field); err != nil {
			return err.inField(f.Name)
		}
	}
	return nil
}

// zoneOf returns the zone of an IPv6 address, which is the only free text that a parsed value keeps.
func zoneOf(v reflect.Value) string {
	if a, ok := reflect.TypeAssert[netip.AddrPort](v); ok {
		return a.Addr().Zone()
	}
	a, _ := reflect.TypeAssert[netip.Addr](v)
	return a.Zone()
}

func (c *checker) json(s *Shape, v reflect.Value) *Error {
	if v.Kind() == reflect.Struct || v.IsZero() { // a struct has parsed its JSON, and keeps none of the text
		return nil
	}
	if compact, _ := json.Marshal(v.Interface()); len(compact) > s.Max {
		return s.tooLarge()
	}
	anyText := &Shape{Kind: Text, Max: s.Max, Multiline: true}
	for _, text := range textsIn(v.Interface()) {
		if err := c.text(anyText, text); err != nil {
			return err
		}
	}
	return nil
}

func (c *checker) text(s *Shape, text string) *Error {
	switch {
	case len(text) <= s.Max && input.FirstControl(text, s.Multiline) < 0 && utf8.ValidString(text), c.isStored(text):
		return nil
	case len(text) > s.Max:
		return s.tooLarge()
	case !utf8.ValidString(text):
		return &Error{Problem: "is not UTF-8", Hint: "send it as UTF-8"}
	case !s.Multiline:
		return controlError(text[input.FirstControl(text, false):], "")
	}
	number := 0
	for line := range strings.Lines(text) {
		number++
		if at := input.FirstControl(line, true); at >= 0 && !c.isStored(withoutBreak(line)) {
			return controlError(line[at:], fmt.Sprintf(" in line %d", number))
		}
	}
	return nil
}

// controlError describes the first character of a text.
func controlError(text, place string) *Error {
	r, _ := utf8.DecodeRuneInString(text)
	return &Error{Problem: fmt.Sprintf("has the control character %U%s", r, place), Hint: "remove it; editors may not show it"}
}

func (c *checker) isStored(text string) bool {
	if c.exempt == nil && c.stored != nil {
		c.exempt = map[string]bool{}
		for _, stored := range textsIn(c.stored()) {
			c.exempt[stored] = true
			for line := range strings.Lines(stored) {
				c.exempt[withoutBreak(line)] = true
			}
		}
	}
	return c.exempt[text]
}

func withoutBreak(line string) string {
	return strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r")
}

// textsIn returns all strings in the JSON form of v, with the keys of its objects.
func textsIn(v any) (all []string) {
	encoded, _ := json.Marshal(v) // invalid JSON has no texts; its parser refuses it later
	tokens := json.NewDecoder(bytes.NewReader(encoded))
	tokens.UseNumber()
	for {
		token, err := tokens.Token()
		if err != nil {
			return all
		}
		if text, ok := token.(string); ok {
			all = append(all, text)
		}
	}
}
