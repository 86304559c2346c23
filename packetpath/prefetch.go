package packetpath

import (
	"unsafe"

	"github.com/rootd/rootd/fsm/table/prefetch"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// With many peers, almost no session is in the cache, and each packet, visit or check would wait for its own. So each of them loads the
// memory for a whole batch first. This is only a hint: whatever is missing is loaded when it is used.

// keepaliveLen is the length of a WHOIS for one address. A keepalive and an ECHO need the record of their sender. The verb is encrypted, so
// only the length shows that a packet may be one of them.
const keepaliveLen = vl1.HeaderLen + vl1.AddressLen

// ahead is what a worker looks up for a whole batch.
type ahead struct {
	whose    [batchSize]vl1.Address // peers whose sessions the batch needs
	local    [batchSize]bool        // the packet is for this root
	sessions [batchSize]*session
	peers    [batchSize]vl1.Address // peers whose records the batch needs
	lines    prefetch.Lines
}

// prefetch loads the memory that the packets of a batch need, for all packets at once.
func (w *worker) prefetch(batch []udp.Message) {
	r, a := w.root, &w.ahead
	lines := &a.lines
	n, peers := 0, 0
	state := r.view.State()
	shared := r.link != nil && len(state.Members) > 1
	for i := range batch {
		b := batch[i].Buf[:batch[i].N]
		if len(b) < vl1.HeaderLen {
			continue
		}
		peer := vl1.AddressFrom(b[8:])
		a.local[n] = peer == r.self.Address
		logged := shared // the packet needs the record of the peer
		if a.local[n] {
			peer = vl1.Packet(b).Source()
			logged = len(b) <= keepaliveLen || logged && vl1.Packet(b).Verb() == vl1.VerbHello
		} else {
			w.prefetchRelay(b, &batch[i], lines)
		}
		if logged {
			a.peers[peers] = peer
			peers++
		}
		a.whose[n] = peer
		lines.Add(unsafe.Pointer(r.sessions.home(peer)))
		n++
	}
	lines.Fetch()
	if peers > 0 {
		state.Table().Prefetch(a.peers[:peers])
	}
	for i, peer := range a.whose[:n] {
		s := r.sessions.get(peer)
		a.sessions[i] = s
		if s == nil {
			continue
		}
		lines.Add(unsafe.Pointer(s))
		lines.Add(unsafe.Pointer(&s.first))
		lines.Add(unsafe.Pointer(&s.first.heard))
		if a.local[i] {
			lines.Add(unsafe.Pointer(&s.id.Key))
			lines.Add(unsafe.Pointer(&s.key))
			lines.Add(unsafe.Pointer(&s.marks))
			lines.Add(unsafe.Pointer(&s.hellos))
			lines.Add(unsafe.Pointer(&s.leaving))
			lines.Add(unsafe.Pointer(&s.considered))
		}
	}
	lines.Fetch()
	prefetchBestPaths(a.sessions[:n], lines)
}

// prefetchBestPaths loads the path that relays use, where that is not a part of the session. A session may be nil.
func prefetchBestPaths(sessions []*session, lines *prefetch.Lines) {
	for _, s := range sessions {
		if s == nil {
			continue
		}
		if p := s.best.Load(); p != nil && p != &s.first {
			lines.Add(unsafe.Pointer(p))
			lines.Add(unsafe.Pointer(&p.heard))
			lines.Add(unsafe.Pointer(&p.confirmed))
		}
	}
	lines.Fetch()
}

// prefetchVisits loads what the maintenance loop needs to visit up to batchSize sessions.
func prefetchVisits(sessions []*session, lines *prefetch.Lines) {
	for _, s := range sessions {
		if s == nil { // without this test, the compiler would add one that reads the session
			continue
		}
		lines.Add(unsafe.Pointer(s))
		lines.Add(unsafe.Pointer(&s.first.heard))
		lines.Add(unsafe.Pointer(&s.first.confirmed))
		lines.Add(unsafe.Pointer(&s.marks))
		lines.Add(unsafe.Pointer(&s.standby))
		lines.Add(unsafe.Pointer(&s.checked))
		lines.Add(unsafe.Pointer(&s.paths))
		lines.Add(unsafe.Pointer(&s.few))
	}
	lines.Fetch()
	prefetchBestPaths(sessions, lines)
}

// prefetchChecks loads what up to batchSize checks need while the keepalives are regular.
func (w *worker) prefetchChecks(due []check) {
	a := &w.ahead
	for i := range due {
		s := due[i].s
		a.sessions[i] = s
		if s == nil {
			continue
		}
		a.lines.Add(unsafe.Pointer(s))
		a.lines.Add(unsafe.Pointer(&s.first.heard))
		a.lines.Add(unsafe.Pointer(&s.marks))
		a.lines.Add(unsafe.Pointer(&s.partners))
	}
	a.lines.Fetch()
	prefetchBestPaths(a.sessions[:len(due)], &a.lines)
}

// prefetchRelay loads the limits that apply to the relay of a packet.
func (w *worker) prefetchRelay(b []byte, m *udp.Message, lines *prefetch.Lines) {
	r := w.root
	lines.Add(unsafe.Pointer(r.sources.bucket(m.Addr)))
	if p := vl1.Packet(b); r.limits.IntroductionInterval != 0 && !vl1.IsFragment(b) && p.Hops() == 0 {
		set, _ := r.pairs.set(p.Source(), p.Dest())
		lines.Add(unsafe.Pointer(set))
	}
}
