// Package network is what a cluster's log says about virtual networks: the networks, the devices in them, who has which IP
// address, which devices were shut out, and which identities the cluster answers for as a controller.
//
// Read the files in this order:
//
//	network.go      a network, its settings, and a device in it
//	controller.go   identities that the cluster serves beside its own
//	set.go          all of it at one index: immutable, read without a lock
//	writer.go       how log entries change it
//	assign.go       which address a device gets
//	command.go      the payloads of log entries
//	fields.go       how records are written, in entries and in snapshots
//	persist.go      snapshots, and the sum for the state hash
//
// Package fsm applies entries in the order of the log, with the log's time, through a [Writer]. The same entries give the same
// [Set] on every member, byte for byte. Members answer devices from a Set (package packetpath/controller).
package network
