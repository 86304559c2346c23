package table

import "github.com/rootd/rootd/transport/vl1"

// Rest is the former name of [Loader.Flush].
//
// Deprecated: Use [Loader.Flush].
func (l *Loader) Rest() { l.Flush() }

// Delete removes a peer and reports whether the table had it.
//
// Deprecated: Use [Table.Visit] and [Cursor.Delete].
func (t *Table) Delete(a vl1.Address) bool {
	t.freeRetired()
	var c Cursor
	t.Visit(&c, []vl1.Address{a}, false)
	known := c.Next()
	c.Delete()
	return known
}

// Len returns the number of peers. It reads all of them.
//
// Deprecated: Call [Table.Len] together with [Table.Freeze].
func (f *Frozen) Len() (n int) {
	f.Range(func(*Record) bool { n++; return true })
	return n
}
