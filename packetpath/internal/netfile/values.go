package netfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/input"
)

// No larger value is parsed. The exact limit of a key is that of the admin API, which [mergeKeys] applies afterwards.
const (
	maxText  = 1 << 20 // bytes; rules that were stored as JSON become a long text in an export
	maxItems = network.MaxRecords
)

// itemError is an error in one item of a list. The item leads to its line.
type itemError struct {
	item string
	error
}

func flag[T any](name string, field func(*T) *bool) key[T] {
	return key[T]{name: name, get: func(t *T) any { return *field(t) }, set: func(t *T, v any) error {
		switch strings.ToLower(strings.TrimSpace(fmt.Sprint(v))) {
		case "true", "yes", "on", "1":
			*field(t) = true
		case "false", "no", "off", "0":
			*field(t) = false
		default:
			return fmt.Errorf("%s is not true or false", describe(v))
		}
		return nil
	}}
}

func number[T any, N uint16 | uint32](name string, field func(*T) *N, least, most N) key[T] {
	return key[T]{name: name, get: func(t *T) any { return int64(*field(t)) }, set: func(t *T, v any) error {
		n, err := strconv.ParseUint(strings.TrimSpace(fmt.Sprint(v)), 10, 64)
		if _, hasPoint := v.(float64); hasPoint || err != nil || n < uint64(least) || n > uint64(most) { // 1.000 may mean a thousand
			return fmt.Errorf("%s is not a whole number from %d to %d", describe(v), least, most)
		}
		*field(t) = N(n)
		return nil
	}}
}

// parsed is a key whose value is a string in the file.
func parsed[T any](name string, format func(*T) string, parse func(*T, string) error) key[T] {
	return key[T]{name: name, get: func(t *T) any { return format(t) }, set: func(t *T, v any) error {
		s, ok := v.(string)
		if !ok {
			return fmt.Errorf("%s is not a text: write one in quotes", describe(v))
		}
		if len(s) > maxText {
			return fmt.Errorf("the text has %d bytes, which is more than any key allows", len(s))
		}
		return parse(t, s)
	}}
}

func text[T any](name string, field func(*T) *string) key[T] {
	return parsed(name, func(t *T) string { return *field(t) }, func(t *T, s string) error { *field(t) = s; return nil })
}

// object is a key that holds a JSON object as a string. TOML has no null, and no numbers of any size.
func object[T any](name string, field func(*T) *json.RawMessage) key[T] {
	return parsed(name, func(t *T) string { return string(*field(t)) }, func(t *T, s string) (err error) {
		if s != "" && !json.Valid([]byte(s)) {
			return errors.New("it is not a JSON object")
		}
		*field(t), err = network.CanonicalExtra([]byte(s))
		return err
	})
}

// words is a key whose value is a list of strings. A single string counts as a list, and split finds several items in one string.
func words[T any](name string, split func(...string) []string, format func(*T) []string, parse func(*T, []string) error) key[T] {
	none := any([]string{})
	get := func(t *T) any {
		if all := format(t); all != nil {
			return all
		}
		return none
	}
	return key[T]{name: name, get: get, set: func(t *T, v any) error {
		texts, err := stringsOf(v)
		if err != nil {
			return err
		}
		var items []string
		for _, s := range texts {
			items = append(items, split(s)...)
		}
		if len(items) > maxItems {
			return fmt.Errorf("the list has %d entries, which is more than any key allows", len(items))
		}
		return parse(t, items)
	}}
}

func stringsOf(v any) (texts []string, err error) {
	switch v := v.(type) {
	case []string:
		return v, nil
	case string:
		return []string{v}, nil
	case []any:
		for _, item := range v {
			s, ok := item.(string)
			if !ok {
				return nil, fmt.Errorf("the list has %s: write each item as a text in quotes", describe(item))
			}
			texts = append(texts, s)
		}
		return texts, nil
	}
	return nil, fmt.Errorf(`%s is not a list such as ["a", "b"]`, describe(v))
}

// list is [words] for a field whose items print and parse themselves.
func list[T any, E fmt.Stringer](name string, field func(*T) *[]E, split func(...string) []string, parse func(string) (E, error)) key[T] {
	format := func(t *T) (all []string) {
		for _, item := range *field(t) {
			all = append(all, item.String())
		}
		return all
	}
	return words(name, split, format, func(t *T, all []string) (err error) {
		*field(t), err = readItems(all, parse)
		return err
	})
}

func readItems[E any](texts []string, parse func(string) (E, error)) (all []E, err error) {
	for _, s := range texts {
		item, err := parse(s)
		if err != nil {
			return nil, &itemError{s, err}
		}
		all = append(all, item)
	}
	return all, nil
}

// splitLines returns the lines that are not blank. It leaves their spaces, because stored records may have any.
func splitLines(texts ...string) []string {
	lines := strings.Split(strings.ReplaceAll(strings.Join(texts, "\n"), "\t", " "), "\n")
	return slices.DeleteFunc(lines, func(line string) bool { return strings.TrimSpace(line) == "" })
}

// describe names a value in an error.
func describe(v any) string {
	switch v := v.(type) {
	case string:
		return strconv.Quote(input.Clip(v))
	case []any:
		return "a list"
	case map[string]any, []map[string]any:
		return "a table"
	case float64:
		return "a number with a point or an exponent"
	}
	return fmt.Sprint(v)
}

// equal compares two results of the same [key.get].
func equal(a, b any) bool {
	if items, ok := a.([]string); ok {
		return slices.Equal(items, b.([]string))
	}
	return a == b
}
