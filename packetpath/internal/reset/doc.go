// Package reset decides which devices are reset, why, and when. It has no socket and no clock: the packet path reports signs, passes the
// time in ms, and sends what it is told.
//
// No packet makes a client drop a path. But when a root reports another external address, the client tests all its paths of that family:
// each gets an ECHO, and is not used until it answers. That is a reset. It takes the client off dead paths to members, roots and peers.
// Paths that work are back after one round trip, and a root relays meanwhile.
//
// A reset takes this way:
//
//  1. The packet path sees a sign, and adds the device to the [Queue] with a [Reason]. The [Outbox] brings it to another member.
//  2. [Decide] compares what is known of the [Device] and of the [Member] with the [Rule] of that reason.
//  3. An [Attempt] says which packets are due, until the device has answered or the tries are used up.
//  4. A reason that must be answered stays in the device's [Record] until then.
//
// The other parts are [Silence], which notices that many devices are missing at once, and [History], which remembers the last resets.
// docs/internals/reachability.md describes the whole.
package reset
