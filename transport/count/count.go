// Package count reads counters while other goroutines add to them with [atomic.AddUint64]. The counters of a package are the fields of a
// struct. That struct must have only uint64 fields.
package count

import (
	"sync/atomic"
	"unsafe"
)

// Load returns the present values.
func Load[T any](c *T) (now T) {
	Sum(&now, c)
	return now
}

// Sum adds the present values of c to a sum.
func Sum[T any](sum, c *T) {
	to, from := words(sum), words(c)
	for i := range from {
		to[i] += atomic.LoadUint64(&from[i])
	}
}

func words[T any](c *T) []uint64 {
	return unsafe.Slice((*uint64)(unsafe.Pointer(c)), unsafe.Sizeof(*c)/8)
}
