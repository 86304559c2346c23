// Package rulejson reads rules, tags and capabilities in the JSON of ZeroTier's controller, for files and for front ends. It refuses what
// it cannot read exactly, and names the place. Values are those of a [json.Decoder] with UseNumber.
package rulejson

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/loose"
)

// Read reads all rules of a list, or none.
func Read(list []any) ([]vl2.Rule, error) {
	rules := make([]vl2.Rule, len(list))
	for i, v := range list {
		b, err := json.Marshal(v)
		if err == nil {
			err = rules[i].UnmarshalJSON(b)
		}
		if err != nil {
			return nil, fmt.Errorf("rule %d: %w", i+1, err)
		}
	}
	for i, v := range list {
		fields, _ := v.(map[string]any)
		ip := loose.String(fields["ip"], "")
		// Without a length, rootd matches one address. ZeroTier's controller matches all in IPv4, and none in IPv6. rootd must not be the
		// one that accepts more.
		lacksLength := rules[i].Prefix.IsValid() && !strings.Contains(ip, "/")
		if lacksLength && (rules[i].Prefix.Addr().Is6() || !narrowerPassesLess(rules[i:])) {
			return nil, fmt.Errorf("rule %d: ip: %s has no prefix length: write %s for this one address", i+1, ip, rules[i].Prefix)
		}
	}
	return rules, nil
}

// narrowerPassesLess reports whether fewer frames pass if the first match has a smaller range.
func narrowerPassesLess(rules []vl2.Rule) bool {
	i := slices.IndexFunc(rules, func(r vl2.Rule) bool { return r.IsAction() })
	if i < 0 {
		return rules[0].Not
	}
	if rules[0].Not {
		return rules[i].Type == vl2.ActionDrop || rules[i].Type == vl2.ActionBreak
	}
	return rules[i].Type == vl2.ActionAccept
}

// CheckNetwork checks the rules, tags and capabilities in the record of a network.
func CheckNetwork(record map[string]any) error {
	if _, err := Read(listOf(record["rules"])); err != nil {
		return err
	}
	for i, v := range listOf(record["tags"]) {
		tag, _ := v.(map[string]any)
		err := checkNumber("id", tag["id"])
		if err == nil {
			err = checkTagValue("default", tag["default"])
		}
		if err != nil {
			return fmt.Errorf("entry %d of tags: %w", i+1, err)
		}
	}
	for i, v := range listOf(record["capabilities"]) {
		capability, _ := v.(map[string]any)
		if err := checkCapability(capability); err != nil {
			return fmt.Errorf("entry %d of capabilities: %w", i+1, err)
		}
	}
	return nil
}

func checkCapability(fields map[string]any) error {
	if err := checkNumber("id", fields["id"]); err != nil {
		return err
	}
	if _, ok := loose.ExactBool(fields["default"]); !ok {
		return fmt.Errorf("default: %s is not true or false", written(fields["default"]))
	}
	list, ok := fields["rules"].([]any)
	if !ok && fields["rules"] != nil {
		return fmt.Errorf("rules: %s is not a list", written(fields["rules"]))
	}
	_, err := Read(list)
	return err
}

// CheckDevice checks the tags and capabilities in the record of a device.
func CheckDevice(record map[string]any) error {
	for i, v := range listOf(record["tags"]) {
		pair := listOf(v)
		if len(pair) != 2 {
			continue // ZeroTier's controller skips it, too
		}
		err := checkNumber("id", pair[0])
		if err == nil {
			err = checkTagValue("value", pair[1])
		}
		if err != nil {
			return fmt.Errorf("entry %d of tags: %w", i+1, err)
		}
	}
	for i, v := range listOf(record["capabilities"]) {
		if err := checkNumber("id", v); err != nil {
			return fmt.Errorf("entry %d of capabilities: %w", i+1, err)
		}
	}
	return nil
}

// checkTagValue also accepts null, an empty text and booleans. Forms send them, and rootd reads them as ZeroTier's controller does.
func checkTagValue(key string, v any) error {
	if _, isBool := v.(bool); isBool || v == nil || v == "" {
		return nil
	}
	return checkNumber(key, v)
}

func checkNumber(key string, v any) error {
	if _, ok := loose.ExactUint(v, math.MaxUint32); !ok {
		return fmt.Errorf("%s: %s is not a decimal number from 0 to %d", key, written(v), uint32(math.MaxUint32))
	}
	return nil
}

func listOf(v any) []any {
	list, _ := v.([]any)
	return list
}

func written(v any) string {
	b, _ := json.Marshal(v) // it was read from JSON
	return fmt.Sprintf("%.80s", b)
}
