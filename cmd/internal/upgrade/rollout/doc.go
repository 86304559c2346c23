// Package rollout is the engine of upgrades, rollbacks and restarts: the order of clusters and members, the conditions before and after
// each turn, and the reasons to stop.
//
// A [Driver] performs one operation. rootctl drives with a fleet file, whose commands install and restart ([Commands]). The leader of a
// cluster drives with members that replace themselves. Both keep their progress in the log, so that the next driver can resume.
//
//	fleet.go     the fleet file
//	observe.go   the state of a cluster; clients.go gets it through the admin API
//	plan.go      the order of turns, and the comparison after each
//	health.go    what prevents a turn
//	progress.go  the lines of the history
//	lease.go     one driver at a time
//	driver.go    begins, resumes and ends an operation; turn.go does one turn
//
// Guarantees: one member at a time and one cluster at a time; broken members first, the leader last; no turn stops a member that the
// quorum needs.
package rollout
