// Package table stores all peers of a cluster: tens of millions of records in memory outside the Go heap, written by one goroutine
// and read for every packet without a lock.
//
// The state machine writes with Put, Delete and a [Cursor]. Packets read with Lookup, housekeeping with Scan, snapshots and the
// state hash with Freeze. The package uses neither the log nor the clock.
//
// # Concurrency
//
//   - Lookup, LookupHot, LookupSteered, Prefetch, Scan, Len and Stats: any goroutine, at any time.
//   - Put, Delete, Visit and the methods of a Cursor, Freeze, Close: one goroutine, the writer.
//   - A table without readers can be filled by several goroutines, each with a [Loader].
//   - The methods of a [Frozen]: any goroutine, but Release only after Range.
//
// # Design
//
//	directory ──► shortcut ──► 1 to 7 blocks of slots:    64 bytes a peer, the hot part
//	by the first   └► segment ► 1 to 22 blocks of entries: 64 bytes a peer for its key, and 32 for its handoff if it has one
//	bits of Hash
//
// A slot is one cache line. The next bits of the hash select a peer's home slot. If that is taken, the peer is in one of seven
// neighbours in the same page, and the home slot records which: see hops. The shortcut, which leads from the hash to the slots, stays in
// the cache. So a lookup costs one or two cache misses.
//
// The key and the state of handoffs are in separate entries, because only WHOIS, handoffs and new sessions need them. At a load of
// 0.62 to 0.81, a peer takes 150 to 180 bytes, and 32 more if it has a handoff.
//
// The table grows by one segment at a time: see fillAfter. The longest Put copies one segment, about 5,700 peers, whatever the size
// of the table. A deleted peer leaves a tombstone that the next rebuild of its segment removes. Blocks are reused, but the table
// never returns memory to the system before it is closed.
//
// Slots are stored in the order of the hash, and [Frozen.Range] sorts them. So equal tables give equal snapshots, and loading a
// snapshot writes memory sequentially.
//
// # Why readers need no lock
//
// There is one writer, and it never waits for readers. Readers only need to see its stores in program order; store and Go's atomics
// guarantee that. Five rules follow:
//
//   - A slot is consistent. Word 0 has a sequence number, which is odd while several words change. A reader copies the slot and checks
//     that the sequence is even and unchanged. If it is odd, the reader takes the old words from a copy that the writer left: see undo.
//     The sequence repeats after 32,768 changes of a peer, which takes seconds; a copy takes nanoseconds.
//   - An entry is immutable. It is written before the slot points to it. A new key or handoff gets a new entry.
//   - A shortcut is consistent if its change counter is even and the same before and after reading it.
//   - A segment is current if the directory still points to it after reading. The writer removes a segment from the directory before it
//     reuses its blocks.
//   - A frozen page is old. The writer saves a page before its first change after a freeze. A reader that copies the page and then finds
//     no saved one has the old state.
//
// A lookup gives up after 64 attempts of about 50 ns, if the writer disturbs each of them. Then it reports the peer as unknown.
//
// # Limits
//
// While a freeze is not released, the first change of each page copies 1 KiB, and replaced segments are kept. A table keeps the
// memory of its largest size.
package table
