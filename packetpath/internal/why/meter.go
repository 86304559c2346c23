package why

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A sample is a frame that goes from a member to one device, on to the other device, and back to a member. The rules of the check make the
// clients pass it on, so it takes their real path, and no system sees it. The first client also confirms it, which measures its own way
// to the member. Samples go in both directions, so the difference between the clocks of two members cancels out.

const (
	// Samples is how many each device gets.
	Samples = 50
	// SampleEvery is the mean time between two of them.
	SampleEvery = 12 * time.Millisecond

	etherSample = 0x88b5 // reserved for local experiments
	stampLen    = 2 + 8  // the mark of the flow, and the time in µs
	sampleLen   = 100
	redirectIn  = 0x0a // flags of a frame that a client has received, and passes on
)

// sampleRules pass the samples of the root on to the other device, and those of the other device back to the root.
func (f *Flow) sampleRules(device vl1.Address) []vl2.Rule {
	if f.Receiver == f.Root {
		return nil
	}
	isSample, peer := vl2.Rule{Type: vl2.MatchEtherType, Value: etherSample}, f.Peer(device)
	return []vl2.Rule{
		isSample,
		{Type: vl2.MatchSource, Address: f.Root},
		{Type: vl2.ActionRedirect, Address: peer},
		isSample,
		{Type: vl2.MatchSource, Address: peer},
		{Type: vl2.ActionRedirect, Address: f.Root},
	}
}

// TimedEcho returns the payload of an ECHO whose answer shows the round trip.
func (f *Flow) TimedEcho(now time.Time) []byte {
	return binary.BigEndian.AppendUint64(f.Echo(), uint64(now.UnixMicro()))
}

// Sample returns the EXT_FRAME with a sample. The device must have the root's certificate from an earlier test packet.
func (f *Flow) Sample(device vl1.Address, now time.Time) []byte {
	b := append(binary.BigEndian.AppendUint64(nil, uint64(f.Network)), flagConfirm)
	b = append(append(b, f.Network.MAC(device)...), f.Network.MAC(f.Root)...)
	b = append(binary.BigEndian.AppendUint16(b, etherSample), f.TimedEcho(now)...)
	return append(b, make([]byte, sampleLen-stampLen)...)
}

// Meter counts the samples of one device at one member. Any goroutine may use it.
type Meter struct {
	sent, confirmed atomic.Int64
	began, ended    atomic.Int64 // of the sending, µs
	arrived, echoes timings
}

type timings struct{ count, sumMicros atomic.Int64 }

func (t *timings) add(stamp []byte, now time.Time) {
	t.sumMicros.Add(now.UnixMicro() - int64(binary.BigEndian.Uint64(stamp[2:])))
	t.count.Add(1)
}

func (t *timings) read() Timings {
	return Timings{Count: int(t.count.Load()), Sum: time.Duration(t.sumMicros.Load()) * time.Microsecond}
}

// Due returns how many samples to send now, and counts them as sent.
func (m *Meter) Due(now time.Time) int {
	const burst = 8 // about those of one poll
	m.began.CompareAndSwap(0, now.UnixMicro())
	sent := m.sent.Load()
	total := min(burst+(now.UnixMicro()-m.began.Load())/SampleEvery.Microseconds(), Samples)
	if total <= sent || !m.sent.CompareAndSwap(sent, total) {
		return 0
	}
	m.ended.Store(now.UnixMicro())
	return int(total - sent)
}

// Take counts a packet of the device, and reports whether it belongs to the measurement. It does not allocate.
func (m *Meter) Take(f *Flow, verb vl1.Verb, b []byte) bool {
	const inRe, frameHeader = 1 + 8, 8 + 1 + 6 + 6 + 2
	isStamp := func(b []byte) bool { return len(b) >= stampLen && binary.BigEndian.Uint16(b) == f.Mark }
	switch {
	case verb == vl1.VerbOK && len(b) == inRe+stampLen && vl1.Verb(b[0]) == vl1.VerbEcho && isStamp(b[inRe:]):
		m.echoes.add(b[inRe:], time.Now())
	case verb == vl1.VerbOK && len(b) > inRe && vl1.Verb(b[0]) == vl1.VerbExtFrame && f.names(b[inRe:]) && m.sent.Load() > 0:
		m.confirmed.Add(1)
	case verb == vl1.VerbExtFrame && len(b) > frameHeader && f.names(b) && b[8] == redirectIn &&
		binary.BigEndian.Uint16(b[frameHeader-2:]) == etherSample && isStamp(b[frameHeader:]):
		m.arrived.add(b[frameHeader:], time.Now())
	default:
		return false
	}
	return true
}

// Read returns the counts so far.
func (m *Meter) Read(now time.Time) Readings {
	r := Readings{Sent: int(m.sent.Load()), Confirmed: int(m.confirmed.Load()), Arrived: m.arrived.read(), Echoes: m.echoes.read()}
	if r.Sent > 0 {
		r.SinceLast = time.Duration(now.UnixMicro()-m.ended.Load()) * time.Microsecond
	}
	return r
}

// Readings are the counts of a [Meter]. Members exchange them in JSON.
type Readings struct {
	Sent      int           `json:"sent"`      // samples, to the device
	Confirmed int           `json:"confirmed"` // of those
	SinceLast time.Duration `json:"since_last"`
	Arrived   Timings       `json:"arrived"` // the samples that it has got from the other device
	Echoes    Timings       `json:"echoes"`
}

// Timings are the times that some packets have taken.
type Timings struct {
	Count int           `json:"count"`
	Sum   time.Duration `json:"sum"`
}

func (t Timings) plus(o Timings) Timings { return Timings{t.Count + o.Count, t.Sum + o.Sum} }

func (t Timings) mean() time.Duration { return t.Sum / time.Duration(max(t.Count, 1)) }

func (r Readings) plus(o Readings) Readings {
	return Readings{
		Sent: r.Sent + o.Sent, Confirmed: r.Confirmed + o.Confirmed, SinceLast: latest(r.SinceLast, o.SinceLast),
		Arrived: r.Arrived.plus(o.Arrived), Echoes: r.Echoes.plus(o.Echoes),
	}
}
