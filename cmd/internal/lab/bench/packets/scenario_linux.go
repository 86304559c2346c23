package packets

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/vl1"
)

// scenario is a kind of load.
type scenario struct {
	name  string
	stage stage
	asked float64 // the greatest acceptable ratio; 0: no limit
	// rest is how long clients must be silent before the run, because a root answers each only at intervals.
	rest time.Duration
	// inTurns divides the time of a round into turns of [turnLength], which the servers take one after the other.
	inTurns bool
	// prepare brings the clients into the state that the run needs. It is not measured, and may be nil.
	prepare func(l *lab, s *server)
	run     func(l *lab, s *server) (outcome, error)
}

// stage is the state of the clients. After the restart of a client, a root has its partners test their paths for many seconds. So the
// restarts come last, and those of [lab.greetEarly] before clients have partners.
type stage string

const (
	unpaired   stage = "requests"
	paired     stage = "relays"
	restarting stage = "restarts"
)

// outcome is the result of one run.
type outcome struct {
	sent, back int
	late       []time.Duration // latencies, if the packets came at a fixed rate
}

// turnLength is short, so that all servers meet the same conditions in a round. On a shared host, the CPU time of a busy server changes by
// a factor of two from one second to the next.
const turnLength = 100 * time.Millisecond

const (
	window    = 1024                    // packets in flight in a closed loop, so that the server is never idle
	burst     = 32                      // consecutive packets of one client
	turnEvery = 1200 * time.Millisecond // a root answers the HELLO of a client once a second
)

// loopbackScenarios returns the scenarios whose load comes from a socket.
func loopbackScenarios() []scenario {
	relay := func(row int) func(*lab, *server) (outcome, error) {
		return func(l *lab, s *server) (outcome, error) {
			return l.load.closed(s.at, turnLength, 0, row, (*load).frame), nil
		}
	}
	rate := func(perSecond int) func(*lab, *server) (outcome, error) {
		return func(l *lab, s *server) (outcome, error) {
			return l.load.open(s.at, l.c.length, perSecond, (*load).timedFrame), nil
		}
	}
	// once sends one packet from every client.
	once := func(build func(*load, *peer, []byte) []byte) func(*lab, *server) (outcome, error) {
		return func(l *lab, s *server) (outcome, error) {
			return l.load.closed(s.at, time.Minute, len(l.load.clients), 1, build), nil
		}
	}
	request := func(v vl1.Verb) func(*lab, *server) (outcome, error) {
		return once(func(l *load, p *peer, buf []byte) []byte { return l.request(p, v, buf) })
	}
	return []scenario{
		{name: "relay, unrelated packets", stage: paired, asked: 1.20, inTurns: true, run: relay(1)},
		{name: "relay, bursts of 32 of a flow", stage: paired, asked: 0.50, inTurns: true, run: relay(burst)},
		{name: "relay, 10,000/s", stage: paired, asked: 1.20, run: rate(10_000)},
		{name: "relay, 60,000/s", stage: paired, asked: 1.50, run: rate(60_000)},
		{name: "relay, first packet of a pair", stage: paired, run: once((*load).frameToRandom)},
		{name: "HELLO", stage: unpaired, asked: 1.50, prepare: (*lab).greetEarly, run: once((*load).hello)},
		{name: "ECHO", stage: unpaired, asked: 1.50, rest: turnEvery, run: request(vl1.VerbEcho)},
		{name: "WHOIS", stage: unpaired, asked: 1.50, rest: turnEvery, run: request(vl1.VerbWhois)},
		{name: configScenario, stage: unpaired, rest: turnEvery, run: once((*load).configRequest)},
		{name: "HELLO after a restart", stage: restarting, run: (*lab).restartClients},
	}
}

// wireScenarios returns the scenarios whose load comes from the generator.
func wireScenarios() []scenario {
	generate := func(row int, perSecond float64) func(*lab, *server) (outcome, error) {
		return func(l *lab, s *server) (outcome, error) { return l.generate(s, row, perSecond) }
	}
	half := func(l *lab, s *server) (outcome, error) { return l.generate(s, 1, s.most/2) }
	return []scenario{
		{name: "relay, unrelated packets", stage: paired, asked: 0.10, run: generate(1, 0)},
		{name: "relay, half of the maximum", stage: paired, run: half},
		{name: "relay, bursts of 32 of a flow", stage: paired, asked: 0.10, run: generate(burst, 0)},
		{name: "relay, 10,000/s", stage: paired, run: generate(1, 10_000)},
	}
}

// greetEarly makes the next HELLO of each client count as a regular one. That would be due only after minutes, and rootd takes an earlier
// one for a restart. But it does not if the last one came in the second before, by its clock. So each client sends one as a second begins.
func (l *lab) greetEarly(s *server) {
	const answeredAgain = 1400 * time.Millisecond // leaves time for the run before the next second ends
	second := time.Now().Truncate(time.Second).Add(time.Second)
	l.load.answerUntil(second)
	l.load.closed(s.at, time.Minute, len(l.load.clients), 1, (*load).hello)
	l.load.answerUntil(second.Add(answeredAgain))
}

// restartClients sends a HELLO of each client from a new port, as a client does that has restarted. The run lasts until the server has
// reset the partners, because a server that takes longer for that is no cheaper.
func (l *lab) restartClients(s *server) (outcome, error) {
	if err := l.load.usePort(s.restarts + 1); err != nil {
		return outcome{}, err
	}
	s.restarts++
	asked := l.load.asked
	o := l.load.closed(s.at, time.Minute, len(l.load.clients), 1, (*load).hello)
	for greeted := -1; greeted != l.load.greeted; {
		greeted = l.load.greeted
		l.load.answerUntil(time.Now().Add(turnEvery))
	}
	l.load.asked = asked // these ECHOs are part of the cost, and no packets of their own
	return o, nil
}

// frame returns a packet from a client to its partner.
func (l *load) frame(p *peer, _ []byte) []byte { return l.frames[p.number*frameSize:][:frameSize] }

// frameToRandom returns a packet to a random client. The root introduces the two with a packet to each.
func (l *load) frameToRandom(p *peer, buf []byte) []byte {
	to := &l.clients[l.rng.Uint64()%uint64(len(l.clients))]
	f := vl1.Packet(l.frame(p, nil))
	return append(vl1.NewPacket(buf[:0], f.ID(), to.id.Address, p.id.Address, vl1.VerbFrame), f.Payload()...)
}

func (l *load) timedFrame(p *peer, _ []byte) []byte {
	l.timed, p.sent = true, time.Now().UnixNano()
	return l.frame(p, nil)
}

const firstAnswerWithin = 2 * time.Second

// closed sends a packet for each one that returns, several in a row per client. It ends after the given time, or after the given
// number of packets if that is not 0.
func (l *load) closed(at netip.AddrPort, d time.Duration, most, row int, build func(*load, *peer, []byte) []byte) outcome {
	buf := make([]byte, 0, bufferSize)
	begun, sent, lost := l.returned(), 0, 0
	for end := time.Now().Add(d); time.Now().Before(end) && (most == 0 || sent < most); {
		for n := 0; n < 2*sendBatch && sent-lost-(l.returned()-begun) < window && (most == 0 || sent < most); n += row {
			b := build(l, l.turn(), buf)
			for range row {
				l.post(l.current.at, at, b)
			}
			sent += row
		}
		l.flush()
		for idle := time.Now(); !l.receive() && sent-lost-(l.returned()-begun) >= window; {
			if time.Since(idle) > 200*time.Millisecond {
				lost = sent - (l.returned() - begun)
			}
		}
	}
	for asked := time.Now(); l.returned() == begun && time.Since(asked) < firstAnswerWithin; {
		l.receive() // if all packets fit into the window, a server may read them all before it answers one
	}
	l.settle()
	return outcome{sent: sent, back: l.returned() - begun}
}

// open sends packets at a fixed rate.
func (l *load) open(at netip.AddrPort, d time.Duration, perSecond int, build func(*load, *peer, []byte) []byte) outcome {
	buf := make([]byte, 0, bufferSize)
	before, sent := l.returned(), 0
	for begin := time.Now(); time.Since(begin) <= d; {
		for due := int(float64(perSecond) * time.Since(begin).Seconds()); sent < due; sent++ {
			p := l.turn()
			l.post(p.at, at, build(l, p, buf))
		}
		l.flush()
		l.receive()
	}
	l.settle()
	return outcome{sent, l.returned() - before, l.late}
}

func (l *load) returned() int { return l.relayed + l.answered }

func (l *load) settle() {
	for last := time.Now(); time.Since(last) < 50*time.Millisecond; time.Sleep(time.Millisecond) { //nolint:forbidigo // a measured pause
		if l.receive() {
			last = time.Now()
			l.flush()
		}
	}
}

func (l *load) answerUntil(end time.Time) {
	for ; time.Now().Before(end); time.Sleep(time.Millisecond) { //nolint:forbidigo // a measured pause
		l.receive()
		l.flush()
	}
}

// cost is what a server has spent on the runs of one round.
type cost struct {
	outcome
	cpu   time.Duration
	asked int // keep-alive requests of the root
}

// round runs a scenario against each server, and adds the figures to its result.
func (l *lab) round(r *result) error {
	turns := 1
	if r.scenario.inTurns {
		turns = int(l.c.length / turnLength)
	}
	costs := make([]cost, len(l.servers))
	for range turns {
		for k := range l.servers {
			if err := l.turn(r.scenario, &l.servers[k], &costs[k]); err != nil {
				return err
			}
		}
	}
	for k, c := range costs {
		if s := &l.servers[k]; c.back <= c.sent/10 {
			return fmt.Errorf("%d of %d packets came back from %s: the machine is too busy, or -clients is too small%s", c.back, c.sent, s.name, s.output())
		}
		// The root's own keep-alive requests count as one packet each way, like a relay.
		r.NS[k] = append(r.NS[k], float64(c.cpu)/float64(c.back+c.asked))
		r.Back[k] = append(r.Back[k], float64(c.back))
		r.Lost[k] += c.sent - c.back
		if len(c.late) > 0 {
			slices.Sort(c.late)
			r.P50[k] = append(r.P50[k], float64(c.late[len(c.late)/2])/1e3)
			r.P99[k] = append(r.P99[k], float64(c.late[len(c.late)*99/100])/1e3)
		}
	}
	return nil
}

// turn runs a scenario against one server, and adds to its cost.
func (l *lab) turn(sc scenario, s *server, c *cost) error {
	time.Sleep(sc.rest) //nolint:forbidigo // a fixed pause, not a wait for a state
	l.load.at(s.at)
	if err := l.warmUp(s); err != nil {
		return err
	}
	if sc.prepare != nil {
		sc.prepare(l, s)
	}
	before, err := s.cpu()
	if err != nil {
		return err
	}
	asked := l.load.asked
	o, err := sc.run(l, s)
	if err != nil {
		return err
	}
	after, err := s.cpu()
	if err != nil {
		return err
	}
	c.cpu += after - before
	c.asked += l.load.asked - asked
	c.sent += o.sent
	c.back += o.back
	c.late = append(c.late, o.late...)
	return nil
}

// warmUp measures the highest rate of a server on a wire. It also restores the XDP entries that expired while other servers had their turn.
func (l *lab) warmUp(s *server) error {
	if l.wires == nil {
		return nil
	}
	if err := l.wires.aim(l.load, s); err != nil {
		return err
	}
	o, err := l.generate(s, 1, 0)
	s.most = float64(o.back) / l.c.length.Seconds()
	return err
}

// generate loads a server on a wire for the time of a run.
func (l *lab) generate(s *server, row int, perSecond float64) (outcome, error) {
	return l.wires.run(l.load, s, l.c.length, row, perSecond)
}

// cpu returns the CPU time of a server. On a wire, it includes that of the kernel for arriving packets.
func (s *server) cpu() (sum time.Duration, err error) {
	if s.wire.thread != 0 {
		if sum, err = procs.CPU(s.wire.thread); err != nil {
			return 0, err
		}
	}
	if s.proc == nil {
		return sum, nil
	}
	own, err := procs.CPU(s.proc.PID())
	return sum + own, err
}
