package upstream

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// A relayed packet does not contain the identity of its sender, so the speaker asks the root that relayed it. Anyone can forge senders,
// and some roots hand out identities that they have not checked. So questions are limited, and an identity counts only if the packet has
// its MAC and the memory-hard hash fits.

const (
	// Questions per second, and their bursts: together 20 in any second. Forged senders leave room for authorized devices.
	whoisRate, whoisBurst       = 16, 4
	strangerRate, strangerBurst = 12, 3

	whoisEvery  = 500   // between two questions for one address
	whoisWithin = 5_000 // a client gives up after that time, too
	maxHeld     = 2     // packets that wait for one answer
	maxPending  = 128   // addresses

	helloRate, helloBurst = 10, 100 // HELLOs of unknown identities per second and range of addresses
	extendedRate          = 200     // HELLOs with extended armor per second, each of which takes a key agreement
)

// newcomers is the state of the loop about unknown senders.
type newcomers struct {
	questions     map[vl1.Address]*question
	introductions map[vl1.Address]introduction
	strangers     []*device // the oldest first

	asked, askedForStrangers, extended packetpath.Bucket
	hellos                             *packetpath.PrefixLimiter
}

func newNewcomers() newcomers {
	return newcomers{
		questions: map[vl1.Address]*question{}, introductions: map[vl1.Address]introduction{},
		hellos: packetpath.NewPrefixLimiter(1<<12, helloRate, helloBurst),
	}
}

// introduction is a RENDEZVOUS that waits for the identity of its device.
type introduction struct {
	vl1.Rendezvous
	at int64
}

// question is an address whose identity is awaited.
type question struct {
	began, asked int64
	tries        int
	held         []arrival
	wanted       bool // by a client of the root, so no packet can prove it

	// These are set at the speaker.
	open    map[uint64]vl1.Address // the roots that were asked, by packet ID
	members []table.MemberID       // that wait for the answer
}

// candidate is an identity that is not validated yet, with the packets that claim it.
type candidate struct {
	id     vl1.Identity
	held   []arrival
	wanted bool
}

// admit handles a packet for which there was no key.
func (l *loop) admit(a arrival) {
	original, source := a.packet, a.packet.Source()
	if a.packet.Extended() {
		own := l.c.identity(a.packet.Dest())
		if own == nil || !l.extended.Take(l.now, 1, extendedRate, extendedRate) {
			return
		}
		var err error
		if a.packet, err = vl1.DearmorExtended(slices.Clone(original), own); err != nil {
			atomic.AddUint64(&l.counters.Invalid, 1)
			return
		}
	}
	d := l.device(source)
	if id, known := l.w.Identity(source); d == nil && known {
		d = l.add(id)
	}
	switch {
	case d != nil:
		l.retry(d, a, original)
	case !l.w.MayAsk(source) || source.Reserved():
	case a.packet.Suite() == vl1.SuitePoly1305:
		_, id, err := vl1.PeekHello(a.packet)
		if err == nil && id.Address == source && l.hellos.Take(a.from.Endpoint().Addr(), l.now, 1) {
			offer(l.Node, l.candidates, candidate{id: id, held: []arrival{a}})
		}
	default:
		if q := l.ask(source, a.via); q != nil && len(q.held) < maxHeld {
			q.held = append(q.held, a)
		}
	}
}

// retry handles a packet of a device after the key agreement. original is the packet as it came.
func (l *loop) retry(d *device, a arrival, original vl1.Packet) {
	d.mu.Lock()
	d.agree(l.c.identity(a.packet.Dest()))
	d.mu.Unlock()
	if known, mine := l.handle(l.w, d, a); known && !mine && original != nil {
		l.w.Return(original, a.from)
	}
}

// want asks for an identity that a client of the root needs.
func (l *loop) want(a vl1.Address) {
	if l.device(a) != nil || a.Reserved() {
		return
	}
	if q := l.ask(a, netip.AddrPort{}); q != nil {
		q.wanted = true
	}
}

// ask asks for an identity, unless that was done a moment ago. It returns nil if there are too many questions.
func (l *loop) ask(a vl1.Address, via netip.AddrPort) *question {
	q := l.questions[a]
	if q != nil && l.now-q.asked < whoisEvery {
		return q
	}
	room := q != nil || len(l.questions) < maxPending
	if !l.state.Networks.Authorizes(a) {
		room = room && l.askedForStrangers.Take(l.now, 1, strangerRate, strangerBurst)
	}
	if !room || !l.asked.Take(l.now, 1, whoisRate, whoisBurst) {
		atomic.AddUint64(&l.counters.Limited, 1)
		return q
	}
	if q == nil {
		q = &question{began: l.now, open: map[uint64]vl1.Address{}}
		l.questions[a] = q
	}
	if l.speaking != nil {
		l.sendWhois(a, q, via)
	} else {
		l.tell(l.members.speaker, &message{Whois: &whois{a, via}})
	}
	q.asked = l.now
	q.tries++
	return q
}

func (l *loop) sendWhois(a vl1.Address, q *question, via netip.AddrPort) {
	to, ok := l.dialRoot(l.w, via, q.tries/2)
	if !ok {
		return
	}
	root, _ := l.c.rootAt(to.Endpoint())
	if i := slices.IndexFunc(l.speaking.talks, func(t *talk) bool { return t.root == root && t.answers() }); i >= 0 {
		t := l.speaking.talks[i]
		id := l.sendToRoot(t, vl1.AppendWhois(l.w.Packet(t.identity.Address, root.Identity.Address, vl1.VerbWhois), a))
		q.open[id] = root.Identity.Address
		atomic.AddUint64(&l.counters.Whois, 1)
	}
}

// askForMember asks for an identity that another member needs.
func (l *loop) askForMember(member table.MemberID, w *whois) {
	if d := l.device(w.Address); d != nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.Home != 0 {
			l.tell(member, &message{Device: newsOf(d)})
		}
		l.tell(member, &message{Identity: &d.id})
	} else if l.speaking != nil {
		if q := l.ask(w.Address, w.Via); q != nil && !slices.Contains(q.members, member) {
			q.members = append(q.members, member)
		}
	}
}

func (l *loop) whoisAnswered(root *foreignRoot, packetID uint64, body []byte) {
	id, err := vl1.DecodeOKWhois(body)
	q := l.questions[id.Address]
	if err != nil || q == nil || q.open[packetID] != root.Identity.Address {
		atomic.AddUint64(&l.counters.Unasked, 1)
		return
	}
	for _, member := range q.members {
		l.tell(member, &message{Identity: &id})
	}
	l.found(id)
}

// found takes the answer to a question.
func (l *loop) found(id vl1.Identity) {
	q := l.questions[id.Address]
	delete(l.questions, id.Address)
	if q != nil && (q.wanted || len(q.held) > 0) {
		offer(l.Node, l.candidates, candidate{id, q.held, q.wanted})
	}
}

func (l *loop) expireQuestions() {
	maps.DeleteFunc(l.questions, func(_ vl1.Address, q *question) bool { return l.now-q.began > whoisWithin })
	maps.DeleteFunc(l.introductions, func(_ vl1.Address, i introduction) bool { return l.now-i.at > whoisWithin })
}

// validate checks candidates until ctx ends.
func (n *Node) validate(ctx context.Context) {
	var out *packetpath.Messenger // made when it is needed: most clusters have no upstream
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-n.candidates:
			if out == nil {
				out = n.root.NewMessenger()
			}
			d := n.device(c.id.Address) // a client says HELLO from all its sockets
			if d != nil && d.id == c.id || (c.wanted || slices.ContainsFunc(c.held, n.provedBy(&c.id))) && out.Wire().Validate(&c.id) {
				offer(n, n.validated, c)
			} else {
				atomic.AddUint64(&n.counters.Invalid, 1)
			}
			out.Flush()
		}
	}
}

// provedBy returns a test for packets that the owner of an identity has made.
func (n *Node) provedBy(id *vl1.Identity) func(arrival) bool {
	return func(a arrival) bool {
		own := n.config.Load().identity(a.packet.Dest())
		if own == nil {
			return false
		}
		key, err := own.Agree(&id.Key)
		return err == nil && vl1.Dearmor(slices.Clone(a.packet), &key) == nil
	}
}

// accept adds a validated identity, and handles its packets.
func (l *loop) accept(c candidate) {
	d := l.add(c.id)
	if d == nil {
		return
	}
	for _, a := range c.held {
		original := a.packet
		if original.Extended() {
			original = nil // its armor is gone; the client repeats it
		}
		l.retry(d, a, original)
	}
	if i, ok := l.introductions[c.id.Address]; ok {
		l.openNAT(i.Rendezvous)
	}
}
