package network

import "slices"

const (
	// clockSkew is how far, in ms, a revocation reaches beyond the time of its entry. Members sign with a running clock between two entries,
	// and their clocks differ.
	clockSkew = 10_000
	// revocationsFor is how long revocations are repeated to returning devices, in ms. After that, the revoked certificates are too old anyway.
	revocationsFor = int64(MaxWindow/1e6) + clockSkew
	maxRevocations = 10_000

	// HorizonLevel is the first feature level at which all members keep to the [Horizon].
	HorizonLevel = 4
)

// Horizon returns an issue time, in ms, that all revocations cover which are logged after logTime. Both are in the time of certificates. A
// member signs no later certificate of membership, because its view may lack such a revocation.
func Horizon(logTime int64) int64 { return logTime + clockSkew }

// SetLevel sets the feature level of the cluster for the next entries.
func (w *Writer) SetLevel(level uint16) { w.level = level }

// SetAllHeard sets the time, in ms, up to which all members were in contact with the leader, for the next call of [Writer.Expire].
func (w *Writer) SetAllHeard(until int64) { w.allHeard = until }

// revoke voids all certificates that any member may have issued to the device so far.
func (w *Writer) revoke(d *Device) {
	threshold := Horizon(w.certificateTime())
	if w.level >= HorizonLevel {
		// Several entries can have the same time. The horizon is not enough then.
		if d.AuthorizedAt != 0 {
			threshold = max(threshold, d.VoidUntil+1) // it has got certificates after its last threshold
		}
		if all := w.s.revocations; len(all) > 0 {
			threshold = max(threshold, all[len(all)-1].Threshold) // a forgotten device returns with the last threshold
		}
	}
	d.VoidUntil = max(d.VoidUntil, threshold)
	if len(w.s.revocations) >= maxRevocations {
		w.s.revocations = slices.Clone(w.s.revocations[maxRevocations/10:])
	}
	w.s.revocations = append(w.s.revocations, Revocation{Index: w.index, Network: d.Network, Device: d.Address, Time: w.now, Threshold: d.VoidUntil})
	w.touch()
}

// expired reports whether devices refuse the certificates of a revocation because of their age. A member that is cut off renews them, so
// they do not age until it is back.
func (w *Writer) expired(r *Revocation) bool {
	if w.level >= HorizonLevel {
		return r.Time < min(w.now, w.allHeard)-revocationsFor
	}
	return r.Time < w.now-revocationsFor
}
