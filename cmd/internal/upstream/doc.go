// Package upstream makes a cluster a guest on a foreign planet, so that untouched clients can join its networks. To them and to their
// roots, each identity of the cluster is one ordinary node.
//
// One member, the speaker, says HELLO to the foreign roots, which then relay to it. Every member answers devices. Each device has one home:
// the member to which it keeps a direct path, and which pushes to it. Members tell each other the homes over the link. The log has only the
// settings and the speaker, so devices cost no log entries.
//
//	settings.go  what the log holds, and the admin API that changes it
//	record.go    what the cluster writes there by itself
//	config.go    the roots and keys that follow from it
//	node.go      the goroutines
//	members.go   which members are available, and who speaks
//	speaker.go   HELLOs to the foreign roots, and their answers
//	renumber.go  notices a new address of the speaker's NAT, and brings roots and devices there
//	report.go    what the speaker tells the other members about them
//	receive.go   packets of devices
//	newcomer.go  asks for the identities of unknown senders, and validates them
//	device.go    what a member knows of a device
//	send.go      chooses the way to a device
//	home.go      gives each device a home, and moves it
//	paths.go     gets the home a direct path, and keeps it open
//	pin.go       makes the device use only that path
//	rollcall.go  finds devices that have not sent anything
//	news.go      messages between members
//	forward.go   packets of the root's own clients for the foreign planet
//	moon.go      relays for the devices that orbit the cluster
//	computers.go joins its devices with the clients of the root
//	status.go    what operators see
//
// Readers of the packet path handle the packets of known devices themselves, under the lock of the device. All else is done by the goroutine
// of [Node.Run], and identities are validated in a second one. Their queues are short, and drop what does not fit.
package upstream
