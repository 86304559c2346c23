package network

import "slices"

const (
	// clockSkew is how far the clocks of members may differ, in ms. A revocation must also cover certificates from a member whose clock is
	// ahead.
	clockSkew = 10_000
	// revocationsFor is how long revocations are repeated to returning devices, in ms. After that, the revoked certificates are too old anyway.
	revocationsFor = int64(MaxWindow/1e6) + clockSkew
	maxRevocations = 10_000
)

// revoke voids all certificates that any member may have issued to the device so far.
func (w *Writer) revoke(d *Device) {
	d.VoidUntil = max(d.VoidUntil, w.now+clockSkew)
	if len(w.s.revocations) >= maxRevocations {
		w.s.revocations = slices.Clone(w.s.revocations[maxRevocations/10:])
	}
	w.s.revocations = append(w.s.revocations, Revocation{Index: w.index, Network: d.Network, Device: d.Address, Time: w.now, Threshold: d.VoidUntil})
	w.touch()
}
