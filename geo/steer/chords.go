package steer

import "github.com/rootd/rootd/geo"

// leastGeneric finds the nearest place of the list; the first one wins a tie. The result has the square of the chord in its upper 32 bits,
// and the index in the lower ones. It avoids branches, because they would be unpredictable. The list must not be empty, and no length may
// exceed longest.
func (l *list) leastGeneric(from *geo.Unit) uint64 {
	x, y, z := int64(from[0]), int64(from[1]), int64(from[2])
	least := ^uint64(0)
	for i := range l.at {
		c := &l.at[i]
		dx, dy, dz := int64(c[0])-x, int64(c[1])-y, int64(c[2])-z
		least = min(least, uint64(dx*dx+dy*dy+dz*dz)<<32|uint64(i))
	}
	return least
}

// chords holds eight places, for computing the squares of the chords to all of them at once: the sum of the squares of both lengths
// minus twice the dot product, modulo 1<<32.
type chords struct {
	xy, z  [lanes]uint32 // 16-bit coordinates; xy has x in its lower half
	square [lanes]uint32 // of the length
}

const (
	lanes = 8
	// longest is the greatest square of a length for which squares of chords fit into 32 bits: 32768². Unit vectors
	// are shorter.
	longest = 1 << 30
)

// squareOf returns the square of the length.
func squareOf(u *geo.Unit) uint32 {
	x, y, z := int32(u[0]), int32(u[1]), int32(u[2])
	return uint32(x*x) + uint32(y*y) + uint32(z*z)
}

// addPlace adds the i-th place. Unused lanes in the last group repeat the first place of that group.
func addPlace(to []chords, i int, u *geo.Unit) []chords {
	first, end := i%lanes, i%lanes+1
	if first == 0 {
		to, end = append(to, chords{}), lanes
	}
	c := &to[len(to)-1]
	for k := first; k < end; k++ {
		c.xy[k] = uint32(uint16(u[0])) | uint32(uint16(u[1]))<<16
		c.z[k] = uint32(uint16(u[2]))
		c.square[k] = squareOf(u)
	}
	return to
}
