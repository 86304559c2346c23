package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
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

// sweepReasons are the reasons for the sweeps that the other roots cause.
var sweepReasons = [reset.ScopeCount]reset.Reason{
	reset.OldClients: reset.RootMemberFailed, reset.Unattached: reset.RootFailed, reset.AllDevices: reset.RootBack,
}

// reclaim attaches a peer again that the log has at an earlier epoch of this member, if the peer still answers here. The
// path asked has got its ECHO already.
func (w *worker) reclaim(s *session.Session, asked *session.Path) {
	var words table.Words
	if !w.View.PeerHot(s.ID.Address, &words) {
		return
	}
	for _, v6 := range [2]bool{false, true} {
		last, _ := words.Attached(v6)
		_, attached := w.View.State().AttachedIn(&words, v6)
		at := session.Live(s.Family(v6), w.Now)
		if attached || last != w.Member || at == nil {
			continue
		}
		s.Awaited[session.Index(v6)].Store(w.Now + session.ProveFor)
		if at != asked {
			w.EchoAsRelayed(s, at)
		}
	}
}

// checkLatency follows up on a client that should have come here after the other root has failed. It learns the round trip of a path
// only from the answer to a HELLO on it. If that was lost, or went to another socket, this root counts as no better than the dead one
// for a minute. A redirect to the same path makes the client send a HELLO.
func (w *worker) checkLatency(c *checks, e check) {
	const mostRedirects = 2
	s := e.s
	at := s.PathWithoutHello(w.Now - 2*reset.KeepaliveOverdue)
	if at == nil || s.RelaysHere(w.Now) || !w.TestsPaths() || w.Around.IsWithdrawn || w.Around.HasOtherRoot() || s.Leaves(at, w.Now) {
		return
	}
	v6 := !at.Addr.Addr().Is4()
	own, ok := w.OwnEndpoint(at, v6)
	if !ok || !w.AttachedHere(s, v6) {
		return
	}
	if w.Pacer.Take(pace.Resets, 1, w.Now) {
		e.echoes++
		paths := []vl1.DirectPath{core.RedirectPath(own)}
		if other, ok := w.OwnEndpoint(at, !v6); ok && session.Live(s.Family(!v6), w.Now) != nil {
			paths = append(paths, vl1.DirectPath{Endpoint: other}) // the redirect removes that path
		}
		w.FindMain(s, at.Addr) // only there is a further copy of the HELLO no replay
		w.SendRedirect(at.Origin, s, paths...)
	}
	if e.echoes < mostRedirects {
		c.add(reset.CallTakes, e)
	}
}

// StepsBack reports whether this member makes its clients prefer any other member or root, because it cannot relay to all devices.
func (r *Root) StepsBack() bool { return r.shared.Published.Load().IsWithdrawn }
