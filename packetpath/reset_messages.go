package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/vl1"
)

// This file brings a sign to the member that can reset the device.

// reasonsLevel is the first feature level whose members tell each other the reason for a reset.
const reasonsLevel = 7

// reportToMember reports a sign to the member that serves a device.
func (w *worker) reportToMember(why reset.Reason, device vl1.Address) {
	s := w.root.sessions.get(device)
	if member, ok := w.elsewhere(device, s); ok {
		w.notifyReset(member, device, why)
	} else if s != nil {
		w.root.reportSign(why, s, nil)
	}
}

func (w *worker) notifyReset(member table.MemberID, device vl1.Address, why reset.Reason) {
	if w.root.view.State().Feature() < reasonsLevel {
		w.notifyAbout(member, kindRetest, peerFamily{peer: device})
		return
	}
	w.notify(member, kindReset, append(device.Append(w.message[:0]), byte(why)))
}

// resetFromMember handles a kindReset.
func (w *worker) resetFromMember(b []byte) {
	if len(b) <= vl1.AddressLen {
		return
	}
	if s := w.root.sessions.get(vl1.AddressFrom(b)); s != nil {
		w.root.reportSign(reset.ReasonOf(b[vl1.AddressLen]), s, nil)
	}
}

// lostByMember handles a kindKnock. This member reaches the client in a family that it serves, or as its standby.
func (w *worker) lostByMember(s *session, v6 bool) {
	at := w.root.standbyPath(s.id.Address)
	if w.attachedHere(s, v6) {
		at = live(s.family(v6), w.now)
	}
	if at != nil {
		w.root.reportSign(reset.PathBroken, s, at)
	}
}
