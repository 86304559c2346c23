package lastseen

import (
	"net/netip"

	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/transport/vl1"
)

// The silence of a device means something only while the cluster hears other devices. Without them, an outage of the servers' uplink
// looks the same.

// Hearing is how far the cluster is known to hear at one moment.
type Hearing uint8

// The levels of hearing, the worst first.
const (
	HearsNobody Hearing = iota
	HearsLocal          // only devices with private addresses, which still reach a server whose uplink is down
	HearsAll
)

// With returns the hearing that follows if a device has also sent a request.
func (h Hearing) With(s Sighting, now int64) Hearing {
	switch {
	case s.At == 0 || now-s.At >= OnlineFor:
		return h
	case s.From.IsValid() && !isPublic(s.From):
		return max(h, HearsLocal)
	}
	return HearsAll
}

// Covers reports whether the cluster would hear a device at an address, which may be unknown.
func (h Hearing) Covers(from netip.Addr) bool {
	return h == HearsAll || (h == HearsLocal && !isPublic(from))
}

// isPublic reports whether packets from an address come over the internet. The blocks that clients take for pseudo-private are routed there.
func isPublic(a netip.Addr) bool {
	scope := vl1.ScopeOf(a)
	return scope == vl1.ScopeGlobal || scope == vl1.ScopePseudoPrivate
}

func hearingOf(p *Poll) (h Hearing) {
	for i := range p.Devices {
		h = h.With(p.Devices[i].Last, p.Now)
	}
	return h
}

// from returns the last known address of a device.
func (d *Device) from() netip.Addr { return d.Last.Or(d.Logged.Details).From }

// mayBeOnline reports whether the log has not recorded yet that the device has gone.
func (d *Device) mayBeOnline() bool { return d.Logged.Online || d.Last.At > d.Logged.At }

// isOwnOutage reports whether the last devices that the cluster has heard fell silent together, at several sites. If they were all at one
// site, that site may have lost its power, and the operator needs the alert. Private addresses do not count, because one site may have
// several ranges of them.
func isOwnOutage(devices []Device, h Hearing) bool {
	var lost []*Device
	latest, isRecorded := int64(0), true
	for i := range devices {
		if d := &devices[i]; !h.Covers(d.from()) {
			lost, latest = append(lost, d), max(latest, d.Last.At, d.Logged.At)
			isRecorded = isRecorded && !d.mayBeOnline()
		}
	}
	if isRecorded {
		return false
	}
	sites := map[bool]geo.Area{} // one for each family, because a site may have both
	for _, d := range lost {
		isTimeUnknown := d.Logged.Online && d.Last.At == 0
		if !isPublic(d.from()) || (!isTimeUnknown && latest-max(d.Last.At, d.Logged.At) >= OnlineFor) {
			continue
		}
		site, _ := geo.Areas(d.from())
		if other, ok := sites[d.from().Is4()]; ok && other != site {
			return true
		}
		sites[d.from().Is4()] = site
	}
	return false
}

// noteHearing begins or ends an outage of the cluster's uplink. Only a poll of all devices can begin one.
func (t *Tracker) noteHearing(p *Poll) {
	h := hearingOf(p)
	hasImproved := t.deafSince != 0 && h > t.hearing
	if !p.IsFull && !hasImproved {
		return
	}
	isDeaf := p.IsFull && isOwnOutage(p.Devices, h)
	if hasImproved { // the other devices need time to come back
		t.disturbed, t.lastOutage = p.Now, Gap{t.deafSince, p.Now}
	}
	t.hearing = h
	if !isDeaf {
		t.deafSince = 0
	} else if t.deafSince == 0 {
		t.deafSince = p.Now
	}
}

// isDeafTo reports whether an outage of the cluster's uplink explains the silence of a device.
func (h horizon) isDeafTo(d *Device) bool { return h.isDeaf && !h.hearing.Covers(d.from()) }

// lastHeard holds the time of the latest request of a poll, for each level of hearing that it shows.
type lastHeard [HearsAll + 1]int64

func lastHeardIn(p *Poll) (last lastHeard) {
	for i := range p.Devices {
		s := p.Devices[i].Last
		level := HearsNobody.With(s, p.Now)
		last[level] = max(last[level], s.At)
	}
	return last
}

// outageUnclearUntil returns the time before which a device that is silent since some time must not be reported, or 0. An outage of the
// cluster's uplink shows only after [OnlineFor], and a short watch can end sooner. A request of another device rules it out, if it has come
// after this device had gone offline.
func (h horizon) outageUnclearUntil(d *Device, since int64) int64 {
	last := h.lastHeard[HearsAll]
	if HearsLocal.Covers(d.from()) {
		last = max(last, h.lastHeard[HearsLocal])
	}
	if last == 0 || last-since >= OnlineFor {
		return 0
	}
	return last + OnlineFor
}

// NeedsAllDevices reports whether a poll of some devices is about to count one as offline, and cannot show that the cluster would hear it.
// The caller then polls all devices, and decides with those.
func (t *Tracker) NeedsAllDevices(p *Poll, ledger *Ledger) bool {
	hearing, h := hearingOf(p), t.horizon(p.Now)
	for _, d := range p.Devices {
		d.Last = t.noteSighting(&d, p.Now)
		if hearing.Covers(d.from()) || h.isDeafTo(&d) {
			continue
		}
		c := decision{&d, nextRecord(&d, ledger, h)}
		isDue := d.Watch > 0 && !d.Logged.Alert && c.alertAt(ledger.Began, h) <= p.Now
		if !c.next.Online && (d.Logged.Online || isDue) {
			return true
		}
	}
	return false
}

// HoldsAlerts reports whether the last decision has kept back an alert, because the cluster could not hear the device.
func (t *Tracker) HoldsAlerts() bool { return t.holdsAlerts }

func (t *Tracker) noteHeldAlerts(p *Poll, h horizon) {
	t.holdsAlerts = false
	for i := range p.Devices {
		d := &p.Devices[i]
		if d.Watch > 0 && !d.Logged.Alert && h.isDeafTo(d) && p.Now-t.deafSince >= d.Watch {
			t.holdsAlerts = true
		}
	}
}
