package network

import "slices"

// SetCertificateLead sets by how many ms the time of certificates is ahead of the date, for the next entries.
func (w *Writer) SetCertificateLead(ms int64) { w.certificateLead = ms }

// certificateTime returns the time of the entry, as certificates and revocations count it.
func (w *Writer) certificateTime() int64 { return w.now + w.certificateLead }

// MoveRevocations keeps the age of the revocations when the date is corrected by some ms.
func (w *Writer) MoveRevocations(index uint64, now, by int64) {
	if len(w.s.revocations) == 0 {
		return
	}
	w.begin(index, now)
	w.s.revocations = slices.Clone(w.s.revocations)
	for i := range w.s.revocations {
		w.s.revocations[i].Time = max(1, w.s.revocations[i].Time+by)
	}
	w.touch()
}

// LimitDates sets the dates that are later than now to now. Revisions stay, because devices get the same configurations as before.
func (w *Writer) LimitDates(index uint64, now int64) {
	w.begin(index, now)
	before := w.share()
	for e := range before.Networks() {
		if e.Created > now {
			n := *e.Network
			n.Created = now
			w.putNetwork(&n)
		}
		for d := range before.Devices(e.ID) {
			if max(d.Created, d.Seen, d.AuthorizedAt, d.DeauthorizedAt) > now {
				next := *d
				next.Created, next.Seen = min(d.Created, now), min(d.Seen, now)
				next.AuthorizedAt, next.DeauthorizedAt = min(d.AuthorizedAt, now), min(d.DeauthorizedAt, now)
				w.putDevice(&next)
			}
		}
	}
	if slices.ContainsFunc(before.controllers, func(c Controller) bool { return c.Added > now }) {
		controllers := slices.Clone(before.controllers)
		for i := range controllers {
			controllers[i].Added = min(controllers[i].Added, now)
		}
		w.setControllers(controllers)
	}
}
