package vl2

import (
	"encoding/binary"
	"errors"
)

// Request asks a controller for the configuration of a network. The device's metadata cannot be verified. The payload:
//
//	0    8  network
//	8    2  length n of the metadata
//	10   n  metadata, a dictionary
//	10+n 8  revision of the configuration that the device holds, 0: none
//	18+n 8  its time
//
// A request may end after any of these fields.
type Request struct {
	Network             NetworkID
	Metadata            Dictionary // aliases the payload
	Revision            uint64
	Time                int64 // ms
	Major, Minor, Patch uint16
	Protocol            uint8
	RulesEngine         bool   // the device applies rules
	Format              uint64 // configuration format that the device reads
	System              string // such as linux/x86_64; "" before 1.14.1
	Token               string // join token; no released client sends one
}

// ErrShort is returned for a truncated message.
var ErrShort = errors.New("network message too short")

// DecodeRequest reads the payload of a NETWORK_CONFIG_REQUEST.
func DecodeRequest(b []byte) (r Request, err error) {
	if len(b) < 8 {
		return r, ErrShort
	}
	r.Network = NetworkID(binary.BigEndian.Uint64(b))
	if b = b[8:]; len(b) < 2 {
		return r, nil
	}
	n := min(int(binary.BigEndian.Uint16(b)), len(b)-2)
	r.Metadata = Dictionary(b[2 : 2+n])
	if b = b[2+n:]; len(b) >= 8 {
		r.Revision = binary.BigEndian.Uint64(b)
	}
	if len(b) >= 16 {
		r.Time = int64(binary.BigEndian.Uint64(b[8:]))
	}
	m := r.Metadata
	r.Major, r.Minor, r.Patch = uint16(m.Uint("majv")), uint16(m.Uint("minv")), uint16(m.Uint("revv"))
	r.Protocol, r.Format, r.RulesEngine = uint8(m.Uint("pv")), m.Uint("v"), m.Uint("revr") != 0
	r.System, r.Token = m.Text("o"), m.Text("a")
	return r, nil
}

const (
	maxChunk      = 9740 // bytes of data in the largest chunk that clients accept
	ChunkOverhead = 126  // bytes of a chunk in addition to its data
)

// AppendChunk appends the signed part [index, index+n) of a configuration. All chunks of one configuration have the same update ID, which must
// be unique and not 0.
//
//	0    8   network
//	8    2   n
//	10   n   data
//	10+n 1   flags, 0
//	11+n 8   update ID
//	19+n 4   size of the whole configuration
//	23+n 4   index
//	27+n 3   type and length of the signature
//	30+n 96  signature of all before its type
func AppendChunk(b []byte, network NetworkID, update uint64, config Dictionary, index, n int, signer Signer) []byte {
	start := len(b)
	b = append(appendChunkData(b, network, config[index:index+n]), 0)
	b = binary.BigEndian.AppendUint64(b, update)
	b = binary.BigEndian.AppendUint32(b, uint32(len(config)))
	b = binary.BigEndian.AppendUint32(b, uint32(index))
	sig := signer.Sign(b[start:])
	return appendSignature(b, &sig)
}

func appendChunkData(b []byte, network NetworkID, data []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(network))
	b = binary.BigEndian.AppendUint16(b, uint16(len(data)))
	return append(b, data...)
}

// Chunks calls yield with the chunks of a configuration, which are as few as possible.
func Chunks(network NetworkID, update uint64, config Dictionary, signer Signer, yield func(chunk []byte)) {
	buf := make([]byte, 0, min(maxChunk, len(config))+ChunkOverhead)
	for index := 0; index < len(config); index += maxChunk {
		yield(AppendChunk(buf, network, update, config, index, min(maxChunk, len(config)-index), signer))
	}
}

// AnswerChunks is [Chunks] for the answer to a request. A configuration that fits into one chunk goes without a signature: see
// [AppendUnsignedChunk]. That chunk is built in buf, if it has room.
func AnswerChunks(buf []byte, network NetworkID, update uint64, config Dictionary, signer Signer, yield func(chunk []byte)) {
	if chunk, fits := AppendUnsignedChunk(buf[:0], network, config); fits {
		yield(chunk)
		return
	}
	Chunks(network, update, config, signer, yield)
}

// AppendUnsignedChunk appends a whole configuration as a chunk that ends after its data, if it fits into one. Clients accept that form only
// in a packet of the controller itself, whose MAC proves the sender. They take the ID of that packet as the update ID.
func AppendUnsignedChunk(b []byte, network NetworkID, config Dictionary) (_ []byte, fits bool) {
	if len(config) > maxChunk {
		return b, false
	}
	return appendChunkData(b, network, config), true
}

// AppendRevocations appends the payload of a NETWORK_CREDENTIALS packet that holds revocations and nothing else. A device reads
// one such packet a second; 9 fit into a datagram.
func AppendRevocations(b []byte, revocations [][]byte) []byte {
	return appendCredentials(b, nil, revocations)
}

// Credentials are what a member of a network presents to others, each encoded by its Append function.
type Credentials struct {
	Membership                     []byte
	Capabilities, Tags, Ownerships [][]byte
}

// Len is the number of bytes that they add to a packet.
func (c *Credentials) Len() int {
	n := len(c.Membership)
	for _, list := range [][][]byte{c.Capabilities, c.Tags, c.Ownerships} {
		for _, b := range list {
			n += len(b)
		}
	}
	return n
}

// AppendCredentials appends the payload of a NETWORK_CREDENTIALS packet with the credentials of one member in several networks. A device
// reads one such packet a second.
func AppendCredentials(b []byte, all []*Credentials) []byte { return appendCredentials(b, all, nil) }

// appendCredentials appends memberships up to a zero byte, then four lists with their lengths.
func appendCredentials(b []byte, all []*Credentials, revocations [][]byte) []byte {
	for _, c := range all {
		b = append(b, c.Membership...)
	}
	b = append(b, 0)
	appendLists := func(of func(*Credentials) [][]byte) {
		start, n := len(b), 0
		b = append(b, 0, 0)
		for _, c := range all {
			for _, one := range of(c) {
				b, n = append(b, one...), n+1
			}
		}
		binary.BigEndian.PutUint16(b[start:], uint16(n))
	}
	appendLists(func(c *Credentials) [][]byte { return c.Capabilities })
	appendLists(func(c *Credentials) [][]byte { return c.Tags })
	b = binary.BigEndian.AppendUint16(b, uint16(len(revocations)))
	for _, r := range revocations {
		b = append(b, r...)
	}
	appendLists(func(c *Credentials) [][]byte { return c.Ownerships })
	return b
}
