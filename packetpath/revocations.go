package packetpath

import (
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// PushRevocations sends a NETWORK_CREDENTIALS of a controller on every path that a device may be using. The preferred path is not enough:
// after a restart of the client, it can be a port of the old process. asked is the device's last request to this member, or nil. The
// result is false if no path leads to the device.
func (m *Messenger) PushRevocations(controller, device vl1.Address, asked *NetworkRequest, payload []byte) bool {
	return m.pushOnAllPaths(controller, device, asked, vl1.VerbNetworkCredentials, payload)
}

// AskForReceipt sends an ECHO on the paths of [Messenger.PushRevocations]. If the payload is a network ID and eight more bytes, the answer
// goes to [ReportReceiver.Configured].
func (m *Messenger) AskForReceipt(controller, device vl1.Address, asked *NetworkRequest, payload []byte) bool {
	return m.pushOnAllPaths(controller, device, asked, vl1.VerbEcho, payload)
}

// MayHaveStarted reports whether a device has just sent a HELLO, as a client does when it starts. agoMS is the age of that HELLO, and up
// to a second too high. Any goroutine may call it.
func (r *Root) MayHaveStarted(device vl1.Address) (agoMS int64, ok bool) {
	const within = timing.Tick + 2*timing.Second // a client looks at its networks in each tick
	s := r.shared.Sessions.Get(device)
	if s == nil {
		return 0, false
	}
	agoMS = r.shared.Clock() - s.Recovery.HelloMs()
	return agoMS, agoMS < within
}

func (m *Messenger) pushOnAllPaths(controller, device vl1.Address, asked *NetworkRequest, verb vl1.Verb, payload []byte) bool {
	w := m.w
	w.begin()
	if w.Fenced.Load() {
		return false
	}
	packet := func() vl1.Packet {
		return append(w.PacketFrom(controller, device, verb), payload...)
	}
	if asked != nil && asked.upstream {
		return m.reply(asked, packet()) || m.push(controller, device, packet)
	}
	s := w.Sessions.Get(device)
	if s != nil && w.root.upstreamOf(device) == nil && w.sendOnPathsInUse(controller, s, asked, packet) {
		if verb == vl1.VerbNetworkCredentials && controller == w.Self.Address {
			s.Told.Store(uint32(w.Now))
		}
		if _, other := w.Elsewhere(device, s); other && controller == w.Self.Address {
			m.sendThroughItsMember(s, packet())
		}
		return true
	}
	if asked != nil && asked.to != nil { // a hosted identity also answers devices of other members
		return w.sendToDevice(asked.to, s, packet())
	}
	if asked != nil && asked.session != nil && asked.session.Route(w.Now) == nil {
		return m.sendThroughItsMember(asked.session, packet())
	}
	return m.push(controller, device, packet)
}

// sendOnPathsInUse sends a copy of a packet on each of [session.Session.PathsInUse], and reports whether there was one.
func (w *worker) sendOnPathsInUse(controller vl1.Address, s *session.Session, asked *NetworkRequest, packet func() vl1.Packet) bool {
	var askedFrom session.Origin
	if asked != nil {
		askedFrom = asked.from
	} else if _, other := w.Elsewhere(s.ID.Address, s); other {
		return false
	}
	var space [session.MaxPaths]*session.Path
	paths := s.PathsInUse(space[:0], askedFrom, w.Now)
	if len(paths) == 0 {
		return false
	}
	key := &s.Key
	if controller != w.Self.Address {
		c := w.contactOf(controller, s.ID)
		if c == nil {
			return false
		}
		w.dropOldPath(c, paths[0])
		key = &c.key
	}
	for _, at := range paths {
		p := packet()
		p.SetHops(1) // the client learns no path from it, so it does not disturb a handoff
		w.SealWith(at.Origin, key, w.SuiteFor(s), p)
	}
	return true
}

// reserveFor is how long, in ms, a controller may take to follow a configuration with revocations.
const reserveFor = 300

// ReserveCredentials holds back the credentials of services for a moment after a request. A client that has just started needs both those
// and the revocations, but accepts only one packet a second. Any goroutine may call it.
func (r *Root) ReserveCredentials(q *NetworkRequest) {
	if q.session == nil || q.Controller != r.shared.Self.Address {
		return
	}
	if now := r.shared.Clock(); !q.session.Shown(now) {
		q.session.Told.Store(uint32(now + reserveFor - session.ShowEvery))
	}
}
