// Package mux implements the TCP port of a member. All connections use TLS 1.3 with certificates of the cluster on both sides. ALPN
// selects the protocol:
//
//	ALPN            client certificate   server
//	rootd-raft/1    required             fsm/replica
//	rootd-rpc/1     required             transport/rpc
//	rootd-admin/1   required             transport/admin
//	rootd-join/1    not requested        transport/join; the client verifies the CA's fingerprint
//	rootd-link/1    required             transport/link: relays where UDP is blocked
//
// [Mux.Listen] returns a listener for a protocol. Its connections are [Conn] values, whose [pki.Peer] is the verified member at the
// other end. [Mux.Dial] connects to other members.
//
// # Greeting
//
// With TLS 1.3, a client finishes its handshake before the server has checked its certificate, so TLS cannot report why it was
// refused. Therefore the server first sends a greeting:
//
//	byte 0     0: accepted; otherwise the Code of a refusal
//	byte 1     length n of the reason, only with a refusal
//	byte 2…    n bytes: the reason in UTF-8; then the server closes the connection
//
// # Limits, removal, expiry
//
// The number of handshakes, and of connections without a client certificate, is limited in total and per source address. Each handshake
// uses the current keys of the keychain. A connection is registered before its peer is verified, so [Mux.Recheck] and [Mux.CloseMember]
// find every connection whose peer is no longer admitted.
//
// Any goroutine may call the methods. Mux.mu guards the list of connections and is never held during I/O.
package mux
