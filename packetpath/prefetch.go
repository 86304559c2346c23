package packetpath

import (
	"unsafe"

	"github.com/rootd/rootd/fsm/table/prefetch"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/session"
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
	whose    [core.BatchSize]vl1.Address // peers whose sessions the batch needs
	local    [core.BatchSize]bool        // the packet is for this root
	sessions [core.BatchSize]*session.Session
	peers    [core.BatchSize]vl1.Address // peers whose records the batch needs
	lines    prefetch.Lines
}

// prefetch loads the memory that the packets of a batch need, for all packets at once.
func (w *worker) prefetch(batch []udp.Message) {
	a := &w.ahead
	lines := &a.lines
	n, peers := 0, 0
	state := w.View.State()
	shared := w.NewLink != nil && len(state.Members) > 1
	for i := range batch {
		b := batch[i].Buf[:batch[i].N]
		if len(b) < vl1.HeaderLen {
			continue
		}
		peer := vl1.AddressFrom(b[8:])
		a.local[n] = peer == w.Self.Address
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
		lines.Add(unsafe.Pointer(w.Sessions.Home(peer)))
		n++
	}
	lines.Fetch()
	if peers > 0 {
		state.Table().Prefetch(a.peers[:peers])
	}
	for i, peer := range a.whose[:n] {
		s := w.Sessions.Get(peer)
		a.sessions[i] = s
		if s == nil {
			continue
		}
		lines.Add(unsafe.Pointer(s))
		lines.Add(unsafe.Pointer(&s.First))
		lines.Add(unsafe.Pointer(&s.First.Heard))
		if a.local[i] {
			lines.Add(unsafe.Pointer(&s.ID.Key))
			lines.Add(unsafe.Pointer(&s.Key))
			lines.Add(unsafe.Pointer(&s.Marks))
			lines.Add(unsafe.Pointer(&s.Hellos))
			lines.Add(unsafe.Pointer(&s.Leaving))
			lines.Add(unsafe.Pointer(&s.Considered))
		}
	}
	lines.Fetch()
	session.PrefetchBestPaths(a.sessions[:n], lines)
}

// prefetchRelay loads the limits that apply to the relay of a packet.
func (w *worker) prefetchRelay(b []byte, m *udp.Message, lines *prefetch.Lines) {
	r := w.root
	lines.Add(unsafe.Pointer(r.sources.Bucket(m.Addr)))
	if p := vl1.Packet(b); w.Limits.IntroductionInterval != 0 && !vl1.IsFragment(b) && p.Hops() == 0 {
		limiter.PrefetchPair(w.Pairs, p.Source(), p.Dest(), lines)
	}
}
