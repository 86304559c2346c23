package config

import (
	"regexp"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/input"
)

// Prefix begins the name of every environment variable of rootd.
const Prefix = "ROOTD_"

// Variable returns the name of the environment variable: "limits.hello_rate" is ROOTD_LIMITS_HELLO_RATE.
func (s *Setting) Variable() string {
	return Prefix + strings.ToUpper(strings.ReplaceAll(s.Key, ".", "_"))
}

// Unknown is an environment variable that is not a setting.
type Unknown struct {
	Name    string
	Value   string // may be a secret
	Similar string // the variable that was probably meant, or ""
}

// Environment loads the settings in a list of NAME=VALUE. An empty variable counts as unset, because compose files and templates leave
// them so. It returns the other variables. They are not mistakes: rootctl and Kubernetes use the same prefix.
func (l *Loader) Environment(variables []string) (unknown []Unknown) {
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		name = strings.TrimSpace(strings.TrimPrefix(name, "\ufeff"))
		value = Unquote(value)
		if value == "" {
			continue
		}
		i := slices.IndexFunc(l.settings, func(s *Setting) bool { return s.Variable() == name })
		if i < 0 {
			unknown = append(unknown, Unknown{Name: name, Value: value, Similar: l.similarVariable(name)})
			continue
		}
		s := l.settings[i]
		l.where[s.Key] = name
		if err := Parse(s.Value(l.config), value); err != nil {
			l.mistake(name, s.Key, oneLine(err))
		}
	}
	return unknown
}

// Unquote removes blanks and a pair of quotes from the value of a variable. docker run --env-file passes both on.
func Unquote(value string) string {
	value = strings.TrimSpace(value)
	for _, quote := range []string{`"`, `'`} {
		if len(value) >= 2 && strings.HasPrefix(value, quote) && strings.HasSuffix(value, quote) {
			return strings.TrimSpace(value[1 : len(value)-1])
		}
	}
	return value
}

// nearPrefix matches [Prefix], also in lower case or with a letter missing.
var nearPrefix = regexp.MustCompile(`(?i)^(ROOTD[_.-]?|ROOT_)`)

// similarVariable returns the variable that a name was probably meant to be, or "".
func (l *Loader) similarVariable(name string) string {
	prefix := nearPrefix.FindString(name)
	if prefix == "" {
		return ""
	}
	word := strings.ToUpper(strings.TrimPrefix(name, prefix))
	known := make([]string, len(l.settings))
	for i, s := range l.settings {
		known[i] = strings.TrimPrefix(s.Variable(), Prefix)
	}
	// Many images have both X and X_FILE, so people try the one that rootd lacks.
	for _, exact := range []string{word, word + "_FILE", strings.TrimSuffix(word, "_FILE")} {
		if slices.Contains(known, exact) {
			return Prefix + exact
		}
	}
	best := input.Similar(word, known)
	if best == "" || strings.EqualFold(prefix, "ROOT_") { // other programs use that prefix
		return ""
	}
	return Prefix + best
}
