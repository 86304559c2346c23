// Package agent makes backups on a schedule: the leader writes an archive to a [Store], reads it back from there, verifies it, records it in the
// log, and removes old ones.
//
// The agent gets the state and the secrets through [Options]. It writes archives under names that every member recognizes:
//
//	NAME-CLUSTER-20261122T170501Z-i1234567.rootd
//
// NAME is the cluster's name, CLUSTER the first 8 digits of its ID; the time is in UTC, the number is the log index. An agent never changes files
// with other names, or archives of another cluster.
//
// Constructors start nothing. [Agent.Run] blocks until its context ends. Status and Need may be called by any goroutine, everything else belongs to the
// goroutine of Run.
//
// Invariants:
//   - An archive is removed by the rules only after a newer one was read back from the store and verified, byte by byte. The newer one stays.
//   - A new archive is removed only if it was read to its end, twice, and is damaged. An error of the disk, the network or the store
//     removes nothing.
//   - Without leadership nothing is written or removed.
//   - A store never shows a part of an archive under an archive's name.
//   - After a failure the next attempt comes sooner than the next backup would be due, and the failure is reported.
package agent
