// Package rpc implements calls between members over connections of package mux. A call has a name and a body of bytes. The answer is
// a body, a stream, or an [*Error] with code, text and hint from the handler.
//
// A [Caller] calls, a [Server] answers. The name of a call ends in its version ("propose/1"). A member without that call answers
// [CodeUnknownCall], and the caller can try an older version.
//
// # Frames
//
// After mux's greeting each side sends frames. Numbers are big-endian.
//
//	0  u32  length of what follows, 5 to 5 + 1 MiB + 9216
//	4  u8   kind
//	5  u32  call: chosen by the caller, unique among those in progress on the connection
//	9  …    by kind
//
//	1 call     u32 milliseconds left (0: no deadline), u8 n, n bytes name, body            caller → server
//	2 answer   body                                                                         server → caller
//	3 error    u8 n, n bytes code, u16 n, n bytes text, u16 n, n bytes hint                 server → caller
//	4 cancel                                                                                caller → server
//	5 ping                                                                                  caller → server
//	6 pong                                                                                  server → caller
//	7 stream   as call; the only frame that a caller sends on its connection                caller → server
//	8 data     1 byte or more of a stream                                                   server → caller
//	9 end      of a stream that is complete                                                 server → caller
//
// An invalid frame ends the connection. Each stream has its own connection, so TCP slows down a writer whose reader is slow. Closing
// it cancels the handler.
//
// # Limits
//
// A body has at most 1 MiB. The number of calls in progress per connection is limited at both ends: a caller waits, a server
// refuses with [CodeBusy]. If a call is in progress and nothing arrives for [SilenceLimit], not even answers to pings, the
// connection is closed and its calls end with [ErrLost].
//
// A call that ended with ErrLost or with its context may have been executed, unless its error also wraps [ErrNotSent].
//
// # Concurrency
//
// Any goroutine may call the methods, but [Server.Handle] only before Run. Handlers run in their own goroutines. Each connection has
// one goroutine that reads and one that writes.
package rpc
