// Package enroll decides what an empty data directory becomes when no operator runs a command, as in a container.
//
//	plan.go     whether rootd may found a root, or must join or restore
//	run.go      runs rootctl join or rootctl init --from until one succeeds
//	returns.go  keeps the tokens with which a member comes back after it has lost its data directory
package enroll
