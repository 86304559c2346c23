package packetpath

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// The log can close the root to some devices: see [fsm.Access]. The root relays nothing from or to a refused device, does not introduce it,
// and does not report it to the log. It still answers these packets from it:
//
//   - WHOIS.
//   - HELLO and ECHO. A client without an answer repeats its HELLO from each socket every five seconds. With one, current clients are
//     silent for almost four minutes.
//   - Requests for the configuration of a network, if the root is open to devices of networks: a device must ask before it can be authorized.
//
// Each worker reads the access rules once per batch, so a change applies from the next batch on.

const (
	// readmitEvery is how often, in ms, the maintenance loop looks for refused devices that are allowed now.
	readmitEvery = 300
	// relaysNow is how long, in ms, a device counts as relaying after the last packet that was relayed to it.
	relaysNow = 60_000
)

// access is what a root remembers about devices that the log refuses. The zero value is ready.
type access struct {
	senders senders

	refused sync.Map // *session to nil: devices that sent something and were refused
	count   atomic.Int64
	more    atomic.Bool // refused has grown since the maintenance loop looked at it

	// The rules against which the devices in refused were last checked, and when. The maintenance loop owns these fields.
	compared fsm.AccessVersion
	at       int64
}

// isMoon reports whether a device is the root of a moon that this member serves to clients.
func (r *Root) isMoon(a vl1.Address) bool {
	for _, m := range r.moons {
		w, _, err := vl1.DecodeWorld(m.Raw)
		if err == nil && slices.ContainsFunc(w.Roots, func(root vl1.Root) bool { return root.Identity.Address == a }) {
			return true
		}
	}
	return false
}

// relayRate returns how many bytes per second the root relays to a device; 0: no limit.
func (w *worker) relayRate(to vl1.Address) float64 {
	rate := w.Limits.RelayTo
	if w.GuestRate == 0 || (rate != 0 && rate < w.GuestRate) || w.Verdict(to)&core.IsGuest == 0 {
		return rate
	}
	return w.GuestRate
}

// blocksRelay reports whether a packet to another device must not be relayed, because its sender or its receiver is refused.
func (w *worker) blocksRelay(b []byte, hopByte int, from session.Origin) bool {
	if !w.Guard.Restricts() {
		return false
	}
	a := &w.root.access
	to, source := vl1.AddressFrom(b[8:]), vl1.Address(0)
	switch {
	case hopByte == headHops:
		source = vl1.Packet(b).Source()
		if b[hopByte]&7 == 0 {
			a.senders.note(from.Addr, source)
		}
	case b[hopByte]&7 == 0:
		source = a.senders.of(from.Addr)
	}
	refused := source != 0 && w.Refuses(source)
	if refused {
		if s := w.Sessions.Get(source); s != nil {
			w.refuse(s)
		}
	}
	if !refused && !w.Refuses(to) {
		return false
	}
	w.Inc(AccessRefused)
	return true
}

// refuse remembers a refused device, so that it is counted, and reported to the log as soon as it is allowed.
func (w *worker) refuse(s *session.Session) {
	a := &w.root.access
	if _, known := a.refused.Load(s); known || s.IsProbe() {
		return
	}
	if _, known := a.refused.LoadOrStore(s, nil); !known {
		a.count.Add(1)
		a.more.Store(true)
	}
}

func (a *access) forget(s *session.Session) {
	if _, known := a.refused.LoadAndDelete(s); known {
		a.count.Add(-1)
	}
}

// refusedVerb handles an authentic packet of a refused device.
func (w *worker) refusedVerb(s *session.Session, at *session.Path, p vl1.Packet, from session.Origin) {
	switch p.Verb() {
	case vl1.VerbHello, vl1.VerbOK, vl1.VerbWhois, vl1.VerbEcho, vl1.VerbNop:
		w.verb(s, at, p, from)
	case vl1.VerbNetworkConfigRequest:
		if w.mayAsk(s.ID.Address) {
			w.verb(s, at, p, from)
			break
		}
		w.refuseConfig(s, p, from, vl1.ErrorAccessDenied)
	default:
		w.Inc(AccessRefused)
	}
	w.refuse(s)
	if at != nil && !at.Confirmed.Load() {
		w.Challenge(s, at)
	}
}

// mayAsk reports whether a device may ask a controller for the configuration of a network, and counts the request if not.
func (w *worker) mayAsk(a vl1.Address) bool {
	if !w.Refuses(a) || w.Guard.MayAskController(a) {
		return true
	}
	w.Inc(AccessRefused)
	return false
}

// readmit reports devices to the log that were refused and are allowed now. Some clients send nothing for minutes, and other members relay
// only to devices that are in the log.
func (w *worker) readmit() {
	a, state := &w.root.access, w.View.State()
	if w.Now-a.at < readmitEvery || a.count.Load() == 0 {
		return
	}
	version := state.AccessVersion()
	if more := a.more.Swap(false); !more && a.compared == version {
		return
	}
	a.at, a.compared = w.Now, version
	a.refused.Range(func(k, _ any) bool {
		s := k.(*session.Session)
		if w.Refuses(s.ID.Address) {
			return true
		}
		a.forget(s)
		w.handoffs.PlaceAll(s)
		return true
	})
}

// Relaying returns the devices to which this member relayed something in the last minute, except those that are never refused.
func (r *Root) Relaying() (all []vl1.Address) {
	now := r.shared.Clock()
	for i := range session.Shards {
		r.shared.Sessions.Each(i, func(s *session.Session) {
			if s.Relay.IdleFor(now) < relaysNow && !r.isMoon(s.ID.Address) {
				all = append(all, s.ID.Address)
			}
		})
	}
	return all
}

// senders remembers which device sends from an endpoint, because only the first fragment of a packet contains its sender. Endpoints may
// share a slot; then the last one counts.
type senders struct {
	slots [1 << 14]atomic.Uint64 // address, then 24 bits of the hash of the endpoint
}

func (t *senders) slot(e netip.AddrPort) (*atomic.Uint64, uint64) {
	key := limiter.EndpointKey(e)
	h := session.HashAddress(vl1.Address(session.HashAddress(vl1.Address(key[0]^key[1])) ^ key[2]))
	return &t.slots[h%uint64(len(t.slots))], h >> 40
}

func (t *senders) note(e netip.AddrPort, a vl1.Address) {
	slot, tag := t.slot(e)
	if word := uint64(a)<<24 | tag; slot.Load() != word {
		slot.Store(word)
	}
}

// of returns 0 for an unknown endpoint.
func (t *senders) of(e netip.AddrPort) vl1.Address {
	slot, tag := t.slot(e)
	if word := slot.Load(); word&(1<<24-1) == tag {
		return vl1.Address(word >> 24)
	}
	return 0
}
