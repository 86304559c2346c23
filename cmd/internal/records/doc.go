// Package records declares the collections in the log's table of records, and reads and changes them with their types.
//
// A collection is declared once, in a file of this package. Its declaration is all that backups, restores, snapshot diff, network files
// and the deletion of a network know about it. So a new collection needs that file, and the code that uses it.
//
//	collection.go  the declaration; reading and writing
//	edit.go        transactions
//	restore.go     what a restore does with a record
//	diff.go        differences, in words
//	files.go       records in network files
//	checker.go     finds records that cannot be read
//	key.go         the key that seals secrets
package records
