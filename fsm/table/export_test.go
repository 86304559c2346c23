package table

import "github.com/rootd/rootd/transport/vl1"

// Delete removes a peer and reports whether the table had it.
func (t *Table) Delete(a vl1.Address) bool {
	t.freeRetired()
	var c Cursor
	t.Visit(&c, []vl1.Address{a}, false)
	known := c.Next()
	c.Delete()
	return known
}

// Len returns the number of peers.
func (f *Frozen) Len() (n int) {
	f.Range(func(*Record) bool { n++; return true })
	return n
}
