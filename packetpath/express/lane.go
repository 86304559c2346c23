// Package express relays packets in the driver of the network card, with an XDP program (express.c). The packet path decides about a
// conversation and offers it to the [Table]. [Lane.Run] finds its route and writes both there. The program then forwards the packets of this
// conversation; all others go to the sockets. The table is a cache: any entry may disappear at any time.
//
// An entry stops by itself:
//
//   - when what it depends on changes: [Table.Revoke] and [Table.RevokeAll];
//   - after [Lease], so that the sockets see a packet of each conversation from time to time. Introductions need that, and so does a
//     firewall, which does not see what the program forwards;
//   - when its bytes are spent, which the limits granted;
//   - two seconds after the last [Table.Beat], if rootd hangs. If rootd ends, the kernel removes the program.
//
// The table and the other words that both sides use are memory of the kernel that is mapped here. So writers need no system call.
package express

import (
	"log/slog"
	"net/netip"
)

// Options of a lane.
type Options struct {
	Logger        *slog.Logger
	Listen        []netip.AddrPort // where the member serves clients
	Conversations int              // that the table holds; each takes 128 bytes
	Native        bool             // use only native mode, also on veth interfaces
}

// Interface is a network interface with the program, or the reason why it does not have it.
type Interface struct {
	Name   string
	Mode   string // native or generic; empty: not attached
	Reason string
}
