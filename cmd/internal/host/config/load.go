package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/rootd/rootd/transport/input"
)

// Mistake is one mistake in the configuration.
type Mistake struct {
	Where string // "rootd.toml:12" or "-listen"
	Key   string // the setting; "" if the file could not be parsed
	What  string // what is wrong and how to fix it
}

// Mistakes has all mistakes in the configuration: those in the file in order, then those in flags.
type Mistakes []Mistake

// Error returns one line per mistake.
func (e Mistakes) Error() string {
	lines := make([]string, len(e))
	for i, m := range e {
		lines[i] = m.Where + ": "
		if m.Key != "" && !strings.HasPrefix(m.Where, "-") {
			lines[i] += m.Key + ": "
		}
		lines[i] += m.What
	}
	return strings.Join(lines, "\n")
}

// Loader sets a configuration. It collects mistakes and records where each setting was set.
type Loader struct {
	settings []*Setting
	config   any               // a pointer to the struct
	where    map[string]string // key to "rootd.toml:12" or "-listen"
	mistakes Mistakes
}

// NewLoader returns a loader for the struct that config points to.
func NewLoader(all []*Setting, config any) *Loader {
	return &Loader{settings: all, config: config, where: map[string]string{}}
}

func (l *Loader) mistake(where, key, what string) {
	l.mistakes = append(l.mistakes, Mistake{Where: where, Key: key, What: what})
}

// File loads the settings in a file. It returns an error only if the file cannot be read.
func (l *Loader) File(path string) error {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read configuration: %w (start from scripts/rootd.toml, or run without -config)", err)
	} else if err != nil {
		return fmt.Errorf("read configuration: %w", err)
	}
	text, err := input.Text(data)
	if err != nil {
		return fmt.Errorf("read configuration: %s: %w: %s", path, err, input.Hint)
	}
	l.Parse(path, text)
	return nil
}

// Parse loads the settings in a TOML text.
func (l *Loader) Parse(path, data string) {
	var top map[string]toml.Primitive
	md, err := toml.Decode(data, &top)
	if pe, ok := errors.AsType[toml.ParseError](err); ok {
		l.mistake(fmt.Sprintf("%s:%d", path, pe.Position.Line), "", pe.Message)
	} else if err != nil {
		l.mistake(path, "", err.Error())
	} else {
		l.table(path, "", &md, top)
	}
}

// lineOf returns the line of a mistake. Mistakes in flags and defaults come after all lines.
func lineOf(where string) int {
	if _, number, ok := strings.CutLast(where, ":"); ok {
		if line, err := strconv.Atoi(number); err == nil {
			return line
		}
	}
	return math.MaxInt
}

// table sets the settings of a table in the file, including its subtables.
func (l *Loader) table(path, prefix string, md *toml.MetaData, table map[string]toml.Primitive) {
	for name, prim := range table {
		key := prefix + name
		value, line := locate(md, prim)
		where := fmt.Sprintf("%s:%d", path, line)
		if i := slices.IndexFunc(l.settings, func(s *Setting) bool { return s.Key == key }); i >= 0 {
			l.where[key] = where
			p := l.settings[i].Value(l.config)
			text, err := flagText(p, value)
			if err == nil {
				err = Parse(p, text)
			}
			if err != nil {
				l.mistake(where, key, oneLine(err))
			}
			continue
		}
		_, isTable := value.(map[string]any)
		isSection := slices.ContainsFunc(l.settings, func(s *Setting) bool { return strings.HasPrefix(s.Key, key+".") })
		var below map[string]toml.Primitive
		switch {
		case isTable && isSection && md.PrimitiveDecode(prim, &below) == nil:
			l.table(path, key+".", md, below)
		case isSection:
			l.mistake(where, key, fmt.Sprintf("is a section: write [%s] and its settings below", key))
		default:
			l.mistake(where, key, "unknown setting"+l.suggest(key))
		}
	}
}

// located accepts any TOML value. Its error makes the decoder report the position.
type located struct{ value any }

var errLocated = errors.New("located")

// UnmarshalTOML keeps the value and always fails.
func (p *located) UnmarshalTOML(v any) error { p.value = v; return errLocated }

// locate returns the value of prim and its line.
func locate(md *toml.MetaData, prim toml.Primitive) (any, int) {
	var p located
	if pe, ok := errors.AsType[toml.ParseError](md.PrimitiveDecode(prim, &p)); ok {
		return p.value, pe.Position.Line
	}
	return p.value, 0
}

// Flag sets a setting from the text of its flag.
func (l *Loader) Flag(s *Setting, text string) {
	where := "-" + s.Flag()
	l.where[s.Key] = where
	if err := Parse(s.Value(l.config), text); err != nil {
		l.mistake(where, s.Key, oneLine(err))
	}
}

// Check applies the limits and the rules to all settings that could be read, and returns all mistakes, or nil. rules calls complain for
// each setting that breaks one; an empty text is ignored.
func (l *Loader) Check(rules func(complain func(key, what string))) error {
	complain := func(key, what string) {
		reported := slices.ContainsFunc(l.mistakes, func(m Mistake) bool { return m.Key == key })
		if what != "" && !reported {
			l.mistake(cmp.Or(l.where[key], "default"), key, what)
		}
	}
	for _, s := range l.settings {
		complain(s.Key, outside(s.Value(l.config), s.limits))
	}
	rules(complain)
	if len(l.mistakes) == 0 {
		return nil
	}
	slices.SortStableFunc(l.mistakes, func(a, b Mistake) int { return cmp.Compare(lineOf(a.Where), lineOf(b.Where)) })
	return l.mistakes
}

// suggest returns the known setting most similar to an unknown key.
func (l *Loader) suggest(key string) string {
	keys := make([]string, len(l.settings))
	for i, s := range l.settings {
		if _, last, _ := strings.Cut(s.Key, "."); last == key {
			return fmt.Sprintf(": did you mean %s? (it belongs in its section)", s.Key)
		}
		keys[i] = s.Key
	}
	best := input.Similar(key, keys)
	if best == "" {
		return ": rootd -help lists them all"
	}
	return fmt.Sprintf(": did you mean %s?", best)
}

func oneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }
