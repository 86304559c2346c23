// Package config reads a configuration: a struct whose fields are settings, set from defaults, a TOML file and flags. It reports all
// mistakes at once, each with its place.
package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Setting is a field of a configuration. Its flag is the key with dashes: "limits.hello_rate" is -limits-hello-rate.
type Setting struct {
	Key     string // path in the file
	Section string // the key before the dot, "" at the top of the file
	About   string // help text of the section
	Help    string
	initial string // default
	limits  string // see [outside]
	index   []int
}

// Value returns a pointer to the setting in the struct that config points to.
func (s *Setting) Value(config any) any {
	return reflect.ValueOf(config).Elem().FieldByIndex(s.index).Addr().Interface()
}

// Flag returns the name of the flag.
func (s *Setting) Flag() string { return strings.NewReplacer(".", "-", "_", "-").Replace(s.Key) }

// Of returns the settings of a struct in their order, from the tags of its fields: key, default, limits and help, or section and help.
// about is the help text for the settings outside all sections.
func Of(t reflect.Type, about string) []*Setting { return collect(t, nil, "", about) }

func collect(t reflect.Type, index []int, section, about string) (all []*Setting) {
	for i := range t.NumField() {
		f := t.Field(i)
		at := append(slices.Clip(index), i)
		if name, ok := f.Tag.Lookup("section"); ok {
			all = append(all, collect(f.Type, at, name, f.Tag.Get("help"))...)
			continue
		}
		s := &Setting{
			Key: strings.TrimPrefix(section+"."+f.Tag.Get("key"), "."), Section: section, About: about,
			Help: f.Tag.Get("help"), initial: f.Tag.Get("default"), limits: f.Tag.Get("limits"), index: at,
		}
		all = append(all, s)
	}
	return all
}

// SetDefaults gives every setting its default.
func SetDefaults(all []*Setting, config any) {
	for _, s := range all {
		if err := Parse(s.Value(config), s.initial); err != nil {
			panic(fmt.Sprintf("default of %s: %v", s.Key, err)) // a mistake in the tags
		}
	}
}
