package netfile

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
)

// Table is a further table that a file may have. A record of the network holds its values, as a JSON object.
type Table struct {
	Name string
	Keys []string
}

func (f *File) checkTables(m *mistakes, tables []Table) {
	for _, t := range tables {
		if values, ok := f.top[t.Name].(table); ok {
			checkKeys(m, values, t.Keys, t.Name)
		} else if f.Names(t.Name) {
			m.add(fmt.Errorf("write a table, with the line [%s]", t.Name), t.Name)
		}
	}
}

// Table returns the values of a table as JSON, or nil if the file lacks it.
func (f *File) Table(name string) (json.RawMessage, error) {
	if !f.Names(name) {
		return nil, nil
	}
	return json.Marshal(f.top[name])
}

// TableError returns an error with the line of a table.
func (f *File) TableError(name string, err error) error {
	m := &mistakes{file: f}
	m.add(err, name)
	return m.err()
}

// Fields returns the fields of a record. One that is no JSON object has none.
func Fields(value string) (fields map[string]any) {
	decoder := json.NewDecoder(strings.NewReader(value))
	decoder.UseNumber()
	_ = decoder.Decode(&fields)
	return fields
}

// Format returns the table with the fields of a record, or "" if there are none.
func (t Table) Format(fields map[string]any) string {
	if len(fields) == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\n[%s]\n", t.Name)
	for _, key := range t.Keys {
		if value, ok := fields[key]; ok {
			fmt.Fprintf(&b, "%s = %s\n", key, jsonLiteral(value))
		}
	}
	return b.String()
}

// jsonLiteral is [literal] for a value from JSON.
func jsonLiteral(v any) string {
	var items []string
	switch v := v.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			items = append(items, key+" = "+jsonLiteral(v[key]))
		}
		return "{" + strings.Join(items, ", ") + "}"
	case []any:
		for _, item := range v {
			items = append(items, jsonLiteral(item))
		}
		return listLiteral(items)
	}
	return literal(v)
}

// Table adds the differences of a table. The fields of a record that does not exist are nil.
func (c *Comparison) Table(t Table, before, after map[string]any) {
	if before == nil && after == nil {
		return
	}
	var settings []admin.SettingDifference
	for _, key := range t.Keys {
		if after != nil && !reflect.DeepEqual(before[key], after[key]) {
			settings = append(settings, admin.SettingDifference{Key: key, From: shown(before[key]), To: shown(after[key])})
		}
	}
	c.add(admin.FileDifference{Kind: "table", ID: t.Name}, before != nil, after != nil, settings)
}

// shown returns a value from JSON as an [admin.SettingDifference] has it.
func shown(v any) any {
	switch v := v.(type) {
	case nil:
		return ""
	case map[string]any:
		return jsonLiteral(v)
	case []any:
		items := make([]string, len(v))
		for i := range v {
			items[i] = fmt.Sprint(shown(v[i]))
		}
		return items
	}
	return v
}
