// Package enroll decides what an empty data directory becomes when no operator runs a command, as in a container.
//
//	config.go   the settings, and the token in them
//	plan.go     whether rootd may found a root, or must join or restore
//	run.go      runs rootctl join or rootctl init --from until one succeeds
//	failure.go  turns an error of rootctl into one for the operator of rootd
//	refusal.go  remembers that a restore needs the decision of an operator
//	spent.go    remembers the restore settings with which a member has run
//	returns.go  keeps the tokens with which a member comes back after it has lost its data directory
package enroll
