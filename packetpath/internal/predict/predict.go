// Package predict gets peers a direct path through NATs that count their ports.
package predict

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/nat"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// An introduction fails if a NAT takes a new port for each destination. If it takes the next one, the root can predict it:
//
//	device A                 its member              B's member                 device B
//	  │                          ├── ask ───────────────►│                          │
//	  │◄─ the root is at port p ─┤                       ├─ the root is at port q ─►│  a probe (probe.go)
//	  ├── ECHO ─────────────────►│                       │◄───────────────── ECHO ──┤  shows the NAT's next port
//	  │                          │◄────── readings ─────►│                          │
//	  │◄─ B is at these ports ───┤                       ├─ A is at these ports ───►│
//
// Each member acts only for its own device, and the steps are the same if both devices are at one member. Package nat decides.
//
// A device is sent only to the root, or to the IPv4 address at which its partner has answered a challenge. But that may be the NAT of
// many, so devices and addresses have budgets.
//
// Relays do nothing for this. The predictor hears of a pair when its introduction is due, and makes it due to hear of it again.
const (
	predictQueue = 1024
	noticeEvery  = 10_000 // ms between two notices about the packets from one peer to another, unless the predictor listens
	noticeSlots  = 1 << 16
	noticeDest   = 1 << 40 // a flag beside the address of the receiver, so that each direction has its own slot
	sameAttempt  = 500     // ms in which both members have begun an attempt

	// Ports to which devices are sent.
	devicePortBurst  = 2 * nat.MostPorts
	devicePortRate   = devicePortBurst / 600.0 // per second
	addressPortBurst = 8 * nat.MostPorts
	addressPortRate  = addressPortBurst / 600.0
)

// Prediction configures the prediction of ports. The zero value turns it off.
type Prediction struct {
	// The UDP ports from First to Last take the probes of NATs. A port is open only while it is needed, and skipped if it is in use.
	First, Last uint16
	Listen      udp.ListenFunc
}

// Predictor is the goroutine that predicts ports. Others use only the first group of fields.
type Predictor struct {
	Prediction
	messages chan nat.Message
	answers  chan probeAnswer
	timers   chan func()
	noticed  *limiter.PairTable

	w       *core.Worker
	done    <-chan struct{}
	sockets map[netip.AddrPort]*probeSocket
	readers sync.WaitGroup
	targets *limiter.EndpointLimiter // by IP address, with port 0
	surveys limiter.Bucket
	reached bool         // a device has answered a probe
	changed []*natDevice // in this event
}

// New returns a predictor, or nil if prediction is off. A nil predictor ignores notices and messages.
func New(o Prediction) *Predictor {
	if o.Listen == nil || o.First == 0 || o.Last < o.First {
		return nil
	}
	return &Predictor{
		Prediction: o, sockets: map[netip.AddrPort]*probeSocket{},
		messages: make(chan nat.Message, predictQueue), answers: make(chan probeAnswer, predictQueue), timers: make(chan func()),
		targets: limiter.NewEndpointLimiter(noticeSlots, addressPortRate, addressPortBurst), noticed: limiter.NewPairTable(noticeSlots),
	}
}

// natDevice is a peer behind one IPv4 address. The predictor owns it; others read only shown.
type natDevice struct {
	s     *session.Session
	ip    netip.Addr
	shown atomic.Pointer[shownNAT]

	kind       nat.Kind
	surveyedMs int64 // when the kind was measured; 0: never
	retries    int   // surveys in a row that failed although other devices reach the ports
	counter    nat.Counter
	probes     []*natProbe
	cursor     portCursor
	ports      limiter.Bucket
	busyMs     int64 // until then it starts no attempt, which would move the NAT under the one that runs
	pairs      []*natPair
}

type natPair struct {
	nat.Pair
	partner vl1.Address
	attempt *natAttempt // nil: none runs
	// The last reading of the partner's NAT. It may overtake the message that asks for the attempt.
	other   *nat.Message
	otherMs int64
}

type natAttempt struct {
	own *nat.Reading // nil: the probe is on its way
}

// NoticeRelay tells the predictor about a packet that came from the address of its sender, and whose introduction is due. That stays due
// if the packet came from another port than the one to which the root sends, so notices have their own limit.
func (p *Predictor) NoticeRelay(w *core.Worker, s *session.Session, dest vl1.Address) {
	if p != nil && p.noticed.Due(s.ID.Address, dest|noticeDest, w.Now, noticeEvery) {
		p.noticePair(w, s, dest)
	}
}

// noticePair tells the predictors of two peers that these have no direct path.
func (p *Predictor) noticePair(w *core.Worker, s *session.Session, dest vl1.Address) {
	if p == nil {
		return
	}
	m := nat.Message{Topic: nat.TopicRelayed, To: dest, About: s.ID.Address}
	if at := session.Live(&s.V4, w.Now); at != nil {
		m.IP = at.Addr.Addr()
	}
	p.sendPrediction(w, m)
	p.sendPrediction(w, nat.Message{Topic: nat.TopicRelayed, To: s.ID.Address, About: dest})
}

// sendPrediction sends a message to the predictor of the member that has the IPv4 path of its device.
func (p *Predictor) sendPrediction(w *core.Worker, m nat.Message) {
	if member := w.MemberOf(m.To, false); member != 0 && member != w.Member && w.Link != nil {
		w.Notify(member, core.KindPredict, m.Append(w.Message[:0]))
		return
	}
	p.queuePrediction(w, m)
}

// PredictionFromMember handles a [core.KindPredict].
func (p *Predictor) PredictionFromMember(w *core.Worker, body []byte) {
	if m, ok := nat.Decode(body); ok && p != nil {
		p.queuePrediction(w, m)
	}
}

func (p *Predictor) queuePrediction(w *core.Worker, m nat.Message) {
	select {
	case p.messages <- m:
	default:
		w.Inc(stats.PredictionsLimited)
	}
}

// Run predicts ports until ctx ends. It owns the worker.
func (p *Predictor) Run(ctx context.Context, w *core.Worker) {
	p.w, p.done = w, ctx.Done()
	defer p.closeSockets()
	for {
		select {
		case <-ctx.Done():
			return
		case m := <-p.messages:
			w.Begin()
			p.handle(&m)
			for range min(len(p.messages), core.BatchSize) { // each new pair causes two, and a select costs more than most of them
				next := <-p.messages
				p.handle(&next)
			}
		case a := <-p.answers:
			w.Begin()
			p.answered(&a)
		case f := <-p.timers:
			w.Begin()
			f()
		}
		for _, d := range p.changed {
			d.show()
		}
		clear(p.changed)
		p.changed = p.changed[:0]
		w.End()
	}
}

// after calls f in the predictor's goroutine.
func (p *Predictor) after(ms int64, f func()) {
	time.AfterFunc(time.Duration(ms)*time.Millisecond, func() {
		select {
		case p.timers <- f:
		case <-p.done:
		}
	})
}

// afterFor is the same for something that changes a device.
func (p *Predictor) afterFor(d *natDevice, ms int64, f func()) {
	p.after(ms, func() {
		p.changed = append(p.changed, d)
		f()
	})
}

// pathTo returns the confirmed IPv4 path on which this member may send RENDEZVOUS to a peer, or nil.
func (p *Predictor) pathTo(s *session.Session) *session.Path {
	w := p.w
	at := session.Live(&s.V4, w.Now)
	if at == nil || at.TCP || !at.Confirmed.Load() || w.Fenced.Load() || s.Leaves(at, w.Now) || !w.IsClient(s) || !s.AnswersEcho() {
		return nil
	}
	return at
}

// pathOf is the same, as long as the device has its address.
func (p *Predictor) pathOf(d *natDevice) *session.Path {
	if at := p.pathTo(d.s); at != nil && at.Addr.Addr() == d.ip {
		return at
	}
	return nil
}

// device returns the state of a peer, or nil if this member cannot act for it. Behind another address it has another NAT, but its budgets.
func (p *Predictor) device(a vl1.Address) *natDevice {
	s := p.w.Sessions.Get(a)
	if s == nil {
		return nil
	}
	at := p.pathTo(s)
	if at == nil {
		return nil
	}
	slot := &s.PartnersOrNew().NAT
	d, _ := slot.Load().(*natDevice)
	if d == nil || d.ip != at.Addr.Addr() {
		next := &natDevice{s: s, ip: at.Addr.Addr(), cursor: portCursor{next: int(p.w.Random.Uint64() % uint64(p.count()))}}
		if d != nil {
			next.ports.CopyFrom(&d.ports)
		}
		d = next
		slot.Store(d)
	}
	p.changed = append(p.changed, d)
	return d
}

func (d *natDevice) find(partner vl1.Address) *natPair {
	if i := slices.IndexFunc(d.pairs, func(pair *natPair) bool { return pair.partner == partner }); i >= 0 {
		return d.pairs[i]
	}
	return nil
}

// pair returns the pair that a message is about. It is new if the partner has another address now. Of too many, the most silent one goes.
func (d *natDevice) pair(m *nat.Message) *natPair {
	pair := d.find(m.About)
	if pair != nil && m.IP.IsValid() && pair.PartnerIP.IsValid() && pair.PartnerIP != m.IP {
		d.forget(pair)
		pair = nil
	}
	if pair == nil {
		if len(d.pairs) == session.MaxPartners {
			d.forget(slices.MinFunc(d.pairs, func(a, b *natPair) int { return int(a.HeardMs/1000 - b.HeardMs/1000) }))
		}
		pair = &natPair{partner: m.About}
		d.pairs = append(d.pairs, pair)
	}
	if m.IP.IsValid() {
		pair.PartnerIP = m.IP
	}
	return pair
}

func (d *natDevice) forget(pair *natPair) {
	pair.attempt = nil
	d.pairs = slices.DeleteFunc(d.pairs, func(other *natPair) bool { return other == pair })
}

func (p *Predictor) handle(m *nat.Message) {
	d := p.device(m.To)
	if d == nil || m.To == m.About || p.w.Refuses(m.About) {
		return
	}
	switch m.Topic {
	case nat.TopicRelayed:
		p.relayed(d, m)
	case nat.TopicAsk:
		p.asked(d, m)
	case nat.TopicReading:
		pair := d.pair(m)
		pair.other, pair.otherMs = m, p.w.Now
		p.predict(d, pair)
	}
}

// relayed follows a pair. The member of a NAT that counts starts the attempts; that of an ordinary one only answers, and follows those.
func (p *Predictor) relayed(d *natDevice, m *nat.Message) {
	now := p.w.Now
	if d.needsSurvey(now) {
		p.survey(d)
	}
	if d.kind == nat.Ordinary && d.find(m.About) == nil {
		return
	}
	pair := d.pair(m)
	switch pair.Relayed(now) {
	case nat.Begin:
		pair.Anchor = 0
		p.read(d, 0, func(r nat.Reading) { pair.Anchor = r.Anchor })
		p.listen(d, pair)
	case nat.Listen:
		p.listen(d, pair)
	case nat.Try:
		p.try(d, pair)
	case nat.GiveUp:
		p.countPair(d, pair, stats.PredictionsFailed)
	case nat.Wait:
	}
}

// countPair counts for one of the two devices.
func (p *Predictor) countPair(d *natDevice, pair *natPair, c stats.Counter) {
	if d.s.ID.Address < pair.partner {
		p.w.Inc(c)
	}
}

// listen makes the next relayed packet of a pair known, once its pause is over. That packet also repeats the introduction.
func (p *Predictor) listen(d *natDevice, pair *natPair) {
	from := pair.ListensMs
	p.after(from-p.w.Now, func() {
		if pair.ListensMs != from || d.kind != nat.Counting && pair.PartnerKind != nat.Counting {
			return
		}
		p.hearNext(d, pair)
		p.afterFor(d, nat.QuietFor, func() {
			if !pair.Quiet(from) {
				return
			}
			p.after(nat.HeldFor, func() {
				if pair.Hold(p.w.Now) {
					p.countPair(d, pair, stats.PredictionsDirect)
				}
			})
		})
	})
}

func (p *Predictor) hearNext(d *natDevice, pair *natPair) {
	p.w.Pairs.Forget(d.s.ID.Address, pair.partner)
	p.noticed.Forget(d.s.ID.Address, pair.partner|noticeDest)
	p.noticed.Forget(pair.partner, d.s.ID.Address|noticeDest)
	p.w.Revoke(pair.partner) // the express lane would hide the packet
	p.w.Revoke(d.s.ID.Address)
}

func (p *Predictor) try(d *natDevice, pair *natPair) {
	now := p.w.Now
	switch {
	case d.kind == nat.Random:
		if pair.Start(now) {
			pair.End(nat.Hopeless, now)
		}
	case d.kind != nat.Counting && pair.PartnerKind != nat.Counting:
	case now < d.busyMs:
		p.after(d.busyMs-now+sameAttempt, func() { p.hearNext(d, pair) })
	default:
		p.start(d, pair, true)
	}
}

func (p *Predictor) asked(d *natDevice, m *nat.Message) {
	pair := d.pair(m)
	if d.kind != nat.Random {
		p.start(d, pair, false)
		return
	}
	p.try(d, pair) // the pair may have ended here already, but the other member must learn why
	random := nat.Reading{Kind: nat.Random}
	p.sendPrediction(p.w, nat.Message{Topic: nat.TopicReading, To: m.About, About: m.To, IP: d.ip, Attempt: 1, Reading: random})
}

// start begins an attempt, and asks the partner's member to do the same unless that one has asked.
func (p *Predictor) start(d *natDevice, pair *natPair, ask bool) {
	w := p.w
	if !pair.Start(w.Now) {
		return
	}
	a := &natAttempt{}
	pair.attempt = a
	if w.Now-pair.otherMs > sameAttempt {
		pair.other = nil
	}
	d.busyMs = w.Now + sameAttempt
	m := nat.Message{Topic: nat.TopicAsk, To: pair.partner, About: d.s.ID.Address, IP: d.ip, Attempt: pair.Attempts}
	if ask {
		p.sendPrediction(w, m)
	}
	p.afterFor(d, nat.ReadWithin, func() {
		if pair.attempt == a {
			p.end(d, pair, nat.Unmeasured)
		}
	})
	reads := p.read(d, pair.partner, func(r nat.Reading) {
		at := p.pathOf(d)
		if pair.attempt != a || at == nil {
			return
		}
		if r.Anchor = pair.Anchor; r.Anchor == 0 {
			r.Anchor = at.Addr.Port() // a client finds its partners soon after its root
		}
		a.own = &r
		m.Topic, m.Reading = nat.TopicReading, r
		p.sendPrediction(w, m)
		p.predict(d, pair)
	})
	if !reads {
		p.end(d, pair, nat.Limited)
	}
}

func (p *Predictor) end(d *natDevice, pair *natPair, o nat.Outcome) {
	pair.attempt, pair.other = nil, nil
	pair.End(o, p.w.Now)
	if o != nat.Hopeless {
		p.listen(d, pair)
	}
}

// predict sends a device the ports of its partner, as soon as both NATs are read.
func (p *Predictor) predict(d *natDevice, pair *natPair) {
	if pair.attempt == nil || pair.attempt.own == nil || pair.other == nil {
		return
	}
	w, own, other := p.w, pair.attempt.own, pair.other
	pair.PartnerKind = other.Reading.Kind
	at := p.pathOf(d)
	ports := nat.Targets(*own, other.Reading, max(pair.Attempts, other.Attempt), d.s.ID.Address < pair.partner)
	switch {
	case own.Kind == nat.Random || other.Reading.Kind == nat.Random || other.IP == d.ip:
		p.end(d, pair, nat.Hopeless)
	case at == nil || len(ports) == 0:
		p.end(d, pair, nat.Unmeasured)
	case !p.spend(d, other.IP, len(ports)):
		w.Inc(stats.PredictionsLimited)
		p.end(d, pair, nat.Limited)
	default:
		for _, port := range ports {
			w.Rendezvous(d.s, at, pair.partner, netip.AddrPortFrom(other.IP, port))
		}
		d.counter.Spend(len(ports) * own.Sockets)
		w.Add(stats.PredictedPorts, len(ports))
		p.countPair(d, pair, stats.PredictionAttempts)
		p.end(d, pair, nat.Trying)
	}
}

// spend takes ports from the budgets of a device and of the address to which it is sent, or from neither.
func (p *Predictor) spend(d *natDevice, target netip.Addr, ports int) bool {
	now := p.w.Now
	if !d.ports.Take(now, ports, devicePortRate, devicePortBurst) {
		return false
	}
	if !p.targets.Take(netip.AddrPortFrom(target, 0), now, ports) {
		d.ports.GiveBack(ports, devicePortRate)
		return false
	}
	return true
}

// shownNAT is a copy of a device for other goroutines.
type shownNAT struct {
	kind     nat.Kind
	step     int
	surveyed bool
	pairs    []natPair
}

func (d *natDevice) show() {
	shown := &shownNAT{kind: d.kind, step: d.counter.Step, surveyed: d.surveyedMs != 0}
	for _, pair := range d.pairs {
		if pair.Outcome != nat.Untried {
			shown.pairs = append(shown.pairs, natPair{Pair: pair.Pair, partner: pair.partner})
		}
	}
	d.shown.Store(shown)
}

// Describe returns what is known about the IPv4 NAT of a peer, or nil. s may be nil.
func Describe(s *session.Session, now int64) *admin.NAT {
	if s == nil || s.Partners.Load() == nil {
		return nil
	}

	d, _ := s.Partners.Load().NAT.Load().(*natDevice)
	at := session.Live(&s.V4, now)
	if d == nil || at == nil || at.Addr.Addr() != d.ip {
		return nil
	}
	shown := d.shown.Load()
	if shown == nil || !shown.surveyed {
		return nil
	}
	found := &admin.NAT{Kind: shown.kind.String(), Step: shown.step}
	for i := range shown.pairs {
		pair := &shown.pairs[i]
		if !pair.Current(now) {
			continue
		}
		described := admin.Prediction{Partner: pair.partner, Outcome: pair.Outcome.String(), Attempts: pair.Attempts}
		if pair.Outcome == nat.Hopeless {
			described.Attempts = 0
		}
		found.Predictions = append(found.Predictions, described)
	}
	return found
}
