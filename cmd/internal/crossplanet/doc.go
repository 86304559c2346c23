// Package crossplanet decides how the devices of two planets reach each other. A phone is any device of the upstream's planet. A computer
// is any device with the cluster's own planet. Neither is changed, and the phone's roots do not know the computer.
//
// A client learns an identity from its roots, or from a HELLO, which need not be fresh. It takes the sender of a packet with hop count 0
// for a direct path. So the phone's home replays a HELLO of the computer, and relays the computer's packets without counting the hop. The
// phone then sends its packets for the computer to the home. To the computer, the cluster is an ordinary relay. Such a pair is joined.
//
// A phone takes one new identity in 10 s, and drops the other HELLOs. So the computers take turns, and the one that it asks for is first.
//
//	pairs.go     what is kept for each pair, and its limits
//	events.go    what the packets of phones and computers show
//	schedule.go  what the home does next
//	ahead.go     the computers that a phone gets before it asks
//	news.go      what the members tell each other
//	table.go     the pairs of all phones
//
// The package sends nothing and reads no clock. Times are in ms. The places in the client are those of version 1.14.1.
package crossplanet
