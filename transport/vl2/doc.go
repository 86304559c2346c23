// Package vl2 is the protocol between the controller of a virtual network and its devices: requests, configurations, and the certificates that
// devices present to each other. It is pure: no I/O, no clock, no randomness.
//
// Read the files in this order:
//
//	dictionary.go    key=value lines, the form of requests and configurations
//	config.go        the configuration of one device, as a dictionary
//	credentials.go   certificates of membership and ownership, tags, capabilities, revocations
//	rules.go         the rules that every device applies to the frames of a network, as bytes
//	rules_json.go    the same as the JSON of the controller's API
//	evaluate.go      what the rules do with a frame between two devices
//	message.go       requests, signed chunks, refusals, revocations: the payloads of VL1 packets
//	address.go       network IDs, and the addresses that follow from them
//
// Integers are big-endian. Times are milliseconds since 1970.
package vl2
