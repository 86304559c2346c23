package link

import "encoding/binary"

// A datagram of the link, version 1. All integers are big-endian.
//
//	 0                   1                   2                   3
//	 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1
//	+---------------+-----------------------------------------------+
//	|  version = 1  |                zero (3 bytes)                 |  0
//	+---------------+-----------------------------------------------+
//	|            receiver's index of the session (4)                |  4
//	+---------------------------------------------------------------+
//	|            counter (8): from 0, one for each datagram         |  8
//	|                                                               |
//	+---------------+-----------------------------------------------+
//	|     type      |   body, see below                             | 16   encrypted
//	+---------------+-----------------------------------------------+
//	|            tag of AES-256-GCM (16)                            |
//	+---------------------------------------------------------------+
//
// The nonce is four zero bytes and the counter. Bytes 0 to 15 are authenticated too.
//
//	type            body
//	1 relay         peer (5), the packet
//	2 piece         peer (5), number << 4 | count (1), length of the packet (2), bytes number·size … of it, where
//	                size is the length divided by the count, rounded up. Pieces of one packet have consecutive counters
//	3 notification  kind (1), body
//	4 size probe    zero (1), ID (4), padding up to the size that is tested
//	5 size echo     ID (4), status (1, ignored), anything (ignored)
//	6 probe         path (1), sequence (4), time (8): only the sender interprets them
//	7 echo          path, sequence, time as they came
//	8 session       the receiver's index of a session (4): the sender has its keys. On streams only
//	9 doubt         member (2): the sender misses it. Since feature level 6
//	10 heard        member (2), milliseconds since the sender heard it (2): the answer to a doubt
//	11 packed       frames as on a stream, of the types 1 and 3. Since feature level 8
//
// On a stream, TCP and TLS replace the header and the tag. A frame is a length (2) and as many bytes: type and body.
// Types 2, 4 and 11 do not occur there. Echoes may return on a stream although the probe came in a datagram.
const (
	version = 1

	headerLen = 16
	tagLen    = 16
	overhead  = headerLen + tagLen

	typeRelay        = 1
	typePiece        = 2
	typeNotification = 3
	typeSizeProbe    = 4
	typeSizeEcho     = 5
	typeProbe        = 6
	typeEcho         = 7
	typeSession      = 8
	typeDoubt        = 9
	typeHeard        = 10
	typePacked       = 11

	// Bytes of each type before the payload, type included.
	relayLen        = 1 + 5
	pieceLen        = 1 + 5 + 1 + 2
	notificationLen = 1 + 1
	sizeProbeLen    = 1 + 1 + 4
	sizeEchoLen     = 1 + 4 + 1
	probeLen        = 1 + 1 + 4 + 8
	sessionLen      = 1 + 4
	doubtLen        = 1 + 2
	heardLen        = 1 + 2 + 2

	frameLen = 2 // of a frame's length
	maxFrame = relayLen + MaxPayload
)

const (
	// MaxPayload is the length in bytes of the longest packet that is relayed.
	MaxPayload = 10 * 1024
	// MaxBody is the length in bytes of the longest notification.
	MaxBody = 1400

	batchLen  = 32   // datagrams that one call reads or writes
	bufferLen = 1536 // holds the largest datagram, and keeps each on its own cache lines
)

// head is a type with the fixed fields that follow it.
type head [probeLen]byte

func appendFrame(b, head, body []byte) []byte {
	return append(append(binary.BigEndian.AppendUint16(b, uint16(len(head)+len(body))), head...), body...)
}

func relayHead(peer uint64) (h head) {
	h[0] = typeRelay
	putAddress(h[1:], peer)
	return h
}

// probeHead is the content of a probe.
func probeHead(path byte, sequence uint32, sent int64) (h head) {
	h[0], h[1] = typeProbe, path
	binary.BigEndian.PutUint32(h[2:], sequence)
	binary.BigEndian.PutUint64(h[6:], uint64(sent))
	return h
}

func sizeEchoHead(id uint32) (h head) {
	h[0] = typeSizeEcho
	binary.BigEndian.PutUint32(h[1:], id)
	return h
}

func sessionHead(index uint32) (h head) {
	h[0] = typeSession
	binary.BigEndian.PutUint32(h[1:], index)
	return h
}

func doubtHead(member uint16) (h head) {
	h[0] = typeDoubt
	binary.BigEndian.PutUint16(h[1:], member)
	return h
}

func heardHead(member, msAgo uint16) (h head) {
	h[0] = typeHeard
	binary.BigEndian.PutUint16(h[1:], member)
	binary.BigEndian.PutUint16(h[3:], msAgo)
	return h
}

// sizeID is the ID of a size probe: the path, and the size of the IP packet.
func sizeID(path byte, size int) uint32 { return uint32(path)<<24 | uint32(size) }

func parseSizeID(id uint32) (path byte, size int) { return byte(id >> 24), int(id & 0xffffff) }

// headersOf returns the length of the IP and UDP headers of a datagram.
func headersOf(is4 bool) int {
	if is4 {
		return 20 + 8
	}
	return 40 + 8
}

// putHeader writes the first 16 bytes of a datagram.
func putHeader(b []byte, index uint32, counter uint64) {
	_ = b[headerLen-1]
	binary.BigEndian.PutUint32(b, version<<24)
	binary.BigEndian.PutUint32(b[4:], index)
	binary.BigEndian.PutUint64(b[8:], counter)
}

// parseHeader reads the first 16 bytes of a datagram. It returns false for another version.
func parseHeader(b []byte) (index uint32, counter uint64, ok bool) {
	_ = b[headerLen-1]
	return binary.BigEndian.Uint32(b[4:]), binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint32(b) == version<<24
}

func putAddress(b []byte, peer uint64) {
	_ = b[4]
	b[0] = byte(peer >> 32)
	binary.BigEndian.PutUint32(b[1:], uint32(peer))
}

func parseAddress(b []byte) uint64 {
	_ = b[4]
	return uint64(b[0])<<32 | uint64(binary.BigEndian.Uint32(b[1:]))
}
