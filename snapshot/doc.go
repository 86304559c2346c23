// Package snapshot reads and writes archives: the whole state of a cluster and its keys, in one file that standard tools can check.
//
// [Write] makes an archive from [Meta], the state as [fsm.Frozen.Write] writes it, and [Secrets]. [Open] reads one; pass its State to
// [fsm.FSM.Restore] or [fsm.NewReader]. Both stream, so they work with pipes, and memory does not depend on the number of peers.
//
// # Format
//
// Version 1 is a tar file (ustar) that tar, zstd, age and sha256sum can read. It has these entries, in this order:
//
//	rootd-snapshot.json  what the archive is: the JSON of Meta
//	state/000000.zst     the state: 4 MiB of it compressed with zstd, and
//	state/000001.zst     so on; only the last one may be shorter. cat state/* | zstd -d
//	secrets.age          identity, authority and planet key, sealed with age; optional, see Meta
//	signature            of the entries before it and of the file's name, by the root; optional, see Archive.Signature
//	SHA256SUMS           SHA-256 of every entry before it, as sha256sum writes and checks it
//
// Every header is mode 0600, owner 0, without names, and has one time: that of the archive. Padding is zero, and two blocks of zeros end
// the file.
//
// secrets.age holds a JSON object with the fields identity, authority and planet_key. Its field archive ties it to this archive: it is the
// SHA-256 of the lines of SHA256SUMS before that of secrets.age.
//
// The entry signature has two lines: the root's signature in hexadecimal, and the name of the file. The signed text has three lines, the
// last without an end: "rootd archive 1", the SHA-256 of the lines of SHA256SUMS before that of signature, and the name. From state format
// 7 on, an archive whose secrets have the identity must be signed.
//
// # Invariants
//
// Each byte of an archive is checked: by a SHA-256, or because it has only one valid value. Unknown entries, a different order, and
// trailing bytes are refused. Trust nothing before [Archive.State] has returned [io.EOF], which it does only after it has checked the whole
// file. A file without secrets.age holds no secret. Checksums detect damage, and the signature forgery. An archive without a
// signature proves nothing about its author, unless its secrets open with a passphrase.
//
// An [Archive] belongs to one goroutine at a time. Goroutines that Write and State start end with them.
package snapshot
