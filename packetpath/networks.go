package packetpath

import (
	"context"
	"encoding/binary"
	"net/netip"

	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// NetworkController answers devices that ask for the configuration of a network.
type NetworkController interface {
	// Asked takes a request that a device sent. Workers call it, so it must not block. It may drop the request: devices ask again.
	Asked(q *NetworkRequest)
	// Serve answers requests until ctx ends.
	Serve(ctx context.Context, root *Root)
}

// SetController makes the root a controller of networks. Call it before [Root.Run], which runs the controller, too.
func (r *Root) SetController(c NetworkController) {
	r.controller = c
	r.credentials, _ = c.(CredentialsReceiver)
	r.reports, _ = c.(ReportReceiver)
}

// CredentialsReceiver is implemented by a [NetworkController] that reads the credentials that devices send to it.
type CredentialsReceiver interface {
	// Presented takes the payload of an authentic NETWORK_CREDENTIALS. Workers call it, so it must not block or retain the payload.
	Presented(device vl1.Address, payload []byte)
}

func (w *worker) presented(device vl1.Address, p vl1.Packet) {
	if w.root.credentials != nil {
		w.root.credentials.Presented(device, p.Payload())
	}
}

// Fenced reports whether the root is silent: see [Root.Fence].
func (r *Root) Fenced() bool { return r.shared.Fenced.Load() }

// NetworkRequest is an authentic request for the configuration of a network. It shares no memory with the packet.
type NetworkRequest struct {
	vl2.Request
	Device vl1.Identity
	Source netip.Addr // where it came from
	Direct bool       // nothing has relayed it, so Source is the address of the device
	// Controller is the address that it was sent to: the root's, or that of a hosted identity.
	Controller vl1.Address

	upstream bool             // the device is served by the [Upstream]
	to       *contact         // nil: it was sent to the root
	id       uint64           // packet ID
	session  *session.Session // nil: another member serves the device
	from     session.Origin
	budget   int // bytes that may go back to from
}

// The limit of requests per second from one endpoint. A device asks for all its networks at once, and then once a minute.
const (
	configRate  = 20
	configBurst = 200
)

// networkConfig hands a request to the controller.
func (w *worker) networkConfig(s *session.Session, p vl1.Packet, from session.Origin) {
	r := w.root
	if r.controller == nil {
		w.refuseConfig(s, p, from, vl1.ErrorUnsupported) // this root is not a controller
		return
	}
	if !r.configs.Take(from.Addr, w.Now, 1) {
		w.Inc(ConfigLimited)
		w.LimitedAt(LimitConfigRequests, from)
		return
	}
	w.ask(p, &NetworkRequest{Device: s.ID, Controller: w.Self.Address, session: s, from: from})
}

func (w *worker) ask(p vl1.Packet, q *NetworkRequest) {
	var err error
	if q.Request, err = vl2.DecodeRequest(p.Payload()); err != nil {
		w.Inc(BadPacket)
		return
	}
	q.Metadata = nil // it is in the packet's memory
	q.Source, q.id, q.budget = q.from.Addr.Addr(), p.ID(), w.TakeBudget()
	q.Direct = p.Hops() == 0
	w.root.controller.Asked(q)
}

// Messenger sends packets of controllers and services to devices. It belongs to one goroutine. Packets may be buffered until Flush.
type Messenger struct {
	w      *worker
	agreed map[vl1.Address]*contact // see agree
}

// NewMessenger returns a messenger.
func (r *Root) NewMessenger() *Messenger { return &Messenger{w: r.newWorker(0)} }

// Flush sends the buffered packets.
func (m *Messenger) Flush() { m.w.end() }

// Answer sends an OK with a payload to the device that asked, compressed. It returns false if no confirmed path leads there.
func (m *Messenger) Answer(q *NetworkRequest, payload []byte) bool {
	m.w.begin()
	p := m.w.PacketFrom(q.Controller, q.Device.Address, vl1.VerbOK)
	p = binary.BigEndian.AppendUint64(append(p, byte(vl1.VerbNetworkConfigRequest)), q.id)
	return m.reply(q, vl1.Compress(append(p, payload...), m.w.plain))
}

// Refuse answers a request with an error.
func (m *Messenger) Refuse(q *NetworkRequest, code vl1.ErrorCode) bool {
	m.w.begin()
	m.w.Inc(ConfigRefused)
	return m.reply(q, vl1.AppendError(m.w.PacketFrom(q.Controller, q.Device.Address, vl1.VerbError), refusal(q.Network, q.id, code)))
}

// RequireSignIn answers a request with the page at which the user of the device signs in.
func (m *Messenger) RequireSignIn(q *NetworkRequest, page string) bool {
	m.w.begin()
	m.w.Inc(ConfigRefused)
	return m.reply(q, vl1.AppendError(m.w.PacketFrom(q.Controller, q.Device.Address, vl1.VerbError), signInRequired(q.Network, q.id, page)))
}

// PushSignIn is [Messenger.RequireSignIn] without a request.
func (m *Messenger) PushSignIn(device vl1.Address, network vl2.NetworkID, page string) bool {
	controller := network.Controller()
	return m.push(controller, device, func() vl1.Packet {
		return vl1.AppendError(m.w.PacketFrom(controller, device, vl1.VerbError), signInRequired(network, 0, page))
	})
}

// signInRequired uses version 0, in which the client only shows the page. Builds without single sign-on understand it, too.
func signInRequired(network vl2.NetworkID, inRe uint64, page string) *vl1.ErrorMessage {
	m, data := refusal(network, inRe, vl1.ErrorNeedsAuthentication), vl2.Dictionary(nil).AppendUint("aV", 0).AppendText("aU", page)
	m.Payload = append(binary.BigEndian.AppendUint16(m.Payload, uint16(len(data))), data...)
	return m
}

func refusal(network vl2.NetworkID, inRe uint64, code vl1.ErrorCode) *vl1.ErrorMessage {
	return &vl1.ErrorMessage{InRe: vl1.VerbNetworkConfigRequest, InReID: inRe, Code: code, Payload: binary.BigEndian.AppendUint64(nil, uint64(network))}
}

func (m *Messenger) reply(q *NetworkRequest, p vl1.Packet) bool {
	w := m.w
	if q.upstream {
		u := w.root.upstream.Load()
		return u != nil && !w.Fenced.Load() && (*u).Answer(Wire{w}, p, Origin{q.from})
	}
	if q.to != nil {
		w.Budget = q.budget
		return !w.Fenced.Load() && w.reply(q.to, q.from, p)
	}
	to := q.from
	if len(p) > q.budget { // the request came by a path that is not confirmed, or through another root
		at := q.session.Route(w.Now)
		if _, other := w.Elsewhere(q.Device.Address, q.session); at == nil || other {
			return m.sendThroughItsMember(q.session, p)
		}
		to = at.Origin
	}
	return m.send(q.session, to, p)
}

// sendThroughItsMember sends to a device that another member has. Another root passes a request to any member, and a path that the
// device has had there may lead to a port of its former process.
func (m *Messenger) sendThroughItsMember(s *session.Session, p vl1.Packet) bool {
	w := m.w
	member, other := w.Elsewhere(s.ID.Address, s)
	if !other || w.Fenced.Load() {
		w.Inc(UnconfirmedWithheld)
		return false
	}
	return w.sendAcross(member, &s.Key, w.SuiteFor(s), p)
}

func (m *Messenger) send(s *session.Session, to session.Origin, p vl1.Packet) bool {
	return !m.w.Fenced.Load() && m.w.Seal(to, s, p) != 0
}

// sendUnasked sends a packet that answers no request on this path. If the log does not have the device here, the packet counts as relayed,
// so that the client does not return to the path: this member may have given the device up because it no longer receives.
func (m *Messenger) sendUnasked(s *session.Session, at *session.Path, p vl1.Packet) bool {
	if w := m.w; w.Link != nil && !w.AttachedHere(s, at.IsIPv6()) {
		p.SetHops(1)
	} else {
		at.Acked.Store(uint32(w.Now))
	}
	return m.send(s, at.Origin, p)
}

// Reaches reports whether a device is attached here, so that Push and PushRefusal reach it. Any goroutine may call it.
func (r *Root) Reaches(device vl1.Address) bool {
	if u := r.upstreamOf(device); u != nil {
		return u.Reaches(device)
	}
	s := r.shared.Sessions.Get(device)
	return s != nil && s.Route(r.shared.Clock()) != nil
}

// GotCredentials reports whether a device got credentials or revocations from the root so recently that it would drop more. Any goroutine may call
// it.
func (r *Root) GotCredentials(device vl1.Address) bool {
	if u := r.upstreamOf(device); u != nil {
		return u.GotCredentials(device, r.shared.Clock())
	}
	s := r.shared.Sessions.Get(device)
	return s != nil && s.Shown(r.shared.Clock())
}

// Push sends a packet of a controller to a device that did not ask. It returns false if the device is not attached here.
func (m *Messenger) Push(controller, device vl1.Address, verb vl1.Verb, payload []byte) bool {
	return m.push(controller, device, func() vl1.Packet { return append(m.w.PacketFrom(controller, device, verb), payload...) })
}

// PushWithID is [Messenger.Push], and returns the ID that the device sees on the packet. The packet leaves with a later call or with Flush,
// so the caller can prepare for an answer. It sends nothing to a device of the upstream.
func (m *Messenger) PushWithID(controller, device vl1.Address, verb vl1.Verb, payload []byte) (id uint64, ok bool) {
	var p vl1.Packet
	build := func() vl1.Packet {
		p = append(m.w.PacketFrom(controller, device, verb), payload...)
		return p
	}
	if m.w.root.upstreamOf(device) != nil || !m.push(controller, device, build) {
		return 0, false
	}
	return p.ID(), true // it is sealed in place, and AES replaces the ID
}

// IsElsewhere reports whether the requests of a device go to another member, as far as the log shows. Push may still reach the device,
// because a client answers its former member, too.
func (m *Messenger) IsElsewhere(device vl1.Address) bool {
	w := m.w
	w.begin()
	s := w.Sessions.Get(device)
	if s == nil || w.root.upstreamOf(device) != nil || w.AttachedHere(s, false) || w.AttachedHere(s, true) {
		return false
	}
	_, other := w.Elsewhere(device, nil)
	return other
}

// Ask sends an ECHO to a device that is attached here, unless it got one a moment ago.
func (m *Messenger) Ask(device vl1.Address) {
	m.w.begin()
	if s := m.w.Sessions.Get(device); s != nil {
		if at := s.Route(m.w.Now); at != nil {
			m.w.RepeatChallenge(s, at)
		}
	}
}

// PushRefusal notifies a device, without a request, that it is not in a network.
func (m *Messenger) PushRefusal(device vl1.Address, network vl2.NetworkID, code vl1.ErrorCode) bool {
	controller := network.Controller()
	return m.push(controller, device, func() vl1.Packet {
		return vl1.AppendError(m.w.PacketFrom(controller, device, vl1.VerbError), refusal(network, 0, code))
	})
}

func (m *Messenger) push(controller, device vl1.Address, packet func() vl1.Packet) bool {
	w := m.w
	w.begin()
	if u := w.root.upstreamOf(device); u != nil {
		return !w.Fenced.Load() && u.Push(Wire{w}, packet())
	}
	s := w.Sessions.Get(device)
	if s == nil {
		return false
	}
	at := s.Route(w.Now)
	if at == nil {
		return false
	}
	if _, other := w.Elsewhere(device, s); other {
		return false
	}
	if controller == w.Self.Address {
		p := packet()
		if p.Verb() == vl1.VerbNetworkCredentials {
			s.Told.Store(uint32(w.Now))
		}
		return m.sendUnasked(s, at, p)
	}
	c := w.contactOf(controller, s.ID)
	if c == nil || w.Fenced.Load() {
		return false
	}
	w.dropOldPath(c, at)
	w.sealHosted(c, s, at.Origin, packet())
	return true
}
