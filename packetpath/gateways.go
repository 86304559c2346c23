package packetpath

import (
	"encoding/binary"
	"time"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// This file has what the controller needs to switch devices between gateways: probes, and the reports of devices.

// ReportReceiver is implemented by a [NetworkController] that reads what devices tell about themselves. Workers call its methods, so they
// must not block or retain a packet.
type ReportReceiver interface {
	// Configured takes the confirmation that a device has applied a pushed configuration, by the ID of that update.
	Configured(device vl1.Address, network vl2.NetworkID, update uint64)
	// Addressed takes a PUSH_DIRECT_PATHS, in which a device lists the addresses of its interfaces.
	Addressed(device vl1.Address, p vl1.Packet)
}

// confirmationLen is the size of the body with which clients confirm a configuration. They call that message an answer to an ECHO.
const confirmationLen = 16

// noteConfirmation passes an authentic OK to the controller if it confirms a configuration.
func (w *worker) noteConfirmation(device vl1.Address, p vl1.Packet) {
	inRe, _, body, err := vl1.DecodeOK(p)
	if err == nil && inRe == vl1.VerbEcho && len(body) == confirmationLen && w.root.reports != nil {
		w.root.reports.Configured(device, vl2.NetworkID(binary.BigEndian.Uint64(body)), binary.BigEndian.Uint64(body[8:]))
	}
}

// NoteConfirmation takes an authentic OK of a device of the upstream, which may confirm a configuration.
func (w Wire) NoteConfirmation(p vl1.Packet) { w.w.noteConfirmation(p.Source(), p) }

func (w *worker) noteAddresses(device vl1.Address, p vl1.Packet) {
	if w.root.reports != nil {
		w.root.reports.Addressed(device, p)
	}
}

// Probe sends an ECHO to a device if this member serves it or is its standby, and reports whether it has. The device learns no path from
// that. [Root.Silence] shows the answer. A standby whose probes get no answer also asks for a new path, each second.
func (m *Messenger) Probe(device vl1.Address) (sent bool) {
	w := m.w
	w.begin()
	s := w.root.sessionOrParked(device)
	if s == nil || w.root.fenced.Load() {
		return false
	}
	s.marks.set(markKeepsStandby, true)
	if sb := s.standby.Load(); sb != nil && !sb.reachesPeer() && w.now-sb.asked.Load() >= proveEvery {
		w.askToOpen(s, sb) // keepStandbyOpen would not, because probes keep the path from getting cold
	}
	if at := w.root.standbyPath(device); at != nil {
		w.echoAsRelayed(s, at)
		return true
	}
	if _, other := w.elsewhere(device, s); other {
		return false
	}
	for _, v6 := range [2]bool{false, true} {
		if at := live(s.family(v6), w.now); at != nil && !s.away(at.addr.Addr(), w.now) {
			p := w.challengePacket(s)
			p.SetHops(1)
			w.seal(at.origin, s, p)
			sent = true
		}
	}
	return sent
}

// RenewStandby tells the standby of a device to ask for a new path at once. It does nothing unless this member serves the device.
func (m *Messenger) RenewStandby(device vl1.Address) {
	w := m.w
	w.begin()
	if s := w.root.sessions.get(device); s != nil {
		w.notifyStandby(s, s.route(w.now), kindStandbyAgain)
	}
}

// Silence returns the time since the last authentic packet of a device at this member. It returns false if there was none.
func (r *Root) Silence(device vl1.Address) (time.Duration, bool) {
	if s := r.sessions.get(device); s != nil {
		return time.Duration(r.clock()-s.heard.Load()) * time.Millisecond, true
	}
	if p := r.parked.get(device); p != nil {
		return time.Duration(msSince(&p.heard, r.clock())) * time.Millisecond, true
	}
	return 0, false
}

// HeardLately returns up to n devices that were not silent for longer than a keep-alive takes.
func (r *Root) HeardLately(n int) (devices []vl1.Address) {
	now, seen := r.clock(), 0
	for shard := 0; shard < sessionShards && len(devices) < n && seen < rollScan; shard++ {
		r.sessions.each(shard, func(s *session) {
			seen++
			if len(devices) < n && now-s.heard.Load() < rollFresh && !s.isProbe() {
				devices = append(devices, s.id.Address)
			}
		})
	}
	return devices
}
