package packetpath

import (
	"encoding/binary"
	"time"

	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/session"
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
	s := w.standbys.SessionOrParked(device)
	if s == nil || w.Fenced.Load() {
		return false
	}
	w.standbys.RegainPath(s)
	if at := w.standbys.Path(device); at != nil {
		w.EchoAsRelayed(s, at)
		return true
	}
	if _, other := w.Elsewhere(device, s); other {
		return false
	}
	for _, v6 := range [2]bool{false, true} {
		if at := session.Live(s.Family(v6), w.Now); at != nil && !s.Away(at.Addr.Addr(), w.Now) {
			p := w.ChallengePacket(s)
			p.SetHops(1)
			w.Seal(at.Origin, s, p)
			sent = true
		}
	}
	return sent
}

// RenewStandby tells the standby of a device to ask for a new path at once. It does nothing unless this member serves the device.
func (m *Messenger) RenewStandby(device vl1.Address) {
	w := m.w
	w.begin()
	if s := w.Sessions.Get(device); s != nil {
		w.standbys.Tell(s, s.Route(w.Now), core.KindStandbyAgain)
	}
}

// Silence returns the time since the last authentic packet of a device at this member. It returns false if there was none.
func (r *Root) Silence(device vl1.Address) (time.Duration, bool) {
	if s := r.shared.Sessions.Get(device); s != nil {
		return time.Duration(r.shared.Clock()-s.Heard.Load()) * time.Millisecond, true
	}
	ms, isParked := r.standbys.ParkedSilence(device)
	return time.Duration(ms) * time.Millisecond, isParked
}

// HeardLately returns up to n devices that were not silent for longer than a keep-alive takes.
func (r *Root) HeardLately(n int) (devices []vl1.Address) {
	now, seen := r.shared.Clock(), 0
	for shard := 0; shard < session.Shards && len(devices) < n && seen < rollScan; shard++ {
		r.shared.Sessions.Each(shard, func(s *session.Session) {
			seen++
			if len(devices) < n && now-s.Heard.Load() < rollFresh && !s.IsProbe() {
				devices = append(devices, s.ID.Address)
			}
		})
	}
	return devices
}
