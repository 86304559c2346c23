// Package geo has locations on the Earth and on the network: positions as unit vectors, areas as address prefixes, and places that
// operators assign to prefixes. All values are immutable, and any goroutine may use them. The zero value of each type means unknown.
//
// The location of a peer comes from the first source that has it: overrides in the member's configuration, overrides in the
// cluster's settings, a database (package geo/mmdb). See [Order].
package geo

import (
	"errors"
	"math"
	"math/bits"
	"strconv"
)

// EarthKm is the mean radius of the Earth.
const EarthKm = 6371.0088

// unitLength is the length of the vectors of [Unit].
const unitLength = math.MaxInt16

// ErrPoint is wrapped when a text is not a position.
var ErrPoint = errors.New("not a position such as 52.37,4.89")

// Point is a position in degrees, north and east positive.
type Point struct{ Lat, Lon float64 }

// String returns the position as [ParsePoint] reads it, to a hundredth of a degree: about a kilometre.
func (p Point) String() string { return degrees(p.Lat) + "," + degrees(p.Lon) }

func degrees(v float64) string {
	return strconv.FormatFloat(math.Round(v*100)/100+0, 'f', -1, 64) // + 0: no -0
}

// Unit returns the position as a unit vector. It is never zero.
func (p Point) Unit() Unit {
	sinLat, cosLat := math.Sincos(p.Lat * math.Pi / 180)
	sinLon, cosLon := math.Sincos(p.Lon * math.Pi / 180)
	return Unit{
		int16(math.Round(unitLength * cosLat * cosLon)),
		int16(math.Round(unitLength * cosLat * sinLon)),
		int16(math.Round(unitLength * sinLat)),
	}
}

// Unit is a location on the Earth: the unit vector from its centre, times 32767, which is accurate to about 100 m. The zero value
// means unknown.
type Unit [3]int16

func (u Unit) Known() bool { return u != Unit{} }

// Point returns the position in degrees, or the zero Point if it is unknown.
func (u Unit) Point() Point {
	x, y, z := float64(u[0]), float64(u[1]), float64(u[2])
	return Point{Lat: math.Atan2(z, math.Hypot(x, y)) * 180 / math.Pi, Lon: math.Atan2(y, x) * 180 / math.Pi}
}

// String returns the position as [ParsePoint] reads it, or "" if it is unknown.
func (u Unit) String() string {
	if !u.Known() {
		return ""
	}
	return u.Point().String()
}

// Valid reports whether u is unknown or has the length of a unit vector.
func (u Unit) Valid() bool {
	x, y, z := int64(u[0]), int64(u[1]), int64(u[2])
	const least, most = (unitLength - 2) * (unitLength - 2), (unitLength + 2) * (unitLength + 2)
	square := x*x + y*y + z*z
	return square == 0 || square >= least && square <= most
}

// Km returns the great-circle distance between two known locations in km.
//
// It is computed from the chord. The dot product would be off by up to 60 km for near locations, because the vectors are rounded.
func Km(a, b Unit) float64 {
	x, y, z := int64(a[0])-int64(b[0]), int64(a[1])-int64(b[1]), int64(a[2])-int64(b[2])
	quarter := float64(x*x+y*y+z*z) * (0.25 / (unitLength * unitLength)) // square of half the chord
	if quarter <= 0.25 {
		return 2 * EarthKm * arcsine(math.Sqrt(quarter), quarter)
	}
	rest := max(0, 1-quarter) // beyond 60 degrees, use the arc to the antipode
	if rest <= 0.25 {
		return EarthKm * (math.Pi - 2*arcsine(math.Sqrt(rest), rest))
	}
	half := (1 - math.Sqrt(quarter)) / 2
	return EarthKm * (math.Pi - 4*arcsine(math.Sqrt(half), half))
}

// arcsine returns the arc sine of s, which is at most one half; s2 is its square. The error is below 2e-7.
func arcsine(s, s2 float64) float64 {
	const c3, c5, c7, c9, c11, c13 = 1.0 / 6, 3.0 / 40, 15.0 / 336, 105.0 / 3456, 945.0 / 42240, 0.0236
	return s * (1 + s2*(c3+s2*(c5+s2*(c7+s2*(c9+s2*(c11+s2*c13))))))
}

// RadiusClasses is the number of radius classes, which fit into four bits.
const RadiusClasses = 16

// DefaultRadiusKm is used if a source gives no radius.
const DefaultRadiusKm = 50

// RadiusClass returns the class of a radius: 0 for unknown (0 km or less), otherwise the smallest n, at most 15, with km ≤ 1<<n.
func RadiusClass(km int) uint8 {
	if km <= 0 {
		return 0
	}
	return uint8(min(max(1, bits.Len(uint(km-1))), RadiusClasses-1))
}

// RadiusKm returns the largest radius of a class, 0 for class 0.
func RadiusKm(class uint8) int {
	if class %= RadiusClasses; class == 0 {
		return 0
	}
	return 1 << class
}

// Moved reports whether a new position should replace the old one: the old one is unknown, or the distance is greater than the error
// of the new one.
func Moved(from, to Unit, radiusKm int) bool {
	if from == to || !to.Known() || !from.Known() {
		return from != to
	}
	if radiusKm <= 0 {
		radiusKm = DefaultRadiusKm
	}
	return Km(from, to) > float64(radiusKm)
}
