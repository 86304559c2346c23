package geo

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// ErrPlace is wrapped when a text is not a place or an override.
var ErrPlace = errors.New("not a place such as \"52.37,4.89,25 Amsterdam, NL\"")

// maxLabel is the largest size of city and country in the text of a place, in bytes.
const maxLabel = 36

// Place is a location with its source.
type Place struct {
	Unit     Unit
	RadiusKm int    // possible error in km; 0: unknown
	City     string // for display; may be empty
	Country  string // two letters; may be empty
	Source   string // where the location comes from
}

// Locator finds the location of addresses. Any goroutine may use it.
type Locator interface {
	// Locate returns the place of an address, and false if it is unknown.
	Locate(a netip.Addr) (Place, bool)
}

// Order tries several locators in turn. Nil ones are skipped.
type Order []Locator

func (o Order) Locate(a netip.Addr) (Place, bool) {
	for _, l := range o {
		if l == nil {
			continue
		}
		if p, ok := l.Locate(a); ok {
			return p, true
		}
	}
	return Place{}, false
}

// ParsePlace reads "POSITION[,RADIUS_KM][ CITY[, CC]]", the position as in [ParsePoint]. Without a radius it is 1 km.
// The position is rounded to two decimals, about 1 km.
func ParsePlace(s string) (Place, error) {
	p, err := readPlace(s)
	if err == nil {
		p, err = p.rounded()
	}
	if err != nil {
		return Place{}, fmt.Errorf("%q: %w", s, err)
	}
	return p, nil
}

// rounded returns the place that its own [Place.Text] describes. Near the poles that can take more than one step.
func (p Place) rounded() (Place, error) {
	const maxSteps = 8
	for range maxSteps {
		again, err := readPlace(p.Text())
		// Text omits zero decimals. A name such as "7 Oaks" must not be read as a number.
		if err != nil || again.City != p.City || again.Country != p.Country || again.RadiusKm != p.RadiusKm {
			return Place{}, fmt.Errorf("%w: the name begins like a number", ErrPlace)
		}
		if again == p {
			break
		}
		p = again
	}
	return p, nil
}

func readPlace(s string) (Place, error) {
	at, rest, err := readPoint(s)
	if err != nil {
		return Place{}, fmt.Errorf("%w: %w", ErrPlace, err)
	}
	p := Place{Unit: at.Unit(), RadiusKm: 1}
	r := reader{s: rest}
	if mark, spaced := r.separator(); mark == ',' && (digits(r.s) > 0 || !spaced) {
		km, whole, ok := r.number()
		if !ok || !whole || km < 1 || km > 20_000 || strings.HasPrefix(r.s, ",") && !strings.HasPrefix(r.s, ", ") {
			return Place{}, fmt.Errorf("%w: the third number is a radius of 1 to 20000 km (decimals need a point)", ErrPlace)
		}
		p.RadiusKm, rest = int(km), r.s
	}
	label := strings.TrimFunc(strings.TrimPrefix(rest, ","), isBlank)
	if r := (reader{s: label}); r.letter() == 'W' && at.Lon > 0 {
		return Place{}, fmt.Errorf("%w: N, S, E and W go with both numbers, or write a negative longitude", ErrPlace)
	}
	if len(label) > maxLabel || !utf8.ValidString(label) || strings.ContainsFunc(label, unicode.IsControl) {
		return Place{}, fmt.Errorf("%w: the city has at most %d bytes of plain text", ErrPlace, maxLabel)
	}
	p.City = label
	if i := strings.LastIndex(label, ", "); i >= 0 && len(label) == i+4 {
		p.City, p.Country = label[:i], label[i+2:]
	}
	return p, nil
}

// Text returns the place in the form that [ParsePlace] reads, without [Place.Source].
func (p Place) Text() string {
	s := p.Unit.String()
	if p.RadiusKm > 1 {
		s += "," + strconv.Itoa(p.RadiusKm)
	}
	if p.City != "" || p.Country != "" {
		s += " " + p.City
	}
	if p.Country != "" {
		s += ", " + p.Country
	}
	return s
}
