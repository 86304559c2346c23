// Package backup keeps copies of a cluster from which any moment can be restored.
//
// A copy is a [Place]: archives, which package agent writes on a schedule, and pieces with the changes between them ([fsm.Delta]). Each
// member writes one to its own disk. The leader writes one to the store, and one to each member of the other cluster. [Service] runs all
// of them by the [Policy] in the log, and keeps checking them. [Load] reads a moment from one.
//
// A copy may hold several histories of a cluster: a restore, a rollback and a clone each begin one.
//
// Invariants:
//   - The log never waits for a copy, and the changes for one copy never wait for another. They wait in one journal of limited size. A
//     copy that falls further behind gets a new archive, and has a gap.
//   - A piece is sealed with a key that comes from the root's secret. Whoever holds a copy can withhold changes, but not read or forge them.
//   - Each change names the state before and after it, so Load never returns a state that did not exist.
//   - Nothing is written to a copy before a check has shown that its history continues this cluster's log. The files of another history
//     are removed only on the operator's word, or from a member's own disk if the cluster has all their changes.
//   - A check and Load follow the same chain and the same rule for histories, so a copy without a warning restores to the present state.
//   - An archive is due whenever the newest one differs from the present in what changes do not carry: members, secrets and keys.
//   - A piece is removed only when a verified piece or an archive has its changes.
package backup
