// Package packetpath serves ZeroTier clients over UDP as a root does. It answers HELLO, WHOIS, ECHO and multicast requests, introduces peers
// to each other, and relays packets between them until they have a direct path.
//
// Datagrams arrive from transport/udp in batches and leave in batches. The package reads what the cluster knows from an [fsm.View], without a
// lock. It reports what this member learns as [fsm.Sighting] values through a [Sink]. It never waits for Raft, a disk or another goroutine.
//
// # Files
//
//	root.go       options, sockets, goroutines       attach.go     HELLO, confirmed paths, which member has a peer
//	worker.go     from a datagram to its answer      newcomers.go  packets that need a key agreement or a validation
//	session.go    what this member holds of a peer   handoff.go    moves peers to other members
//	relay.go      relays and introductions           failover.go   takes the peers of failed members
//	answers.go    WHOIS and ECHO                     reconnect.go  contacts the peers of before a restart
//	multicast.go  subscriptions                      planet.go     sends new planets
//	limits.go     rate limits                        steering.go   compiles and explains the steering rules
//	stats.go      counters                           measure.go    round trips
//	maintain.go   what sessions need periodically    tcp.go        clients whose UDP is blocked
//	frames.go     what devices send to services      express.go    relays that the kernel takes over
//	rates.go      averages for the status
//
// # Goroutines
//
// [Root.Run] starts these goroutines, and waits until they have ended:
//
//   - a reader for each socket. It reads a batch, answers and relays all packets of it, and then decides where the peers of the batch should be;
//   - workers for packets that are too expensive for a reader, with one queue for known peers and one for unknown peers;
//   - one maintenance loop. It keeps paths open, removes silent sessions, and collects round trips;
//   - one handoff manager, if there are other members.
//
// Each of them owns a worker with its buffers, random source and counters. Workers share nothing of that.
//
// # Shared state
//
// Workers find a session without a lock. A packet on a known path writes only atomics. The mutex of the session is for adding, confirming and
// removing paths. [session] and [sessionTable] document who writes what. The compiled steering rules and the set of peers to measure are
// immutable values behind atomic pointers.
//
// # Invariants
//
//   - A session exists only for a peer that proved with a valid MAC that it owns the identity.
//   - An endpoint gets relayed packets, and replies larger than the request, only after it answered an ECHO with a random packet ID. So the path
//     is confirmed.
//   - A replayed packet cannot move a peer, because whoever replays it cannot confirm a path.
//   - Members at the same log index make the same steering decisions.
//   - A relayed datagram changes only in the three bits of the hop count.
package packetpath
