package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/vl1"
)

// This file brings a sign to the member that can reset the device.

// reasonsLevel is the first feature level whose members tell each other the reason for a reset, and confirm such messages.
const reasonsLevel = 7

// reportToMember reports a sign to the member that serves a device.
func (w *worker) reportToMember(why reset.Reason, device vl1.Address) {
	s := w.root.sessions.get(device)
	if member, ok := w.elsewhere(device, s); ok {
		w.sendSign(member, reset.Sign{Device: device, Reason: why})
	} else if s != nil {
		w.root.reportSign(why, s, nil)
	}
}

func (w *worker) sendSign(to table.MemberID, sign reset.Sign) {
	switch {
	case w.root.view.State().Feature() >= reasonsLevel:
		w.root.signsOut.Add(to, sign)
		w.root.resets.Wake()
	case sign.Reason == reset.PathBroken:
		w.notifyAbout(to, kindKnock, peerFamily{sign.Device, sign.IsIPv6})
	default:
		w.notifyAbout(to, kindRetest, peerFamily{peer: sign.Device})
	}
}

// sendMessages sends the signs for other members that are due.
func (r *resetter) sendMessages() {
	for _, m := range r.w.root.signsOut.Due(r.w.now) {
		r.w.notify(m.To, kindSigns, m.Body)
	}
}

// signsFromMember handles a kindSigns.
func (w *worker) signsFromMember(from table.MemberID, body []byte) {
	receipt := reset.Receipt(body)
	if receipt == nil {
		return
	}
	w.notify(from, kindSignsReceipt, receipt)
	for sign := range reset.Signs(body) {
		w.takeSign(sign)
	}
}

// takeSign reports the sign of another member. If that one has lost the client, this one reaches it in a family that it serves, or as
// its standby.
func (w *worker) takeSign(sign reset.Sign) {
	s := w.root.sessionOrParked(sign.Device)
	if s == nil {
		return
	}
	if sign.Reason != reset.PathBroken {
		w.root.reportSign(sign.Reason, s, nil)
		return
	}
	at := w.root.standbyPath(sign.Device)
	if w.attachedHere(s, sign.IsIPv6) {
		at = live(s.family(sign.IsIPv6), w.now)
	}
	if at != nil {
		w.root.reportSign(reset.PathBroken, s, at)
	}
}
