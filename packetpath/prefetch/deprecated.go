// Package prefetch is the former import path of the package that loads cache lines in advance.
//
// Deprecated: Import github.com/rootd/rootd/fsm/table/prefetch.
package prefetch

import (
	"unsafe"

	"github.com/rootd/rootd/fsm/table/prefetch"
)

// Most is [prefetch.Most].
const Most = prefetch.Most

// Lines is [prefetch.Lines].
type Lines = prefetch.Lines

// Four calls [prefetch.Four].
func Four(a, b, c, d unsafe.Pointer) { prefetch.Four(a, b, c, d) }
