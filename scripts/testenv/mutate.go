package testenv

import (
	"iter"
	"slices"
)

// OneByteChanges yields each input that differs from data in exactly one byte. A short run of a fuzz target tries only a few of them.
// The slice is valid until the next iteration.
func OneByteChanges(data []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		changed := slices.Clone(data)
		for at, original := range data {
			for bits := 1; bits <= 0xff; bits++ {
				changed[at] = original ^ byte(bits)
				if !yield(changed) {
					return
				}
			}
			changed[at] = original
		}
	}
}
