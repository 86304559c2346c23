package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/vl1"
)

// A client relays through the root with the lowest latency, and stays with a dead one for minutes. But after a reset (reset.go) it uses only
// the paths that answer. So when another root fails at an address, this member resets the clients that do not relay through it.
// Those that used the address come here, and the others stay where they are. When the root is back, a reset of all finds its paths again.
// Neither is needed if the other root says that it moves the clients of its dead members by itself: it knows which they are,
// except for old clients.
//
// The client makes the choice, from what it reaches. So a wrong verdict costs a few packets and moves nobody, and the roots need not agree.
//
// A member that answers but cannot relay would pass the client's test. So it withdraws when another root accuses it of that, or when it
// hears neither another root nor a majority of its cluster. It then sends its packets as if they were relayed, which revives no path, and
// claims a long round trip (latency.go). Clients that reach nothing else keep it.

// noSweep is the scope if the other roots give no cause for a sweep.
const noSweep = reset.OneDevice

// sweepReasons are the reasons for the sweeps that the other roots cause.
var sweepReasons = [reset.ScopeCount]reset.Reason{
	reset.OldClients: reset.RootMemberFailed, reset.Unattached: reset.RootFailed, reset.AllDevices: reset.RootBack,
}

// isClient reports whether a peer is a device that may use this root.
func (w *worker) isClient(s *session) bool {
	return !s.isProbe() && !w.isRoot(s.id) && !w.root.isUpstreamRoot(s.id.Address) && !w.refuses(s.id.Address)
}

// reclaim attaches a peer again that the log has at an earlier epoch of this member, if the peer still answers here. The
// path asked has got its ECHO already.
func (w *worker) reclaim(s *session, asked *path) {
	var words table.Words
	if !w.root.view.PeerHot(s.id.Address, &words) {
		return
	}
	for _, v6 := range [2]bool{false, true} {
		last, _ := words.Attached(v6)
		_, attached := w.root.view.State().AttachedIn(&words, v6)
		at := live(s.family(v6), w.now)
		if attached || last != w.root.member || at == nil {
			continue
		}
		s.awaited[index(v6)].Store(w.now + proveFor)
		if at != asked {
			w.echoAsRelayed(s, at)
		}
	}
}

// checkLatency follows up on a client that should have come here after the other root has failed. It learns the round trip of a path
// only from the answer to a HELLO on it. If that was lost, or went to another socket, this root counts as no better than the dead one
// for a minute. A redirect to the same path makes the client send a HELLO.
func (w *worker) checkLatency(c *checks, e check) {
	const mostRedirects = 2
	s := e.s
	at := s.pathWithoutHello(w.now - 2*reset.KeepaliveOverdue)
	if at == nil || s.relaysHere(w.now) || !w.testsPaths() || w.around.isWithdrawn || w.around.hasOtherRoot() || s.leaves(at, w.now) {
		return
	}
	v6 := !at.addr.Addr().Is4()
	own, ok := w.root.ownEndpoint(at, v6)
	if !ok || !w.attachedHere(s, v6) {
		return
	}
	if w.root.pacer.Take(pace.Resets, 1, w.now) {
		e.echoes++
		paths := []vl1.DirectPath{redirectPath(own)}
		if other, ok := w.root.ownEndpoint(at, !v6); ok && live(s.family(!v6), w.now) != nil {
			paths = append(paths, vl1.DirectPath{Endpoint: other}) // the redirect removes that path
		}
		w.findMain(s, at.addr) // only there is a further copy of the HELLO no replay
		w.sendRedirect(at.origin, s, paths...)
	}
	if e.echoes < mostRedirects {
		c.add(reset.CallTakes, e)
	}
}

// pathWithoutHello returns a confirmed UDP path with a packet since a time, on which this member has answered no HELLO, or nil.
func (s *session) pathWithoutHello(since int64) *path {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.paths {
		if p.confirmed.Load() && !p.tcp && p.heard.Load() >= since && p.answered.Load() == 0 {
			return p
		}
	}
	return nil
}

// revivesPath reports whether a packet must go out as a direct one, even while this member is withdrawn. Without the answer to its HELLO, a
// client that reaches nothing else would lose its last path.
func revivesPath(p vl1.Packet) bool {
	inRe, _, _, err := vl1.DecodeOK(p)
	return err == nil && inRe == vl1.VerbHello
}

// TakesOver reports whether this member resets clients when another root fails.
func (r *Root) TakesOver() bool { return r.view.State().Settings.RescueRate != 0 }

// StepsBack reports whether this member makes its clients prefer any other member or root, because it cannot relay to all devices.
func (r *Root) StepsBack() bool { return r.around.Load().isWithdrawn }
