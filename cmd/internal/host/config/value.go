package config

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/transport/human"
	"github.com/rootd/rootd/transport/input"
)

// Bytes is a number of bytes, written as a plain number or with one of the units KiB, MiB, GiB.
type Bytes int64

// String returns the number with the largest unit that divides it.
func (b Bytes) String() string {
	for _, u := range byteUnits {
		if b != 0 && b%u.size == 0 {
			return strconv.FormatInt(int64(b/u.size), 10) + u.name
		}
	}
	return strconv.FormatInt(int64(b), 10)
}

var byteUnits = [...]struct {
	name string
	size Bytes
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}}

// Set implements [flag.Value].
func (b *Bytes) Set(s string) (err error) {
	*b, err = parseBytes(s)
	return err
}

// Type names the values in the help of a command.
func (*Bytes) Type() string { return "size" }

func parseBytes(s string) (Bytes, error) {
	size := Bytes(1)
	number := s
	for _, u := range byteUnits {
		if n, ok := strings.CutSuffix(s, u.name); ok {
			number, size = strings.TrimSpace(n), u.size
			break
		}
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil || n < 0 || n > math.MaxInt64/int64(size) {
		return 0, fmt.Errorf("%q is not a number of bytes, such as 4194304, 512KiB or 4MiB", s)
	}
	return Bytes(n) * size, nil
}

// Kind returns the form of a setting's value, for the help text.
func Kind(p any) string {
	switch p.(type) {
	case *bool:
		return "BOOL"
	case *int, *float64:
		return "NUMBER"
	case *uint64:
		return "HEX"
	case *Bytes:
		return "BYTES"
	case *time.Duration:
		return "DURATION"
	case *slog.Level:
		return "LEVEL"
	case *netip.AddrPort:
		return "ADDR:PORT"
	case *[]netip.AddrPort:
		return "ADDR:PORT,..."
	case *[]geo.Override:
		return "PREFIX PLACE;..."
	}
	return "TEXT"
}

// Parse sets the value behind p from text. Lists are separated by commas, those of places by semicolons.
func Parse(p any, s string) (err error) {
	s = strings.TrimSpace(s)
	switch p := p.(type) {
	case *string:
		*p = s
	case *bool:
		if *p, err = strconv.ParseBool(s); err != nil {
			return fmt.Errorf("%q is not true or false", s)
		}
	case *int:
		if *p, err = strconv.Atoi(s); err != nil {
			return fmt.Errorf("%q is not a whole number", s)
		}
	case *float64:
		if *p, err = strconv.ParseFloat(s, 64); err != nil || math.IsNaN(*p) || math.IsInf(*p, 0) {
			return fmt.Errorf("%q is not a number", s)
		}
	case *uint64:
		*p, err = parseWorldID(s)
	case *Bytes:
		*p, err = parseBytes(s)
	case *time.Duration:
		*p, err = parseDuration(s)
	case *slog.Level:
		if err = p.UnmarshalText([]byte(s)); err != nil {
			return fmt.Errorf("%q is not a level: use debug, info, warn or error", s)
		}
	case *netip.AddrPort:
		if *p = (netip.AddrPort{}); s != "" && s != "off" {
			*p, err = input.AddrPort(s, 9993)
		}
	case *[]netip.AddrPort:
		*p = nil
		if s == "" || s == "off" {
			return nil
		}
		for part := range strings.SplitSeq(s, ",") {
			ap, e := input.AddrPort(part, 9993)
			err = errors.Join(err, e)
			*p = append(*p, ap)
		}
	case *[]geo.Override:
		*p, err = geo.ParseOverrides(s)
	default:
		panic(fmt.Sprintf("setting of type %T", p))
	}
	return err
}

// flagText returns a value from a TOML file as the text that a flag would have.
func flagText(p, v any) (string, error) {
	switch v := v.(type) {
	case string:
		return v, nil
	case bool, int64:
		return fmt.Sprint(v), nil
	case float64:
		return strconv.FormatFloat(v, 'g', -1, 64), nil
	case []any:
		separator := ","
		if _, ok := p.(*[]geo.Override); ok {
			separator = ";"
		}
		parts := make([]string, len(v))
		for i, e := range v {
			if _, ok := e.(string); !ok {
				return "", fmt.Errorf("entry %d of the list is not text in quotes", i+1)
			}
			parts[i] = e.(string)
		}
		return strings.Join(parts, separator), nil
	}
	return "", fmt.Errorf("a %T is not possible here", v)
}

// Text is the inverse of Parse.
func Text(p any) string {
	switch p := p.(type) {
	case *uint64:
		if *p == 0 {
			return ""
		}
		return fmt.Sprintf("%016x", *p)
	case *float64:
		return strconv.FormatFloat(*p, 'f', -1, 64)
	case *time.Duration:
		return human.Duration(*p)
	case *slog.Level:
		return strings.ToLower(p.String())
	case *netip.AddrPort:
		if !p.IsValid() {
			return ""
		}
	case *[]netip.AddrPort:
		return strings.Join(Texts(*p), ",")
	case *[]geo.Override:
		return strings.Join(Texts(*p), "; ")
	}
	return fmt.Sprint(reflect.ValueOf(p).Elem().Interface())
}

// Texts returns the texts of a list.
func Texts[T fmt.Stringer](list []T) []string {
	out := make([]string, len(list))
	for i, v := range list {
		out[i] = v.String()
	}
	return out
}

// outside returns why the value behind p breaks its limits, such as "5s..10m or 0s" or "text|json", or "".
func outside(p any, limits string) string {
	if limits == "" {
		return ""
	}
	if words := strings.Split(limits, "|"); len(words) > 1 {
		if slices.Contains(words, Text(p)) {
			return ""
		}
		return fmt.Sprintf("%q is not one of %s", Text(p), strings.Join(words, ", "))
	}
	span, zero, orZero := strings.Cut(limits, " or ")
	low, high, _ := strings.Cut(span, "..")
	limit := func(s string) float64 {
		q := reflect.New(reflect.TypeOf(p).Elem()).Interface()
		if err := Parse(q, s); err != nil {
			panic(fmt.Sprintf("limits %q: %v", limits, err)) // a mistake in the tags
		}
		return number(q)
	}
	v := number(p)
	switch {
	case v >= limit(low) && v <= limit(high), orZero && v == 0:
		return ""
	case orZero:
		return fmt.Sprintf("%s is not between %s and %s, nor %s", Text(p), low, high, zero)
	}
	return fmt.Sprintf("%s is not between %s and %s", Text(p), low, high)
}

func number(p any) float64 {
	v := reflect.ValueOf(p).Elem()
	if v.CanFloat() {
		return v.Float()
	}
	return float64(v.Int())
}

func parseWorldID(s string) (uint64, error) {
	if s == "" {
		return 0, nil
	}
	v, err := strconv.ParseUint(strings.TrimPrefix(s, "0x"), 16, 64)
	if err != nil || v == 0 {
		return 0, fmt.Errorf("%q is not a world ID (up to 16 hexadecimal digits, not 0)", s)
	}
	return v, nil
}

func parseDuration(s string) (time.Duration, error) {
	d, err := human.ParseDuration(s)
	if d < 0 {
		return 0, fmt.Errorf("%q is not a duration: it is negative", s)
	}
	return d, err
}
