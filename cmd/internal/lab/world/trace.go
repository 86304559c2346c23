package world

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// trace prints what one device sends and gets, and what each member concludes.
//
// It must not change the run. So it starts no goroutine and no timer, and makes no map: each of these draws a random number.
// make replay ARGS=-twice checks that.
type trace struct {
	tr     *trial
	device vl1.Address
	home   *homes.Home
	paths  string      // of the device to its roots, as last printed
	views  []string    // of each server, as last printed
	frames []frameFlow // guarded by the lock of the homes
}

// frameFlow is the frames in one direction between the device and a peer.
type frameFlow struct {
	isSent bool
	peer   vl1.Address
	at     netip.AddrPort
	last   time.Time
}

func (tr *trial) beginTrace(o *homes.HomeOptions) *trace {
	tc := &trace{tr: tr, device: o.Client.Identity.Address, views: make([]string, len(tr.servers))}
	o.Trace, o.Notice = tc.packet, tc.notice
	for _, server := range tr.servers {
		server.host.logs.tee(func(line []byte) {
			_, message, _ := bytes.Cut(bytes.TrimSpace(line), []byte(" msg="))
			tr.printf("  %s logs %s", server.Name, message)
		})
	}
	return tc
}

func (tc *trace) packet(isSent bool, at netip.AddrPort, p vl1.Packet) {
	peer, format := p.Source(), "  gets %s from %s at %s"
	if isSent {
		peer, format = p.Dest(), "  sends %s to %s at %s"
	}
	if p.Verb() == vl1.VerbFrame && tc.goesOn(frameFlow{isSent, peer, at, time.Now()}) {
		return
	}
	if p.Hops() > 0 {
		format += ", relayed"
	}
	tc.tr.printf(format, describePacket(p), tc.peerName(peer), tc.endpointName(at))
}

// goesOn reports whether a frame takes the way of the one before it, without a gap. Such frames are left out.
func (tc *trace) goesOn(frame frameFlow) bool {
	const gap = 1500 * time.Millisecond
	for i, flow := range tc.frames {
		if flow.isSent == frame.isSent && flow.peer == frame.peer {
			tc.frames[i] = frame
			return flow.at == frame.at && frame.last.Sub(flow.last) < gap
		}
	}
	tc.frames = append(tc.frames, frame)
	return false
}

func describePacket(p vl1.Packet) string {
	switch p.Verb() {
	case vl1.VerbOK:
		if verb, _, _, err := vl1.DecodeOK(p); err == nil {
			return fmt.Sprintf("OK(%v)", verb)
		}
	case vl1.VerbRendezvous:
		if m, err := vl1.DecodeRendezvous(p); err == nil {
			return fmt.Sprintf("RENDEZVOUS(%v)", m.Endpoint)
		}
	}
	return p.Verb().String()
}

func (tc *trace) notice(n client.Notice) {
	peer, at := tc.peerName(n.Peer), tc.endpointName(n.At)
	switch n.Kind {
	case client.Learned:
		tc.tr.printf("  learns a path to %s at %s", peer, at)
	case client.Redirected:
		tc.tr.printf("  is redirected by %s to %s, with priority %d", peer, at, n.Value)
	case client.PathsReset:
		tc.tr.printf("  is reset by %s", peer)
	case client.PushRefused:
		tc.tr.printf("  refuses a push of %s: too many", peer)
	case client.EndpointRefused:
		tc.tr.printf("  refuses %s as an endpoint of %s", at, peer)
	case client.Denied:
		tc.tr.printf("  is refused its configuration by %s", peer)
	}
}

func (tc *trace) peerName(a vl1.Address) string {
	for _, w := range tc.tr.fleet.clusters() {
		if w.root().Address == a {
			return w.name
		}
	}
	for _, n := range tc.tr.nodes {
		if n.home.Address() == a {
			return n.Name
		}
	}
	return a.String()
}

func (tc *trace) endpointName(at netip.AddrPort) string {
	if !at.IsValid() {
		return "no endpoint"
	}
	tc.tr.Lock()
	defer tc.tr.Unlock()
	if site := tc.tr.siteOf(at); site != nil && site.server != nil {
		return fmt.Sprintf("%s (%v)", site.server.Name, at)
	}
	return at.String()
}

// observe prints the view of each member that has changed. tc may be nil.
func (tc *trace) observe() {
	if tc == nil {
		return
	}
	for i, server := range tc.tr.servers {
		view := "does not run"
		if l := server.host.running(); l != nil {
			view = tc.viewOf(l)
		}
		if view != tc.views[i] {
			tc.views[i] = view
			tc.tr.printf("  %s %s", server.Name, view)
		}
	}
	if paths := tc.pathsToRoots(); paths != tc.paths {
		tc.paths = paths
		tc.tr.printf("  has the paths%s", paths)
	}
}

// pathsToRoots describes the paths among which the device chooses.
func (tc *trace) pathsToRoots() string {
	if tc.home == nil {
		return ""
	}
	var all []client.PathInfo
	tc.home.Inspect(func(device *client.Client, now int64) {
		if device != nil {
			all = slices.Concat(device.Paths(tc.tr.fleet.root().Address, now), device.Paths(tc.tr.fleet.bob.root().Address, now))
		}
	})
	var text strings.Builder
	for _, p := range all {
		fmt.Fprintf(&text, "; %s from socket %d, priority %d, %d ms", tc.endpointName(p.Endpoint), p.Socket, p.Priority, p.Latency)
		if p.Chosen {
			text.WriteString(", chosen")
		}
	}
	return strings.TrimPrefix(text.String(), ";")
}

// viewOf returns where a member has the device: in its copy of the log, and in its session.
func (tc *trace) viewOf(l *incarnation) string {
	var text strings.Builder
	var record table.Record
	state := l.Cluster.View().State()
	l.Cluster.View().Peer(tc.device, &record)
	text.WriteString("has it in the log")
	for i, family := range []string{"IPv4", "IPv6"} {
		member := "nobody"
		if id, isAttached := state.Attached(&record, i == 1); isAttached {
			member = state.MemberName(id)
		}
		fmt.Fprintf(&text, " at %s for %s,", member, family)
	}
	if record.Handoff.Target != 0 {
		fmt.Fprintf(&text, " on its way to %s,", state.MemberName(record.Handoff.Target))
	}
	if resets := l.Root.Resets(tc.device); len(resets) > 0 {
		last := resets[0]
		fmt.Fprintf(&text, " has last wanted a reset at %s for %s,", last.At.Format(faults.ClockFormat), last.Reason)
	}
	session, _ := l.Root.Peer(tc.device)
	if len(session.Paths) == 0 {
		text.WriteString(" and has no path")
	} else {
		text.WriteString(" and has the paths")
	}
	for _, path := range session.Paths {
		fmt.Fprintf(&text, " %v", path.Endpoint)
		switch {
		case path.Preferred:
			text.WriteString(" (relays use it)")
		case !path.Confirmed:
			text.WriteString(" (not confirmed)")
		}
	}
	return text.String()
}
