package packetpath

import "github.com/rootd/rootd/transport/vl1"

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

// FollowsHello reports whether the device of a request has sent a HELLO just before it, as a client does when it starts. Any goroutine
// may call it.
func (r *Root) FollowsHello(q *NetworkRequest) bool {
	const within = 7000 // ms; a client looks at its networks every five seconds
	s := r.sessions.get(q.Device.Address)
	return s != nil && r.clock()-s.reach.HelloMs() < within
}

func (m *Messenger) pushOnAllPaths(controller, device vl1.Address, asked *NetworkRequest, verb vl1.Verb, payload []byte) bool {
	w := m.w
	w.begin()
	if w.root.fenced.Load() {
		return false
	}
	packet := func() vl1.Packet {
		return append(w.packetFrom(controller, device, verb), payload...)
	}
	if asked != nil && asked.upstream {
		return m.reply(asked, packet()) || m.push(controller, device, packet)
	}
	s := w.root.sessions.get(device)
	if s != nil && w.root.upstreamOf(device) == nil && w.sendOnPathsInUse(controller, s, asked, packet) {
		if verb == vl1.VerbNetworkCredentials && controller == w.root.self.Address {
			s.told.Store(uint32(w.now))
		}
		if _, other := w.elsewhere(device, s); other && controller == w.root.self.Address {
			m.sendThroughItsMember(s, packet())
		}
		return true
	}
	if asked != nil && asked.to != nil { // a hosted identity also answers devices of other members
		return w.sendToDevice(asked.to, s, packet())
	}
	if asked != nil && asked.session != nil && asked.session.route(w.now) == nil {
		return m.sendThroughItsMember(asked.session, packet())
	}
	return m.push(controller, device, packet)
}

// sendOnPathsInUse sends a copy of a packet on each of [session.pathsInUse], and reports whether there was one.
func (w *worker) sendOnPathsInUse(controller vl1.Address, s *session, asked *NetworkRequest, packet func() vl1.Packet) bool {
	var askedFrom origin
	if asked != nil {
		askedFrom = asked.from
	} else if _, other := w.elsewhere(s.id.Address, s); other {
		return false
	}
	var space [maxPaths]*path
	paths := s.pathsInUse(space[:0], askedFrom, w.now)
	if len(paths) == 0 {
		return false
	}
	key := &s.key
	if controller != w.root.self.Address {
		c := w.contactOf(controller, s.id)
		if c == nil {
			return false
		}
		w.dropOldPath(c, paths[0])
		key = &c.key
	}
	for _, at := range paths {
		p := packet()
		p.SetHops(1) // the client learns no path from it, so it does not disturb a handoff
		w.sealWith(at.origin, key, w.suiteFor(s), p)
	}
	return true
}

// pathsInUse appends the confirmed paths that the peer may be using: the preferred one, those that it has used since, and the one of its
// request.
func (s *session) pathsInUse(paths []*path, asked origin, now int64) []*path {
	route := s.route(now)
	if route == nil {
		return paths
	}
	since := route.heard.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.paths {
		if p.confirmed.Load() && (p.heard.Load() >= since || p.origin == asked) {
			paths = append(paths, p)
		}
	}
	return paths
}

// reserveFor is how long, in ms, a controller may take to follow a configuration with revocations.
const reserveFor = 300

// ReserveCredentials holds back the credentials of services for a moment after a request. A client that has just started needs both those
// and the revocations, but accepts only one packet a second. Any goroutine may call it.
func (r *Root) ReserveCredentials(q *NetworkRequest) {
	if q.session == nil || q.Controller != r.self.Address {
		return
	}
	if now := r.clock(); !q.session.shown(now) {
		q.session.told.Store(uint32(now + reserveFor - showEvery))
	}
}
