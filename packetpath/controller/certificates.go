package controller

import (
	"crypto/sha512"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// certificates caches the last certificates that this member signed for a device. Signing costs more than the rest of an answer, and devices
// ask once a minute. So they get the same certificates again while these are fresh.
//
// Only the signatures are kept. Each contains the hash of what it signs, so a changed certificate finds no match. Then all certificates are
// signed again, with a later time.
type certificates struct {
	time            int64 // of issue, ms
	membership      membershipTimes
	network, device uint64 // revisions at the time of signing
	signatures      []vl1.Signature
}

// Limits of this cache. A signature has 96 bytes.
const (
	maxSignatures    = 16        // per device; a device without tags and capabilities needs two
	maxAllSignatures = 2_000_000 // of all devices
)

// maxAge returns how old certificates may get. Two devices accept each other only if their certificates were issued within the window, so
// part of it is reserved for outages. The age differs between devices, to spread the renewals.
func maxAge(n *network.Entry, device vl1.Address) int64 {
	window := n.EffectiveWindow().Milliseconds()
	return window/4 - window/16*int64(device%64)/64
}

// usable returns the cached certificates of a device if they can be sent again.
func (d *device) usable(n *network.Entry, to *recipient) *certificates {
	c, r := d.certificates.Load(), to.record
	switch {
	case c == nil,
		to.time-c.time > maxAge(n, r.Address),
		c.membership.issued <= max(r.VoidUntil, to.authorizedAt()),                                    // it was shut out since
		c.membership.issued < d.membership.Load(),                                                     // it has presented a later one
		c.membership.widened > 0 && c.membership.issued < network.Horizon(to.state.CertificateTime()), // the view no longer stands still
		// A change and its reversal may have given the device other certificates in between.
		n.Revision-c.network > 1, r.Revision-c.device > 1, n.Revision != c.network && r.Revision != c.device:
		return nil
	}
	return c
}

// keep caches the certificates of a device for its next request.
func (t *deviceTable) keep(d *device, c *certificates) {
	if c != nil && len(c.signatures) > maxSignatures {
		c = nil
	}
	for {
		old := d.certificates.Load()
		if old != nil && c != nil && old.time > c.time {
			return // another goroutine signed newer ones
		}
		more := int64(c.size() - old.size())
		if more > 0 && t.signatures.Load()+more > maxAllSignatures {
			c, more = nil, int64(-old.size())
		}
		if d.certificates.CompareAndSwap(old, c) {
			t.signatures.Add(more)
			return
		}
	}
}

func (c *certificates) size() int {
	if c == nil {
		return 0
	}
	return len(c.signatures)
}

// cachedSigner returns cached signatures and never signs.
type cachedSigner struct {
	made    []vl1.Signature
	missing bool // a signature was not in the cache
}

func (a *cachedSigner) Sign(msg []byte) (sig vl1.Signature) {
	h := sha512.Sum512(msg)
	for i := range a.made {
		if [32]byte(a.made[i][64:]) == [32]byte(h[:32]) {
			return a.made[i]
		}
	}
	a.missing = true
	return sig
}

// recordingSigner signs, and records the signatures for the cache.
type recordingSigner struct {
	vl2.Signer
	made []vl1.Signature
}

func (f *recordingSigner) Sign(msg []byte) vl1.Signature {
	sig := f.Signer.Sign(msg)
	f.made = append(f.made, sig)
	return sig
}

// askEvery is the interval, in ms, at which a configured device repeats its request.
const askEvery = 60_000

// pushed is the value of held in a push, where the time of the device's configuration is unknown.
const pushed = -1

// configure returns a device's next configuration. held is the time of its current one, as the device reports it.
func (c *Controller) configure(n *network.Entry, to *recipient, seen *device, held int64, signer vl2.Signer) vl2.Dictionary {
	// Another member may have issued newer certificates than those cached here.
	last := held != 0 && held == seen.issued.Load()
	if held == pushed {
		held, last = 0, c.steady()-seen.asked.Load() < askEvery // too early for it to have asked another member
	}
	to.time = c.issue(seen, to.record, held)
	to.checks = c.probes.flowsOf(n.ID, to.id.Address)
	if c.frames != nil {
		to.hops = hopConfigOf(n.Network, to.state.Feature(), to.id.Address, c.self.Address)
	}
	if old := seen.usable(n, to); old != nil && last {
		s := &cachedSigner{made: old.signatures}
		to.membership = old.membership
		if d := configuration(n, to, old.time, s); !s.missing {
			if old.network != n.Revision || old.device != to.record.Revision {
				c.devices.keep(seen, &certificates{old.time, old.membership, n.Revision, to.record.Revision, old.signatures})
			}
			return d
		}
	}
	s := &recordingSigner{Signer: signer, made: make([]vl1.Signature, 0, 2)}
	to.membership = c.dateMembership(n, to, seen)
	d := configuration(n, to, to.time, s)
	c.devices.keep(seen, &certificates{to.time, to.membership, n.Revision, to.record.Revision, s.made})
	return d
}
