// Package packetpath serves ZeroTier clients over UDP as a root does. It answers HELLO, WHOIS, ECHO and multicast requests, introduces peers
// to each other, and relays packets between them until they have a direct path.
//
// Datagrams arrive from transport/udp in batches and leave in batches. The package reads what the cluster knows from an [fsm.View], without a
// lock. It reports what this member learns as [fsm.Observation] values through a [Sink]. It never waits for Raft, a disk or another goroutine.
//
// # Files
//
//	root.go       options, sockets, goroutines              steering.go   compiles and explains the steering rules
//	worker.go     from a datagram to its answer             measure.go    round trips
//	session.go    the state of a peer, and its paths        handoff.go    moves peers to other members
//	attach.go     HELLO, and which member has a peer        failover.go   takes the peers of failed members
//	newcomers.go  key agreement, validation of identities   standby.go    keeps NATs open for a failover
//	answers.go    WHOIS and ECHO                            reconnect.go  contacts former peers after a restart
//	relay.go      relays, introductions, member messages    ports.go      members with several UDP ports
//	multicast.go  subscriptions                             tcp.go        clients whose UDP is blocked
//	planet.go     sends new planets                         express.go    relays in the kernel
//	maintain.go   periodic work for all sessions            networks.go   packets from and to controllers
//	limits.go     rate limits                               hosted.go     controllers with their own identity
//	access.go     devices that may not use the root         frames.go     packets from and to services
//	stats.go      counters and rates                        roam.go       peers that change their address
//	partners.go   introduces them to their partners again   reset.go      makes a client test its direct paths
//	upstream.go   packets from and to a foreign planet      otherroots.go probes the other roots
//	moon.go       relays for devices of that planet         capacity.go   keeps room for own devices
//	takeover.go   takes the clients of a failed root        detour.go     packets whose usual way is in doubt
//	keepalive.go  finds clients whose path has broken       reopen.go     opens a NAT through another root
//	requests.go   asks for the test of a path               surroundings.go  which members and roots are heard
//	predict.go    predicts the ports of NATs that count     predict_probe.go measures a NAT
//	budget.go     limits addresses that have not answered   otherroots_verdict.go, otherroots_witnesses.go  judge the other roots
//	load.go       how this member keeps up                  census.go     counts sessions, and the lack of standbys
//	bundles.go    packs messages for other members          handoff_manager.go, handoff_steps.go  carry out handoffs
//	latency.go    claims and corrects long round trips      sweep.go      resets all clients of this member
//	restart.go    notices that a client has restarted       hubs.go       resets all users of a gateway or server
//	failover_share.go, failover_redirect.go, failover_pin.go  the three steps of a failover
//	failover_successor.go  which member takes a peer        standby_parked.go  standbys without a session
//	address_table.go, session_table.go  find a session      multicast_likes.go, multicast_table.go  pass on and keep subscriptions
//
// # Goroutines
//
// [Root.Run] starts these goroutines, and waits until they have ended:
//
//   - a reader for each socket. It reads a batch, answers and relays all packets of it, and then decides where the peers of the batch should be;
//   - workers for packets that are too expensive for a reader, with one queue for known peers and one for unknown peers;
//   - one maintenance loop. It keeps paths open, removes silent sessions, collects round trips, follows peers that roam,
//     sends resets, and watches the other roots;
//   - one predictor of ports, with a reader for each port that it has open;
//   - one handoff manager, if there are other members.
//
// Each of them owns a worker with its buffers, random source and counters. Workers share none of these.
//
// # Shared state
//
// Workers find a session without a lock. A packet on a known path writes only atomics. The mutex of the session is for adding, confirming and
// removing paths. [session] and [addressTable] document which goroutine writes each field. The compiled steering rules and the set of peers to measure are
// immutable values behind atomic pointers.
//
// # Invariants
//
//   - A session exists only for a peer that proved with a valid MAC that it owns the identity.
//   - An endpoint gets relayed packets, and replies larger than the request, only after it answered an ECHO with a random packet ID. So the path
//     is confirmed.
//   - A replayed packet cannot move a peer, because its sender cannot confirm a path.
//   - Members at the same log index make the same steering decisions.
//   - A relayed datagram changes only in the three bits of the hop count.
package packetpath
