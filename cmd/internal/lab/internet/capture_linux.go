package internet

import (
	"encoding/binary"
	"os"
	"time"
)

// keptPackets limits the memory of the capture. It is enough for some minutes.
const keptPackets = 200_000

type captured struct {
	at   time.Time
	data []byte
}

func (n *Internet) record(at time.Time, data []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.capture) == keptPackets {
		n.capture = n.capture[1:]
	}
	n.capture = append(n.capture, captured{at, data})
}

// WriteCapture writes a pcap file of the packets that the sites have sent since a time, including those that did not pass.
func (n *Internet) WriteCapture(file string, since time.Time) error {
	n.mu.Lock()
	packets := n.capture
	n.mu.Unlock()

	const magic, version, snapLength, rawIP = 0xa1b2c3d4, 4<<16 | 2, 65535, 101
	out := appendWords(nil, magic, version, 0, 0, snapLength, rawIP)
	for _, p := range packets {
		if p.at.Before(since) {
			continue
		}
		size := uint32(len(p.data))
		out = appendWords(out, uint32(p.at.Unix()), uint32(p.at.Nanosecond()/1000), size, size)
		out = append(out, p.data...)
	}
	return os.WriteFile(file, out, 0o600)
}

func appendWords(b []byte, words ...uint32) []byte {
	for _, word := range words {
		b = binary.LittleEndian.AppendUint32(b, word)
	}
	return b
}
