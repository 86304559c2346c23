// Package record is the table of records in the state machine: (collection, key) → value.
//
// The table does not interpret values, and knows no collection. So a member keeps and copies records that only a newer version can read.
// What a collection holds, and what a restore does with it, is declared in cmd/internal/records.
//
//	set.go        the table at one log index: immutable, read without a lock
//	tree.go       its index
//	edit.go       changes, and the conditions under which they apply
//	documents.go  how feature level 4 keeps the same data in documents
package record
