package geo

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Override assigns a place to a prefix.
type Override struct {
	Prefix netip.Prefix // masked
	Place  Place
}

// ParsePrefix reads the prefix of an override: "10.0.0.0/8", or a single address.
func ParsePrefix(s string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(s)
	if err != nil {
		a, aerr := netip.ParseAddr(s)
		if aerr != nil || a.Zone() != "" {
			return netip.Prefix{}, fmt.Errorf("%q: not a prefix such as 10.0.0.0/8 or 2001:db8::/32", s)
		}
		a = a.Unmap()
		p = netip.PrefixFrom(a, a.BitLen())
	}
	switch {
	case p.Addr().Is4In6():
		return netip.Prefix{}, fmt.Errorf("%q: write an IPv4 prefix in IPv4 form", s)
	case p != p.Masked():
		return netip.Prefix{}, fmt.Errorf("%q: has bits beyond its length: write %s", s, p.Masked())
	}
	return p, nil
}

// ParseOverride reads "PREFIX PLACE", the place as in [ParsePlace].
func ParseOverride(s string) (Override, error) {
	s = strings.TrimFunc(s, isBlank)
	end := strings.IndexFunc(s, isBlank)
	if end < 0 {
		return Override{}, fmt.Errorf("%q: not an override such as \"10.0.0.0/8 52.37,4.89 Amsterdam, NL\"", s)
	}
	prefix, err := ParsePrefix(s[:end])
	if err != nil {
		return Override{}, err
	}
	place, err := ParsePlace(s[end:])
	return Override{prefix, place}, err
}

// ParseOverrides reads a list of overrides, separated by semicolons. Duplicate prefixes are an error.
func ParseOverrides(s string) (list []Override, err error) {
	parts := strings.Split(s, ";")
	for i := len(parts) - 1; i > 0; i-- { // a position may contain a semicolon: "52,37; 4,89"
		if first := strings.FieldsFunc(parts[i], isBlank); len(first) > 0 && !strings.ContainsAny(first[0], "/:") && strings.Count(first[0], ".") != 3 {
			parts[i-1] += ";" + parts[i]
			parts = slices.Delete(parts, i, i+1)
		}
	}
	for _, part := range parts {
		if strings.TrimFunc(part, isBlank) == "" {
			continue
		}
		o, e := ParseOverride(part)
		if e == nil && slices.ContainsFunc(list, func(other Override) bool { return other.Prefix == o.Prefix }) {
			e = fmt.Errorf("%s is listed twice", o.Prefix)
		}
		if e != nil {
			err = errors.Join(err, e)
			continue
		}
		list = append(list, o)
	}
	return list, err
}

func (o Override) String() string { return o.Prefix.String() + " " + o.Place.Text() }

// Overrides maps prefixes to places. The longest matching prefix wins. It is immutable.
type Overrides struct {
	lengths [2][]int // of IPv4 and IPv6 prefixes, longest first
	places  map[netip.Prefix]Place
}

// NewOverrides returns the overrides of a list. For duplicate prefixes the first counts. source is the source of the places.
func NewOverrides(list []Override, source string) *Overrides {
	o := &Overrides{places: make(map[netip.Prefix]Place, len(list))}
	for _, v := range list {
		if _, taken := o.places[v.Prefix]; taken {
			continue
		}
		v.Place.Source = source
		o.places[v.Prefix] = v.Place
		if l := &o.lengths[family(v.Prefix.Addr())]; !slices.Contains(*l, v.Prefix.Bits()) {
			*l = append(*l, v.Prefix.Bits())
		}
	}
	for i := range o.lengths {
		slices.SortFunc(o.lengths[i], func(a, b int) int { return b - a })
	}
	return o
}

func family(a netip.Addr) int {
	if a.Is4() {
		return 0
	}
	return 1
}

func (o *Overrides) Len() int { return len(o.places) }

// Locate implements [Locator]. It does one lookup per prefix length and does not allocate.
func (o *Overrides) Locate(a netip.Addr) (Place, bool) {
	a = a.Unmap().WithZone("")
	for _, bits := range o.lengths[family(a)] {
		if p, err := a.Prefix(bits); err == nil {
			if place, ok := o.places[p]; ok {
				return place, true
			}
		}
	}
	return Place{}, false
}
