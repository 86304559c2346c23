package swarm

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/mesh"
	"github.com/rootd/rootd/transport/vl1"
)

// A frame of a flow, the payload that one client sends to its partner:
//
//	offset  size  field
//	0       4     magic "swrm"
//	4       1     1 while the swarm measures, 0 while it warms up
//	5       3     0
//	8       8     time of sending, ns on the swarm's monotonic clock
//	16      4     number of the frame in its flow
//	20      ..    zeros up to the wanted size
const (
	frameMagic = 0x7377726d
	frameMin   = 20
	bulkSize   = 1350 // fits into one datagram

	rejoinUnanswered = 5000 // ms; a client without a configuration asks in each background tick
	// A client of a [Crowd] asks for new certificates in one of renewEvery requests, because rootd signs new ones after seven minutes.
	renewEvery = 7
)

// flow is the traffic that a client sends to its partner.
type flow struct {
	to     vl1.Address
	every  time.Duration // 0: none
	exact  float64       // when the next is due, ms
	frames int           // due now
	seq    uint32
	begun  bool  // the last new frame was made after measuring began
	size   int   // payload of a frame, bytes
	asked  int64 // when its client asked for a configuration, ns since traffic.start; 0: it has been answered

	isPassive bool // in a mesh, it only answers

	arrivals arrivals // of the flow in the other direction
}

// arrivals has the numbers, plus one, of the last frames that a client has got from its partner.
type arrivals [16]uint32

// isCopy records a frame, and reports whether it has come before.
func (a *arrivals) isCopy(number uint32) bool {
	slot := &a[number%uint32(len(a))]
	before := *slot
	*slot = number + 1
	return before == *slot
}

// traffic holds the settings of all flows. It is set before the shards run. Only [Swarm.phase] changes it later.
type traffic struct {
	configs bool          // requests for configurations take the place of frames
	join    bool          // clients ask for the configuration beside their frames
	rejoin  int64         // ms between two such requests
	renews  bool          // see renewEvery
	roots   []vl1.Address // in the planet's order
	size    int           // of the largest frame, bytes
	fresh   uint32
	start   time.Time
	measure bool
	stop    bool

	isMesh bool // requests to strangers take the place of frames
	isHeld bool // they begin only with [Swarm.Measure]

	measureMs, measureEndMs int64 // those count that begin between these times
}

// inFlight returns how long the last frames may take.
func (t *traffic) inFlight() time.Duration {
	if t.isMesh {
		return mesh.AnswerWithin
	}
	return time.Second
}

// plan computes how many frames of a member are due. It returns the time of the next call, in ms.
func (s *shard) plan(m *member) (next int64) {
	f := &m.flow
	f.frames = 0
	if (s.traffic.stop && m.host == nil) || f.every == 0 {
		return math.MaxInt64
	}
	now := float64(s.env.Now)
	if !m.online { // the flow starts with the first path to a root
		f.exact = now + 200
		return s.env.Now + 200
	}
	every := float64(f.every) / float64(time.Millisecond)
	if now-f.exact > 1000 { // do not catch up after a long pause
		f.exact = now
	}
	for ; f.exact <= now; f.exact += every {
		f.frames++
	}
	return int64(math.Ceil(f.exact))
}

// drive sends the frames that were planned.
func (s *shard) drive(m *member) {
	if m.host != nil {
		s.tickHost(m)
		return
	}
	for f := &m.flow; f.frames > 0; f.frames-- {
		if s.traffic.measure {
			s.count.framesSent++
		}
		if s.traffic.configs {
			s.request(m)
			continue
		}
		if f.seq%s.traffic.fresh == 0 || f.begun != s.traffic.measure || !m.c.Repeat(&s.env, f.to) {
			f.begun = s.traffic.measure
			s.make(m)
		}
		f.seq++
	}
}

// request asks for a configuration.
func (s *shard) request(m *member) {
	if m.flow.asked == 0 && s.traffic.measure {
		m.flow.asked = s.stamp
	}
	m.c.RequestConfig(&s.env, m.network)
}

// join asks for the configuration of a client's network when that is due.
func (s *shard) join(m *member) {
	if !m.online || s.env.Now < m.rejoin || s.traffic.stop {
		return
	}
	m.rejoin = s.env.Now + s.traffic.rejoin
	if !m.configured {
		m.rejoin = min(m.rejoin, s.env.Now+rejoinUnanswered)
	}
	m.requests++
	if s.traffic.renews && (m.c.Label()+int(m.requests))%renewEvery == 0 {
		m.c.ForgetConfig()
	}
	m.c.RequestConfig(&s.env, m.network)
}

// answered takes the controller's answer. The latency is that of the first request since the last answer.
func (s *shard) answered(m *member) {
	if !s.traffic.measure || !s.traffic.configs {
		return
	}
	s.count.framesReceived++
	if m.flow.asked != 0 {
		s.count.latency.add(time.Duration(s.stamp - m.flow.asked))
		m.flow.asked = 0
	}
}

// make sends a new frame with the current time in it.
func (s *shard) make(m *member) {
	f := &m.flow
	b := s.frame[:f.size]
	binary.BigEndian.PutUint32(b, frameMagic)
	b[4] = 0
	if f.begun {
		b[4] = 1
	}
	binary.BigEndian.PutUint64(b[8:], uint64(s.stamp))
	binary.BigEndian.PutUint32(b[16:], f.seq)
	if m.c.SendFrame(&s.env, uint64(m.network), f.to, b) != nil {
		s.count.unsent++
	}
}

func (s *shard) deliver(c *client.Client, from vl1.Address, hops uint8, b []byte) {
	if s.traffic.isMesh {
		s.deliverToHost(c, from, hops, b)
		return
	}
	if len(b) < frameMin || binary.BigEndian.Uint32(b) != frameMagic || b[4] == 0 {
		return
	}
	// A root sends a packet by two ways if it doubts the first. That must not hide a loss. Repeated frames have no numbers of their own.
	if s.traffic.fresh == 1 && s.members[c.Label()].flow.arrivals.isCopy(binary.BigEndian.Uint32(b[16:])) {
		s.count.framesTwice++
		return
	}
	s.count.framesReceived++
	if hops == 0 {
		s.count.framesDirect++
	}
	if s.env.Repeated {
		return // a repeated frame has the time of the original
	}
	s.count.latency.add(time.Duration(s.stamp - int64(binary.BigEndian.Uint64(b[8:]))))
}

func (s *shard) notice(c *client.Client, n client.Notice) {
	s.count.notices[n.Kind]++
	if s.trace != nil {
		s.traceNotice(c, n)
	}
	m := s.members[c.Label()]
	switch {
	case n.Kind == client.Configured:
		if !m.configured {
			m.configured, m.rejoin = true, s.env.Now+s.traffic.rejoin
		}
		s.answered(m)
	case n.Kind == client.Denied:
		s.answered(m)
	case n.Kind == client.Learned && !m.online && slices.Contains(s.traffic.roots, n.Peer):
		m.online = true
		s.count.online++
	}
}
