// Package ordered puts the B-trees of the replicated state behind an interface.
//
// The reason is build time. Go compiles the methods of a generic type again in each package that can reach the type, even through
// unexported fields. Almost every package reaches the state, and its trees would be most of what is compiled for each. So call the
// functions here only from code that is neither generic nor inlined.
package ordered

import "github.com/google/btree"

// Tree has the methods of [btree.BTreeG] that the state needs.
type Tree[T any] interface {
	Len() int
	Get(key T) (item T, ok bool)
	Has(key T) bool
	Ascend(yield btree.ItemIteratorG[T])
	AscendGreaterOrEqual(first T, yield btree.ItemIteratorG[T])
	ReplaceOrInsert(item T) (old T, replaced bool)
	Delete(key T) (old T, deleted bool)
}

// New returns an empty tree whose nodes have up to 2*degree children.
func New[T any](degree int, less func(a, b T) bool) Tree[T] { return btree.NewG(degree, less) }

// Clone returns a tree that shares its nodes with t until either is changed. Nobody else may use t during the call.
func Clone[T any](t Tree[T]) Tree[T] { return t.(*btree.BTreeG[T]).Clone() }

// Fork is like [Clone], for a tree that is never changed again. Others may read or fork t during the call.
func Fork[T any](t Tree[T]) Tree[T] {
	header := *t.(*btree.BTreeG[T]) // Clone writes to it
	return header.Clone()
}
