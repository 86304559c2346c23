// Package express relays packets in the driver of the network card, with an XDP program (express.c). The packet path decides to relay a
// conversation and offers it to the [Table]. [Lane.Run] finds its route and writes an entry. The program then forwards the packets of this
// conversation, and passes all others to the sockets. The table is a cache: any entry may disappear at any time.
//
// The program stops using an entry:
//
//   - when it is revoked: [Table.Revoke] and [Table.RevokeAll];
//   - after [Lease], so that the sockets see a packet of each conversation from time to time. Rendezvous needs that, and so does a
//     firewall, which does not see the packets that the program forwards;
//   - when it has used up the byte budget that the rate limits granted;
//   - two seconds after the last [Table.Beat], if rootd hangs. If rootd ends, the kernel removes the program.
//
// The table and the control block are kernel memory that is mapped into this process. So writing them needs no system call.
package express

import (
	"log/slog"
	"net/netip"
)

// Options of a lane.
type Options struct {
	Logger        *slog.Logger
	Listen        []netip.AddrPort // where the member serves clients
	Conversations int              // capacity of the table; each entry takes 128 bytes
	Native        bool             // use only native mode, also on veth interfaces
}

// Interface is the state of the program on one network interface.
type Interface struct {
	Name   string
	Mode   string // native or generic; empty: not attached
	Reason string
}
