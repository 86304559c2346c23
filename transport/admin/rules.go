package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/internal/limits"
	"github.com/rootd/rootd/transport/internal/rulejson"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// RuleFile is the JSON form of rules. ZeroTier's own compiler writes the same fields under "config".
type RuleFile struct {
	Rules        []vl2.Rule          `json:"rules"`
	Tags         []NetworkTag        `json:"tags"`
	Capabilities []NetworkCapability `json:"capabilities"`
	Config       *RuleFile           `json:"config,omitempty"`
}

// ParseRules reads rules as text or as JSON, in UTF-8 or UTF-16. The change includes their tags and capabilities, but no network ID. Errors
// include the line, or the number of the rule.
func ParseRules(b []byte) (*Change, error) {
	text, err := input.Text(b)
	if err != nil {
		var notText error
		if text, notText = input.Text(bytes.ToValidUTF8(b, []byte("\ufffd"))); notText != nil { // comments may be in a Windows code page
			return nil, err
		}
	}
	c := new(Change)
	c.Mark(&c.Rules, &c.Tags, &c.Capabilities, &c.RulesSource)
	if start := strings.TrimSpace(text); strings.HasPrefix(start, "[") || strings.HasPrefix(start, "{") {
		f, err := parseRuleFile([]byte(text))
		if err != nil {
			return nil, err
		}
		c.Rules, c.Tags, c.Capabilities = f.Rules, f.Tags, f.Capabilities
		return c, nil
	}
	if most := limits.Of(reflect.TypeFor[NetworkSettings]()).Field("rules_source").Max; len(text) > most { // compiling it would take seconds
		return nil, fmt.Errorf("the rules have %d bytes, at most %d", len(text), most)
	}
	p, err := rules.Compile(text)
	if err != nil {
		return nil, err
	}
	if len(p.Rules) == 0 && len(p.Capabilities) == 0 {
		return nil, errors.New(`there are no rules, so no frame would pass: write "drop;" if you mean that`)
	}
	c.Rules, c.RulesSource, c.Tags = p.Rules, text, describeTags(p.Tags)
	for i := range p.Capabilities {
		k := &p.Capabilities[i]
		c.Capabilities = append(c.Capabilities, NetworkCapability{ID: k.ID, Name: k.Name, Default: k.Default, Rules: k.Rules})
	}
	return c, nil
}

// parseRuleFile reads a list of rules, or an object that has one.
func parseRuleFile(b []byte) (*RuleFile, error) {
	if err := json.Unmarshal(b, new(json.RawMessage)); err != nil {
		return nil, jsonPlace(b, err)
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, err
	}
	object, ok := v.(map[string]any)
	if !ok {
		object = map[string]any{"rules": v}
	}
	if config, ok := object["config"].(map[string]any); ok && (config["rules"] != nil || object["rules"] == nil) {
		object = config
	}
	if _, ok := object["rules"].([]any); !ok {
		return nil, errors.New(`the JSON has no list "rules", neither at the top nor in "config"`)
	}
	if err := rulejson.CheckNetwork(object); err != nil {
		return nil, err
	}
	b, err := json.Marshal(map[string]any{"rules": object["rules"], "tags": object["tags"], "capabilities": object["capabilities"]})
	if err != nil {
		return nil, err
	}
	f := new(RuleFile)
	return f, json.Unmarshal(b, f)
}

// jsonPlace adds the line number to a JSON error that has an offset.
func jsonPlace(b []byte, err error) error {
	if s, ok := err.(*json.SyntaxError); ok { //nolint:errorlint // it comes straight from Unmarshal
		before := b[:min(int(s.Offset), len(b))]
		return fmt.Errorf("line %d, column %d: %w", 1+bytes.Count(before, []byte("\n")), len(before)-bytes.LastIndexByte(before, '\n')-1, err)
	}
	return err
}

func orID(name string, id uint32) string { return cmp.Or(name, fmt.Sprint(id)) }

// String returns the rules as JSON.
func (f RuleFile) String() string {
	b, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		panic(err) // plain data
	}
	return string(b)
}
