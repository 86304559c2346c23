package selfcheck

import "fmt"

// Traffic counts the packets of a member. Nearly each one that comes in makes one go out, as an answer or as a relay. That share does not
// depend on how busy the clients are, so it can be compared before and after a turn.
type Traffic struct {
	In  uint64 `json:"in"` // without junk
	Out uint64 `json:"out"`
}

// Since returns the packets after an earlier count.
func (t Traffic) Since(earlier Traffic) Traffic {
	return Traffic{t.In - min(t.In, earlier.In), t.Out - min(t.Out, earlier.Out)}
}

const (
	// enoughPackets is the smallest sample whose share is not a matter of chance.
	enoughPackets = 300
	// badSamples in a row make a verdict. A single one may be a burst to a device that has gone offline.
	badSamples = 3
)

// Meter compares the traffic after a turn with that before. It belongs to one goroutine.
type Meter struct {
	Before Traffic

	last Traffic // at the end of the last sample
	bad  int     // samples in a row
}

// Suspects reports whether the last sample was bad.
func (m *Meter) Suspects() bool { return m.bad > 0 }

// Add takes the totals of the new process. It returns an error once the share of packets that go out has been less than half of the
// former one for some time.
func (m *Meter) Add(total Traffic) error {
	sample := total.Since(m.last)
	if m.Before.In < enoughPackets || sample.In < enoughPackets {
		return nil
	}
	m.last = total
	before, now := min(1, float64(m.Before.Out)/float64(m.Before.In)), float64(sample.Out)/float64(sample.In)
	if m.bad++; now >= before/2 {
		m.bad = 0
	}
	if m.bad < badSamples {
		return nil
	}
	return fmt.Errorf("it answers or relays %.0f %% of the packets of its devices, %.0f %% before", 100*now, 100*before)
}
