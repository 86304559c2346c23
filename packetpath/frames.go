package packetpath

import (
	"context"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// NetworkServices handles the packets that devices send to the root inside their networks: frames, credentials, and related errors.
type NetworkServices interface {
	// Received takes an authentic packet. Workers call it, so it must not block. It must not retain the payload.
	Received(device vl1.Identity, back ReturnPath, verb vl1.Verb, payload []byte)
	// FromMember takes a message that another member sent with [Messenger.Member]. It must not block or retain b.
	FromMember(b []byte)
	// Serve runs the services until ctx ends. The sockets stay open until it returns.
	Serve(ctx context.Context, root *Root)
}

// SetServices makes the root a member of networks. Call it before [Root.Run], which runs the services, too.
func (r *Root) SetServices(s NetworkServices) { r.services, r.groups.HasServices = s, s != nil }

// ReturnPath is where a packet came from. Replies need it if the device reaches this root only through another root.
type ReturnPath struct {
	from    session.Origin
	relayed bool
}

func (w *worker) toServices(s *session.Session, at *session.Path, p vl1.Packet, from session.Origin) {
	if w.root.services == nil || (at != nil && !at.Confirmed.Load()) {
		w.Inc(Ignored)
		return
	}
	w.root.services.Received(s.ID, ReturnPath{from, at == nil}, p.Verb(), p.Payload())
}

// ToDevice sends a packet of the root to a device: on its path, through the member that serves it, or else along back. It returns false if there
// is no route, or if the device would drop credentials now.
func (m *Messenger) ToDevice(device *vl1.Identity, back ReturnPath, verb vl1.Verb, payload []byte) bool {
	w := m.w
	w.begin()
	if w.Fenced.Load() {
		return false
	}
	if u := w.root.upstreamOf(device.Address); u != nil {
		return u.Answer(Wire{w}, append(w.Packet(device.Address, verb), payload...), Origin{back.from})
	}
	s := w.Sessions.Get(device.Address)
	if to, other := w.Elsewhere(device.Address, s); other {
		c := contact{device: *device}
		if s != nil && s.ID == *device {
			c.key = s.Key
		} else if !m.agree(&c) {
			return false
		}
		return w.sendAcross(to, &c.key, w.SuiteFor(s), append(w.Packet(device.Address, verb), payload...))
	}
	if s == nil {
		return false
	}
	if verb == vl1.VerbNetworkCredentials {
		if s.Shown(w.Now) {
			return false
		}
		s.Told.Store(uint32(w.Now))
	}
	if at := s.Route(w.Now); at != nil {
		return m.sendUnasked(s, at, append(w.Packet(device.Address, verb), payload...))
	}
	return back.relayed && w.FromRoot(back.from) && w.Seal(back.from, s, append(w.Packet(device.Address, verb), payload...)) != 0
}

// maxAgreed limits how many keys a messenger caches for devices of other members.
const maxAgreed = 4096

// agree sets the shared key for a device that has no session at this member.
func (m *Messenger) agree(c *contact) bool {
	if a, ok := m.agreed[c.device.Address]; ok && a.device == c.device {
		c.key = a.key
		return true
	}
	var err error
	c.key, err = m.w.Self.Agree(&c.device.Key)
	if err != nil {
		return false
	}
	if m.agreed == nil || len(m.agreed) >= maxAgreed {
		m.agreed = map[vl1.Address]*contact{}
	}
	m.agreed[c.device.Address] = &contact{device: c.device, key: c.key}
	return true
}

// Member sends up to 10 KiB to the services of another member. It may get lost.
func (m *Messenger) Member(to table.MemberID, b []byte) bool {
	return m.w.Link != nil && m.w.Link.Send(uint16(to), 0, b) == nil
}
