//go:build (amd64 || arm64) && !purego

package prefetch

import "unsafe"

// four prefetches four lines.
//
//go:noescape
func four(a, b, c, d unsafe.Pointer)

// fetch prefetches n lines. lines points to the first of their addresses.
//
//go:noescape
func fetch(lines *uintptr, n int)
