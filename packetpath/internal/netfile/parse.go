package netfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/BurntSushi/toml"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

const (
	shortIDDigits = 6    // of an ID without the address of its controller
	maxMistakes   = 10   // in one error
	maxNesting    = 1000 // of brackets; the decoder is recursive
)

// table has the values of one TOML table.
type table = map[string]any

// File is a parsed file. Its keys are known. Its values are checked by [File.Merge], because their meaning depends on the network.
type File struct {
	ID   vl2.NetworkID // 0: the file has none
	Name string

	top      table
	services map[string]table
	devices  []deviceTable // ascending by address

	text     string
	meta     *toml.MetaData // nil until a mistake needs its line
	document toml.Primitive
}

type deviceTable struct {
	address vl1.Address
	written string // the address as the file has it
	values  table
}

// Parse reads a file in UTF-8 or UTF-16. root completes a short ID. Errors name their lines.
func Parse(b []byte, root vl1.Address, tables ...Table) (*File, error) {
	text, err := input.Text(b)
	if err != nil {
		return nil, fmt.Errorf("%w; %s", err, input.Hint)
	}
	if nesting(text) > maxNesting {
		return nil, fmt.Errorf("more than %d brackets are open at once", maxNesting)
	}
	if devices := strings.Count(text, deviceHeader); devices > admin.MaxDeviceChanges { // before decoding, which takes seconds
		return nil, tooManyDevices(devices)
	}
	f := &File{text: text, services: map[string]table{}}
	if f.top, err = decode(text); err != nil {
		return nil, syntaxError(text, err)
	}
	m := &mistakes{file: f}
	known := append(keyNames(networkKeys), keyID, keyServices, keyDevices)
	for _, t := range tables {
		known = append(known, t.Name)
	}
	checkKeys(m, f.top, known)
	f.checkTables(m, tables)
	f.readServices(m)
	f.readDevices(m)
	m.add(f.readID(root), keyID)
	if err := m.err(); err != nil {
		return nil, err
	}
	if f.Name, _ = f.top[keyName].(string); f.ID == 0 && f.Name == "" {
		return nil, errors.New(`the file names no network: begin it with a line such as name = "home"`)
	}
	return f, nil
}

func tooManyDevices(n int) error {
	return fmt.Errorf("%d devices, at most %d in one file", n, admin.MaxDeviceChanges)
}

func nesting(text string) (deepest int) {
	depth := 0
	for i := range len(text) {
		switch text[i] {
		case '[', '{':
			depth++
			deepest = max(deepest, depth)
		case ']', '}':
			depth = max(depth-1, 0)
		}
	}
	return deepest
}

// syntaxError adds the usual cause to an error of the decoder.
func syntaxError(text string, err error) error {
	e, ok := errors.AsType[toml.ParseError](err)
	if !ok {
		return err
	}
	lines := strings.Split(text, "\n")
	number := min(max(e.Position.Line, 1), len(lines))
	line := strings.TrimSpace(lines[number-1])
	_, value, assigns := strings.Cut(line, "=")
	value = strings.TrimSpace(value)
	hidden := strings.IndexFunc(lines[number-1], func(r rune) bool {
		return r > unicode.MaxASCII && (unicode.IsSpace(r) || unicode.Is(unicode.Cf, r))
	})
	cause := ""
	switch {
	case strings.Contains(e.Message, "already been defined"):
	case strings.ContainsAny(line, "“”„‘’«»"):
		cause = `; the line has typographic quotes: replace them with " or '`
	case hidden >= 0:
		cause = fmt.Sprintf("; the line has the invisible character %U: type it again", []rune(lines[number-1][hidden:])[0])
	case strings.HasPrefix(line, "```"):
		cause = "; remove the lines of Markdown that begin with ```"
	case strings.HasPrefix(line, "<<<<<<<"):
		cause = "; the file has a conflict of a merge"
	case strings.HasPrefix(line, "{"), !assigns && strings.Contains(line, ":"):
		cause = `; the file is TOML, not JSON or YAML: write key = "value"`
	case assigns && value != "" && !strings.ContainsAny(value, `"'`):
		cause = "; texts and addresses need quotes, true and false are in lower case, and numbers have only digits"
	}
	return fmt.Errorf("line %d: %s%s", number, e.Message, cause)
}

func (f *File) readID(root vl1.Address) error {
	v, named := f.top[keyID]
	if !named {
		return nil
	}
	text, _ := v.(string)
	if text = strings.ToLower(strings.TrimSpace(text)); len(text) == shortIDDigits {
		text = root.String() + text
	}
	id, err := strconv.ParseUint(text, 16, 64)
	if err != nil || len(text) != 16 || id == 0 {
		return fmt.Errorf("%s is not the ID of a network: write its 16 digits in quotes, or the last 6", describe(v))
	}
	f.ID = vl2.NetworkID(id)
	return nil
}

// tables returns the tables below a key. example is the name of one.
func (f *File) tables(m *mistakes, name, example string, known []string) map[string]table {
	v, named := f.top[name]
	all, ok := v.(table)
	notTable := fmt.Errorf("write a table for each, with a line such as [%s.%s]", name, example)
	if named && !ok {
		m.add(notTable, name)
	}
	found := make(map[string]table, len(all))
	for _, k := range slices.Sorted(maps.Keys(all)) {
		if values, ok := all[k].(table); ok {
			found[k] = values
			checkKeys(m, values, known, name, k)
		} else {
			m.add(notTable, name, k)
		}
	}
	return found
}

func (f *File) readServices(m *mistakes) {
	f.services = f.tables(m, keyServices, "dns", keyNames(serviceKeys))
	for _, name := range slices.Sorted(maps.Keys(f.services)) {
		m.add(network.CheckLabel(name), keyServices, name)
	}
}

func (f *File) readDevices(m *mistakes) {
	all := f.tables(m, keyDevices, "8a1b2c3d4e", keyNames(deviceKeys))
	if len(all) > admin.MaxDeviceChanges {
		m.add(tooManyDevices(len(all)), keyDevices)
	}
	seen := make(map[vl1.Address]string, len(all))
	f.devices = make([]deviceTable, 0, len(all))
	for _, written := range slices.Sorted(maps.Keys(all)) {
		a, err := parseAddress(written)
		if other, twice := seen[a]; twice && err == nil {
			err = fmt.Errorf("the file has this device already, as %s", other)
		}
		m.add(err, keyDevices, written)
		seen[a] = written
		f.devices = append(f.devices, deviceTable{a, written, all[written]})
	}
	slices.SortFunc(f.devices, func(a, b deviceTable) int { return cmp.Compare(a.address, b.address) })
}

func keyNames[T any](keys []key[T]) (names []string) {
	for _, k := range keys {
		names = append(names, k.name)
	}
	return names
}

// otherWords are words of commands and of ZeroTier's API that are not similar to the key for the same thing.
var otherWords = map[string]string{
	"subnet": "routes", "private": "public", "dns": KeyDNSServers, "domain": KeyDNSDomain, "members": keyDevices,
	"ip": KeyAddresses, "ips": KeyAddresses, "to": "forwards", "proxy": "proxy_protocol",
}

// checkKeys reports the keys of the table at path that are not known.
func checkKeys(m *mistakes, values table, known []string, path ...string) {
	var unknown []string
	for name := range values {
		if !slices.Contains(known, name) {
			unknown = append(unknown, name)
		}
	}
	slices.Sort(unknown)
	for _, name := range unknown {
		lower := strings.ToLower(input.Clip(name))
		meant := input.Similar(lower, known)
		if slices.Contains(known, otherWords[lower]) {
			meant = otherWords[lower]
		}
		hint := "the keys here are " + strings.Join(known, ", ")
		if len(path) > 0 && (name == keyID || slices.Contains(keyNames(networkKeys), name)) {
			hint = "it is a key of the network: move it above the first line that begins with ["
		} else if meant != "" {
			hint = "did you mean " + meant + "?"
		}
		m.add(errors.New("unknown key; "+hint), append(slices.Clip(path), name)...)
	}
}

// mistakes collects the errors in a file, so that one run shows several.
type mistakes struct {
	file  *File
	found []mistake
	more  int
}

type mistake struct {
	line int
	text string
}

// add notes an error in the value at path. It ignores nil.
func (m *mistakes) add(err error, path ...string) {
	if err == nil {
		return
	}
	if len(m.found) == maxMistakes {
		m.more++
		return
	}
	offset, why, below := m.file.offset(path), err.Error(), 0
	rest := m.file.text[offset:]
	if e, ok := errors.AsType[*itemError](err); ok {
		offset += max(strings.Index(rest, e.item), 0)
	}
	if e, ok := errors.AsType[*rules.Error](err); ok {
		why, below = e.Text, e.Line-1
		if strings.HasPrefix(rest, "\n") { // TOML drops the line break after the quotes
			below++
		}
	}
	line := 1 + strings.Count(m.file.text[:offset], "\n") + below
	m.found = append(m.found, mistake{line, fmt.Sprintf("line %d: %s: %s", line, input.Clip(toml.Key(path).String()), why)})
}

func (m *mistakes) err() error {
	if len(m.found) == 0 {
		return nil
	}
	slices.SortStableFunc(m.found, func(a, b mistake) int { return cmp.Compare(a.line, b.line) })
	var lines []string
	for _, found := range m.found {
		lines = append(lines, found.text)
	}
	if m.more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", m.more))
	}
	return errors.New(strings.Join(lines, "\n"))
}

// position makes the decoder report where a value is: it has no other way to ask for that.
type position struct{}

func (position) UnmarshalTOML(any) error { return errors.New("position") }

// offset returns where the value at path begins in the text. A table without a line of its own begins with one of its keys.
func (f *File) offset(path []string) int {
	if f.meta == nil {
		meta, _ := toml.Decode(f.text, &f.document) // after an error, no value has a place
		f.meta = &meta
	}
	at := f.document
	var below map[string]toml.Primitive
	for _, name := range path {
		below = nil
		if f.meta.PrimitiveDecode(at, &below) != nil {
			return 0
		}
		at = below[name]
	}
	if e, ok := errors.AsType[toml.ParseError](f.meta.PrimitiveDecode(at, &position{})); ok && e.Position.Line > 0 {
		return min(e.Position.Start, len(f.text))
	}
	for _, k := range f.meta.Keys() {
		if len(k) > len(path) && slices.Equal(k[:len(path)], path) {
			return f.offset(k)
		}
	}
	return 0
}

// Names reports whether the file has a key of the network.
func (f *File) Names(key string) bool { return f.top[key] != nil }

// NamesAddresses reports whether the file has addresses for a service.
func (f *File) NamesAddresses(service string) bool {
	texts, _ := stringsOf(f.services[service][KeyAddresses])
	return len(admin.SplitWords(texts...)) > 0
}

// PolicyError returns an error in the policy with its line in the file.
func (f *File) PolicyError(err error) error {
	if !f.Names(keyPolicy) {
		return fmt.Errorf("policy: %w", err)
	}
	m := &mistakes{file: f}
	m.add(err, keyPolicy)
	return m.err()
}

// TestErrors returns one error with the lines of tests that fail. A test that is not in the file has no line.
func (f *File) TestErrors(failures []reach.Failure) error {
	if !f.Names(KeyTests) {
		return reach.Join(failures)
	}
	m := &mistakes{file: f}
	for _, failure := range failures {
		m.add(&itemError{failure.Test, failure}, KeyTests)
	}
	return m.err()
}
