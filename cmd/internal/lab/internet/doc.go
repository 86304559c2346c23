// Package internet builds a small internet out of Linux network namespaces.
//
// A [Machine] is a namespace without a name, so it ends with the process. [NewContainer] gives one its own files, too.
//
// A [Site] is a machine with public addresses: a server, or a router with more machines behind it. Its uplink is a TUN device, and
// [Internet.Run] carries the packets between these devices. So the delays need no netem, and no packet can leave: the internet drops what
// is not addressed to one of its sites.
//
// NATs and firewalls are those of the kernel. The package needs ip, nft and nsenter, and a process that was started by [Isolate].
package internet
