package geo

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// ParsePoint reads a position as people write it and as maps copy it: "52.37,4.89", "(52.37, 4.89)", "52,37 4,89", "52.37° N, 4.89° E",
// "52°22'12"N 4°53'24"E". It refuses a text with an ambiguous comma.
func ParsePoint(s string) (Point, error) {
	p, rest, err := readPoint(s)
	if rest = strings.TrimFunc(rest, isBlank); err == nil && rest != "" {
		err = trailingText(rest)
	}
	if err != nil {
		return Point{}, fmt.Errorf("%q: %w", s, err)
	}
	return p, nil
}

// trailingText returns the error for text after a position.
func trailingText(rest string) error {
	return fmt.Errorf("%w: %q follows it (decimals need a point; N, S, E and W go with both numbers)", ErrPoint, rest)
}

// readPoint reads the position at the start of s and returns the rest.
func readPoint(s string) (Point, string, error) {
	points, rest, _, err := readNumbers(s, '.')
	commas, after, decimals, cerr := readNumbers(s, ',')
	switch {
	case cerr != nil || decimals == 0:
		return points, rest, err
	case err != nil || decimals > 1:
		return commas, after, nil
	}
	return Point{}, "", fmt.Errorf("%w: its commas can be read in two ways: write decimals with a point, such as %v", ErrPoint, commas)
}

// readNumbers is readPoint for numbers with the given decimal mark. It also returns how many numbers have one.
func readNumbers(s string, mark byte) (p Point, rest string, decimals int, err error) {
	r := reader{s: s, mark: mark}
	open := r.one("(")
	first, ok := r.angle(true)
	between, spaced := r.separator()
	lettered := first.letter != 0
	second, ok2 := r.angle(lettered)
	switch {
	case !ok || !ok2 || between == 0 && !lettered, mark == ',' && between == ',' && !spaced: // "1,2,3" is a position and a radius
		return p, "", 0, ErrPoint
	case open != 0 && r.one(")") == 0:
		return p, "", 0, fmt.Errorf("%w: the closing parenthesis is missing", ErrPoint)
	}
	next := r
	if m, _ := next.separator(); mark == '.' && open == 0 && !lettered && m != 0 && m != ' ' && m != between && digits(next.s) > 0 {
		return p, "", 0, trailingText(r.s)
	}
	p, err = pair(first, second)
	return p, r.s, r.decimals, err
}

// pair makes a position from two angles. Without letters the first is the latitude.
func pair(lat, lon angle) (Point, error) {
	if lat.letter == 'E' || lat.letter == 'W' {
		lat, lon = lon, lat
	}
	if lat.letter != 0 && !(strings.ContainsRune("NS", lat.letter) && strings.ContainsRune("EW", lon.letter)) {
		return Point{}, fmt.Errorf("%w: it needs one of N and S, and one of E and W", ErrPoint)
	}
	p := Point{Lat: lat.signed(), Lon: lon.signed()}
	if !(math.Abs(p.Lat) <= 90 && math.Abs(p.Lon) <= 180) {
		return Point{}, fmt.Errorf("%w: latitudes are within 90 degrees, longitudes within 180", ErrPoint)
	}
	return p, nil
}

// angle is a latitude or longitude.
type angle struct {
	degrees float64
	minus   bool
	letter  rune // N, S, E, W; 0: none
}

func (a angle) signed() float64 {
	if a.minus || a.letter == 'S' || a.letter == 'W' {
		return -a.degrees
	}
	return a.degrees
}

// reader reads the parts of a position from the start of a text and skips blanks.
type reader struct {
	s        string
	mark     byte // decimal point or comma
	decimals int  // numbers read with a decimal mark
}

func isBlank(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) } // also byte order marks and other invisible characters

// blanks skips blanks and reports whether there were any.
func (r *reader) blanks() bool {
	before := len(r.s)
	r.s = strings.TrimLeftFunc(r.s, isBlank)
	return len(r.s) < before
}

// one takes one of the runes, and returns 0 if there is none.
func (r *reader) one(of string) rune {
	s := strings.TrimLeftFunc(r.s, isBlank)
	c, size := utf8.DecodeRuneInString(s)
	if size == 0 || !strings.ContainsRune(of, c) {
		return 0
	}
	r.s = s[size:]
	return c
}

// separator takes the text between two numbers. It returns the punctuation mark, or a space if there are only blanks.
func (r *reader) separator() (mark rune, spaced bool) {
	before := r.blanks()
	mark = r.one(",;/")
	spaced = r.blanks() || before
	if mark == 0 && spaced {
		mark = ' '
	}
	return mark, spaced
}

// angle reads degrees, optional minutes and seconds, and, if allowed, a compass letter before or after them.
func (r *reader) angle(letters bool) (a angle, ok bool) {
	if letters {
		a.letter = r.letter()
	}
	sign := r.one("-−–+")
	a.minus = sign != 0 && sign != '+'
	if sign != 0 && r.blanks() { // the 4 in "52 - 4" is not negative
		return a, false
	}
	whole := false
	if a.degrees, whole, ok = r.number(); !ok {
		return a, false
	}
	r.one("°º˚")
	for i, marks := range []string{"'′’´", "\"″”"} {
		part := *r
		v, w, ok := part.number()
		if !whole || !ok || v >= 60 || part.one(marks) == 0 && !(i == 1 && part.one("'′’´") != 0 && part.one("'′’´") != 0) {
			break
		}
		a.degrees += v / math.Pow(60, float64(i+1))
		*r, whole = part, w
	}
	if letters && a.letter == 0 {
		a.letter = r.letter()
	}
	return a, true
}

// number takes a number without a sign and reports whether it is a whole one.
func (r *reader) number() (v float64, whole, ok bool) {
	r.blanks()
	end := digits(r.s)
	whole = true
	if end < len(r.s) && r.s[end] == r.mark && (r.mark == '.' || digits(r.s[end+1:]) > 0) {
		end += 1 + digits(r.s[end+1:])
		whole = false
	}
	v, err := strconv.ParseFloat(strings.Replace(r.s[:end], ",", ".", 1), 64)
	rest := r.s[end:]
	next, _ := utf8.DecodeRuneInString(rest)
	if err != nil || next == '.' || unicode.IsLetter(next) && (&reader{s: rest}).letter() == 0 {
		return 0, false, false // such as "4th"
	}
	if r.s = rest; !whole && r.mark == ',' {
		r.decimals++
	}
	return v, whole, true
}

// digits returns how many digits s begins with.
func digits(s string) int { return len(s) - len(strings.TrimLeft(s, "0123456789")) }

// letter takes one of the letters of a direction, if no other letter follows it.
func (r *reader) letter() rune {
	next := *r
	c := next.one("NSEWnsew")
	if after, _ := utf8.DecodeRuneInString(next.s); c == 0 || unicode.IsLetter(after) {
		return 0
	}
	*r = next
	return unicode.ToUpper(c)
}
