package vl2

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2/loose"
)

// UnmarshalJSON implements [json.Unmarshaler]. Numbers and booleans may be texts. A value that cannot be read exactly is an error, because
// a guess could let other frames pass.
func (r *Rule) UnmarshalJSON(b []byte) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	var m map[string]any
	if err := d.Decode(&m); err != nil {
		return fmt.Errorf("%w: it is not an object with a type", ErrRule)
	}
	name, _ := m["type"].(string)
	t := slices.Index(ruleNames[:], name)
	if t < 0 || name == "" {
		return fmt.Errorf("%w: unknown type %q", ErrRule, name)
	}
	*r = Rule{Type: RuleType(t)}
	f := &ruleFields{values: m, read: []string{"type"}}
	if !r.IsAction() {
		r.Not, r.Or = f.flag("not"), f.flag("or")
	}
	r.readFields(f)
	if f.checkSpelling(); f.problem != "" {
		return fmt.Errorf("%w: %s: %s", ErrRule, r.Type, f.problem)
	}
	return nil
}

func (r *Rule) readFields(f *ruleFields) {
	switch {
	case r.Type == ActionTee || r.Type == ActionWatch || r.Type == ActionRedirect:
		r.Address, r.Flags = f.address("address"), uint32(f.number("flags", math.MaxUint32))
		if loose.String(f.values["length"], "") == "-1" { // ZeroTier's compiler writes this for the whole frame
			f.values["length"] = strconv.Itoa(math.MaxUint16)
		}
		if r.Type != ActionRedirect {
			r.Length = uint16(f.number("length", math.MaxUint16))
		}
	case r.Type == MatchSource || r.Type == MatchDest:
		r.Address = f.address("zt")
	case r.Type == MatchMACSource || r.Type == MatchMACDest:
		r.MAC = f.mac("mac")
	case r.Type >= MatchIPv4Source && r.Type <= MatchIPv6Dest:
		r.Prefix = f.prefix("ip", r.Type <= MatchIPv4Dest)
	case r.Type == MatchTOS:
		r.Mask, r.From, r.To = f.number("mask", math.MaxUint8), f.number("start", math.MaxUint8), f.number("end", math.MaxUint8)
		if r.From > 0 {
			f.require("end")
		}
	case r.Type == MatchICMP:
		r.Value = uint32(f.number("icmpType", math.MaxUint8))
		r.Code, r.HasCode = uint8(f.optional("icmpCode", math.MaxUint8, 0)), f.values["icmpCode"] != nil
	case r.Type == MatchSourcePort || r.Type == MatchDestPort || r.Type == MatchFrameSize:
		r.From = f.number("start", math.MaxUint16)
		if r.To = f.optional("end", math.MaxUint16, r.From); f.values["end"] == nil {
			f.require("start")
		}
	case r.Type == MatchTraits:
		f.require("mask")
		r.Mask = f.hex("mask")
	case r.Type >= MatchTagsDiffer && r.Type <= MatchTagReceiver:
		f.require("id")
		r.ID, r.Value = uint32(f.number("id", math.MaxUint32)), uint32(f.number("value", math.MaxUint32))
	case r.Type == MatchInteger:
		r.From, r.To, r.Position = f.hex("start"), f.hex("end"), uint16(f.number("idx", math.MaxUint16))
		r.LittleEnd, r.Bits = f.flag("little"), uint8(max(1, f.optional("bits", 64, 64)))
	case valueFields[r.Type] != "":
		if r.Type == MatchEtherType || r.Type == MatchProtocol {
			f.require(valueFields[r.Type])
		}
		r.Value = uint32(f.number(valueFields[r.Type], 1<<(8*r.Type.valueLen())-1))
	}
}

// ruleFields reads the fields of one rule, and keeps the first problem.
type ruleFields struct {
	values  map[string]any
	read    []string
	missing string // a number that counts as 0; some front ends leave out zeros
	problem string
}

func (f *ruleFields) take(key string) any {
	f.read = append(f.read, key)
	return f.values[key]
}

func (f *ruleFields) fail(format string, a ...any) {
	if f.problem == "" {
		f.problem = fmt.Sprintf(format, a...)
	}
}

func (f *ruleFields) refuse(key, want string) {
	f.require(key)
	written, _ := json.Marshal(f.values[key]) // it was read from JSON
	f.fail("%s: %.80s is not %s", key, written, want)
}

func (f *ruleFields) require(key string) {
	if f.values[key] == nil {
		f.fail("%s is missing", key)
	}
}

// checkSpelling refuses an unknown field that seems to stand for a known one.
func (f *ruleFields) checkSpelling() {
	for _, key := range slices.Sorted(maps.Keys(f.values)) {
		if set, isBool := loose.ExactBool(f.values[key]); slices.Contains(f.read, key) || isBool && !set {
			continue
		}
		if i := slices.IndexFunc(f.read, func(known string) bool { return strings.EqualFold(known, key) }); i >= 0 {
			f.fail("unknown field %q: write %s", key, f.read[i])
		} else if f.missing != "" && f.missing != "flags" {
			f.fail("unknown field %q, and %s is missing", key, f.missing)
		}
	}
}

func (f *ruleFields) flag(key string) bool {
	b, ok := loose.ExactBool(f.take(key))
	if !ok {
		f.refuse(key, "true or false")
	}
	return b
}

func (f *ruleFields) number(key string, most uint64) uint64 {
	if v, named := f.values[key]; !named {
		f.missing = key
	} else if v == nil && key != "flags" { // JavaScript writes null for a number that it could not read
		f.fail("%s is null", key)
	}
	return f.optional(key, most, 0)
}

func (f *ruleFields) optional(key string, most, otherwise uint64) uint64 {
	v := f.take(key)
	if v == nil {
		return otherwise
	}
	n, ok := loose.ExactUint(v, most)
	if !ok {
		f.refuse(key, fmt.Sprintf("a decimal number from 0 to %d", most))
	}
	return n
}

// hex reads a number, or a text of hexadecimal digits.
func (f *ruleFields) hex(key string) uint64 {
	text, ok := f.take(key).(string)
	if !ok {
		return f.number(key, math.MaxUint64)
	}
	n, err := strconv.ParseUint(strings.TrimPrefix(text, "0x"), 16, 64)
	if err != nil {
		f.refuse(key, "a hexadecimal number")
	}
	return n
}

func (f *ruleFields) address(key string) vl1.Address {
	n, err := strconv.ParseUint(loose.String(f.take(key), ""), 16, 8*vl1.AddressLen)
	if err != nil {
		f.refuse(key, "a ZeroTier address")
	}
	return vl1.Address(n)
}

func (f *ruleFields) mac(key string) (mac [6]byte) {
	b, err := hex.DecodeString(strings.NewReplacer(":", "", "-", "", ".", "").Replace(loose.String(f.take(key), "")))
	if err != nil || len(b) != len(mac) {
		f.refuse(key, "a MAC address such as aa:bb:cc:dd:ee:ff")
	}
	copy(mac[:], b)
	return mac
}

func (f *ruleFields) prefix(key string, v4 bool) netip.Prefix {
	text := loose.String(f.take(key), "")
	p, err := netip.ParsePrefix(text)
	if a, notSingle := netip.ParseAddr(text); notSingle == nil {
		p, err = netip.PrefixFrom(a, a.BitLen()), nil
	}
	switch {
	case v4 && (err != nil || !p.Addr().Is4()):
		f.refuse(key, "one IPv4 range such as 10.1.0.0/16")
	case !v4 && (err != nil || p.Addr().Is4()):
		f.refuse(key, "one IPv6 range such as fd00::/64")
	}
	return p
}
