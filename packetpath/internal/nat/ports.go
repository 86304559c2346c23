package nat

import "slices"

// Attempts is how often a pair is tried.
const Attempts = 4

// windows are the most ports to which one device sends in each attempt. The first is enough for quiet NATs.
var windows = [Attempts]int{16, 48, 96, 96}

// MostPorts is their sum.
const MostPorts = 16 + 48 + 96 + 96

// MaxSockets is the largest [Reading.Sockets].
const MaxSockets = 16

const (
	firstPort = 1024 // lower ports are services; no device is sent there by a guess
	freshPort = 4    // ports of a window that are spent on a mapping that the attempt itself makes
)

// Reading is the state of a device's NAT at the start of an attempt.
type Reading struct {
	Kind Kind
	Step int
	// Port is the one port of an ordinary NAT, or the next port of one that counts.
	Port uint16
	// Anchor is where a NAT that counts stood when the two devices were introduced.
	Anchor uint16
	// Sockets is how many ports it takes for each RENDEZVOUS. A client that does not know the version of its partner sends from all its
	// sockets.
	Sockets int
}

// Targets returns the ports of the other device to which a device sends, in order. attempt starts at 1. Of two devices, one is first.
func Targets(own, other Reading, attempt int, first bool) []uint16 {
	switch {
	case own.Kind == Counting && other.Kind == Counting:
		return chase(other, windows[attempt-1], first)
	case own.Kind == Counting && other.Kind == Ordinary:
		return []uint16{other.Port}
	case own.Kind == Ordinary && other.Kind == Counting:
		return search(other, attempt)
	}
	return nil
}

// chase is for two NATs that count. Each packet takes a new port of its sender, so a path needs two packets that name each other's port.
// Foreign flows have moved the NATs on by unknown numbers a and b. The first device tries each port, and the second every other one. Then
// packet a+2b of the first meets packet a+b of the second, whatever a and b are. With several sockets, the same holds for groups
// of ports.
//
// The second device then sends to the ports that it has left out. So each NAT is past all ports that the other device has named. That one
// would take no new port for them in the next attempt.
func chase(other Reading, window int, first bool) (ports []uint16) {
	stride := 2
	if first {
		stride = 1
	}
	for start := range stride {
		for offset := start; offset < window; offset += stride {
			ports = appendPort(ports, other.Port, offset*other.Step*other.Sockets)
		}
	}
	return ports
}

// search is for an ordinary NAT towards one that counts. That one has made its mapping when the two were introduced, and keeps it. So
// each attempt goes on from the anchor: three ports forward for each one back.
func search(other Reading, attempt int) (ports []uint16) {
	for offset := range freshPort {
		ports = appendPort(ports, other.Port, offset*other.Step)
	}
	searched := 0
	for _, window := range windows[:attempt-1] {
		searched += window - freshPort
	}
	for i := searched; i < searched+windows[attempt-1]-freshPort; i++ {
		offset := i - i/4
		if i%4 == 3 {
			offset = -(i/4 + 1)
		}
		ports = appendPort(ports, other.Anchor, offset*other.Step)
	}
	return ports
}

func appendPort(ports []uint16, base uint16, offset int) []uint16 {
	port := int(base) + offset
	if port < firstPort || port > 0xffff || slices.Contains(ports, uint16(port)) {
		return ports
	}
	return append(ports, uint16(port))
}
