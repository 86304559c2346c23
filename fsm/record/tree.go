package record

import (
	"cmp"
	"slices"
)

// node is the root of a treap that is never changed: a change copies the nodes on its path. Equal keys have equal priorities in all
// trees. So two trees have the same shape wherever they have the same records, and [order.diff] skips the nodes that they share.
type node struct {
	record      *Record
	left, right *node
	size        int32
	ofCluster   int32 // how many of its records belong to no network
}

// order compares the keys of two records.
type order func(a, b *Record) int

func newNode(r *Record, left, right *node) *node {
	n := &node{record: r, left: left, right: right, size: 1}
	if r.Network == 0 {
		n.ofCluster = 1
	}
	for _, child := range [...]*node{left, right} {
		if child != nil {
			n.size, n.ofCluster = n.size+child.size, n.ofCluster+child.ofCluster
		}
	}
	return n
}

func (n *node) len() int {
	if n == nil {
		return 0
	}
	return int(n.size)
}

func (n *node) lenOfCluster() int {
	if n == nil {
		return 0
	}
	return int(n.ofCluster)
}

// with returns a node with the record of n, and other children.
func (n *node) with(left, right *node) *node {
	if left == n.left && right == n.right {
		return n
	}
	return newNode(n.record, left, right)
}

// split returns the records before a key, the one with it or nil, and those after it.
func (compare order) split(n *node, key *Record) (before *node, found *Record, after *node) {
	if n == nil {
		return nil, nil, nil
	}
	switch c := compare(key, n.record); {
	case c < 0:
		before, found, after = compare.split(n.left, key)
		return before, found, n.with(after, n.right)
	case c > 0:
		before, found, after = compare.split(n.right, key)
		return n.with(n.left, before), found, after
	}
	return n.left, n.record, n.right
}

// join returns one tree for two. All records of the first come before those of the second.
func join(first, second *node) *node {
	switch {
	case first == nil:
		return second
	case second == nil:
		return first
	case first.record.priority > second.record.priority:
		return first.with(first.left, join(first.right, second))
	}
	return second.with(join(first, second.left), second.right)
}

// put adds or replaces records, which are in order and have different keys. It copies the nodes that their paths share only once. The few
// nodes that outlive many such copies would keep the memory of the others from being returned.
func (compare order) put(n *node, records []*Record) *node {
	if len(records) == 0 {
		return n
	}
	top := slices.MaxFunc(records, func(a, b *Record) int { return cmp.Compare(a.priority, b.priority) })
	if n == nil || top.priority >= n.record.priority {
		before, _, after := compare.split(n, top)
		i := slices.Index(records, top)
		return newNode(top, compare.put(before, records[:i]), compare.put(after, records[i+1:]))
	}
	i, _ := slices.BinarySearchFunc(records, n.record, compare) // none has its key, because it would have its priority
	return n.with(compare.put(n.left, records[:i]), compare.put(n.right, records[i:]))
}

func (compare order) remove(n *node, key *Record) *node {
	if n == nil {
		return nil
	}
	switch c := compare(key, n.record); {
	case c < 0:
		return n.with(compare.remove(n.left, key), n.right)
	case c > 0:
		return n.with(n.left, compare.remove(n.right, key))
	}
	return join(n.left, n.right)
}

// countBefore returns the number of records before a key. sizeOf counts those of a tree.
func (compare order) countBefore(n *node, key *Record, sizeOf func(*node) int) (count int) {
	for n != nil {
		if compare(n.record, key) < 0 {
			count += sizeOf(n) - sizeOf(n.right)
			n = n.right
		} else {
			n = n.left
		}
	}
	return count
}

// ascend yields the records from a key on, and reports whether it reached the end.
func (compare order) ascend(n *node, from *Record, yield func(*Record) bool) bool {
	switch {
	case n == nil:
		return true
	case compare(n.record, from) < 0:
		return compare.ascend(n.right, from, yield)
	}
	return compare.ascend(n.left, from, yield) && yield(n.record) && compare.ascend(n.right, from, yield)
}

// diff yields the records that differ, in order, and reports whether it reached the end. A record that a tree lacks is nil.
func (compare order) diff(a, b *node, yield func(a, b *Record) bool) bool {
	if a == b {
		return true
	}
	if a != nil && b != nil && a.record == b.record {
		return compare.diff(a.left, b.left, yield) && compare.diff(a.right, b.right, yield)
	}
	top := a
	if a == nil || b != nil && b.record.priority > a.record.priority {
		top = b
	}
	beforeA, inA, afterA := compare.split(a, top.record)
	beforeB, inB, afterB := compare.split(b, top.record)
	return compare.diff(beforeA, beforeB, yield) &&
		(inA.Version() == inB.Version() || yield(inA, inB)) &&
		compare.diff(afterA, afterB, yield)
}

// descend yields the records before a key, the last first, and reports whether it reached the beginning.
func (compare order) descend(n *node, before *Record, yield func(*Record) bool) bool {
	switch {
	case n == nil:
		return true
	case compare(n.record, before) >= 0:
		return compare.descend(n.left, before, yield)
	}
	return compare.descend(n.right, before, yield) && yield(n.record) && compare.descend(n.left, before, yield)
}
