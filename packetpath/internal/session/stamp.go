package session

import "sync/atomic"

// stamp is a time with a precision of a second. A session has many.
type stamp struct{ s atomic.Uint32 } // since 1970

// StampPrecision is the precision of a stamp, in ms.
const StampPrecision = 1_000

// Set stores a time in ms since 1970.
func (t *stamp) Set(now int64) { t.s.Store(uint32(now / 1000)) }

// Ms returns the time in ms since 1970.
func (t *stamp) Ms() int64 { return int64(t.s.Load()) * 1000 }

// Since returns the ms since then.
func (t *stamp) Since(now int64) int64 { return now - t.Ms() }
