// Package nat decides how two devices get a direct path if a NAT counts its ports: what kind of NAT a device has, to which ports it
// should send, and when to try and to stop. It sends nothing, and reads no clock. Times are in milliseconds.
package nat

// Kind is how a NAT chooses the external port for a new destination. The numbers are sent to other members.
type Kind uint8

const (
	Unknown  Kind = iota
	Ordinary      // the same port for all destinations, or no NAT at all
	Counting      // the next port
	Random
)

func (k Kind) String() string { return [...]string{"unknown", "ordinary", "counting", "random"}[k] }

const (
	// Probes is the number of new destinations that show the kind. One of the three gaps between them may be wrong: a packet is lost,
	// or the NAT starts its range again.
	Probes = 4
	// maxGap is the largest gap between two ports that counts as counting. A carrier's NAT may choose at random among only 512 ports.
	maxGap = 16
)

// Classify returns the kind of a NAT, and its step if it counts. ports are its external ports for new destinations, in the order in
// which the device sent to them without a pause; 0 means that a packet was lost.
func Classify(ports []uint16) (kind Kind, step int) {
	var gaps []int
	previous := 0
	for _, port := range ports {
		if port == 0 {
			continue
		}
		if previous != 0 {
			gaps = append(gaps, int(port)-previous)
		}
		previous = int(port)
	}
	var same, up, down, stepUp, stepDown int
	for _, gap := range gaps {
		switch {
		case gap == 0:
			same++
		case gap > 0 && gap <= maxGap:
			up++
			stepUp = commonDivisor(stepUp, gap)
		case gap < 0 && gap >= -maxGap:
			down++
			stepDown = commonDivisor(stepDown, -gap)
		}
	}
	switch {
	case same > 0 && same >= len(gaps)-1:
		return Ordinary, 0
	case up >= 2:
		return Counting, stepUp
	case down >= 2:
		return Counting, -stepDown
	case len(gaps) < Probes-1 && (len(gaps) < 2 || up+down > 0):
		return Unknown, 0
	}
	return Random, 0
}

func commonDivisor(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

// Last returns the port that a NAT has taken last, of some that it took in a row from first on.
func Last(first uint16, ports []uint16, step int) uint16 {
	last := first
	for _, port := range ports {
		if (int(port)-int(last))*step > 0 && (int(port)-int(first))/step <= MaxSockets*maxGap {
			last = port
		}
	}
	return last
}

// Counter follows the port of a NAT that counts.
type Counter struct {
	Step int

	port     uint16 // of the last reading; 0: none
	readMs   int64
	ownFlows int // since then, because of the root
}

// The rate of foreign flows is taken from two readings, if they are so far apart.
const (
	rateShortest = 500
	rateLongest  = 60_000
	// busyRate is the rate, in flows per second, below which the flows may be a single burst of the device itself.
	busyRate = 25
)

// Spend records that the root has made the device send to new destinations.
func (c *Counter) Spend(flows int) { c.ownFlows += flows }

// Read records the port of a probe, and returns the port that the NAT takes next at the earliest, one round trip after the probe.
// An estimate that is too low costs packets, but one that is too high misses. So it counts only two thirds of the foreign flows.
func (c *Counter) Read(port uint16, roundTrip, now int64) (next uint16) {
	lead := int64(0)
	if elapsed := now - c.readMs; c.port != 0 && elapsed >= rateShortest && elapsed <= rateLongest {
		foreign := int64((int(port)-int(c.port))/c.Step - c.ownFlows)
		if foreign*1000 >= busyRate*elapsed {
			lead = min(foreign*roundTrip*2/(3*elapsed), int64(windows[Attempts-1]))
		}
	}
	c.port, c.readMs, c.ownFlows = port, now, 0
	return uint16(int(port) + (1+int(lead))*c.Step)
}
