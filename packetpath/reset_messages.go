package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
)

// This file brings a sign to the member that can reset the device.

// sendMessages sends the signs for other members that are due.
func (r *resetter) sendMessages() {
	for _, m := range r.w.SignsOut.Due(r.w.Now) {
		r.w.Notify(m.To, core.KindSigns, m.Body)
	}
}

// signsFromMember handles a kindSigns.
func (w *worker) signsFromMember(from table.MemberID, body []byte) {
	receipt := reset.Receipt(body)
	if receipt == nil {
		return
	}
	w.Notify(from, core.KindSignsReceipt, receipt)
	for sign := range reset.Signs(body) {
		w.takeSign(sign)
	}
}

// takeSign reports the sign of another member. If that one has lost the client, this one reaches it in a family that it serves, or as
// its standby.
func (w *worker) takeSign(sign reset.Sign) {
	s := w.standbys.SessionOrParked(sign.Device)
	if s == nil {
		return
	}
	if sign.Reason != reset.PathBroken {
		w.ReportSign(sign.Reason, s, nil)
		return
	}
	at := w.standbys.Path(sign.Device)
	if w.AttachedHere(s, sign.IsIPv6) {
		at = session.Live(s.Family(sign.IsIPv6), w.Now)
	}
	if at != nil {
		w.ReportSign(reset.PathBroken, s, at)
	}
}
