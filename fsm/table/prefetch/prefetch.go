// Package prefetch loads cache lines before they are needed, many at a time.
//
// A prefetch does not wait for its line, but it does wait for the translation of its address. In a table of gigabytes, that is a cache miss
// too, and the processor can run only a few hundred instructions ahead. So scattered prefetches wait one after another, while consecutive
// ones wait in parallel.
package prefetch

import "unsafe"

// Lines collects the addresses of cache lines, and prefetches them together. The zero value is ready. It is for one goroutine.
type Lines struct {
	n  int
	at [Most]uintptr // not pointers: prefetching freed memory is harmless
}

// Four prefetches four lines and does not wait for them. Any address is allowed, including nil.
func Four(a, b, c, d unsafe.Pointer) { four(a, b, c, d) }

// Most is how many lines are prefetched together: ten for each packet of a batch of 32. Further lines are ignored.
const Most = 320

// Add adds the line at an address. Any address is allowed, including nil.
func (l *Lines) Add(p unsafe.Pointer) {
	if l.n < Most {
		l.at[l.n] = uintptr(p)
		l.n++
	}
}

// Fetch prefetches the lines that were added since the last call, and does not wait for them.
func (l *Lines) Fetch() {
	fetch(&l.at[0], l.n)
	l.n = 0
}
