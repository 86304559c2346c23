// Package recovery connects the plan of a restore ([restore.Decide]) with what only our programs know: the copies of package backup, the
// second cluster, and the typed records.
//
//	recovery.go  finds the other copies, and keeps what they have ended
//	claim.go     lets only one of several unattended machines restore
//	stopped.go   reads the state of a member that does not run
package recovery
