package lastseen

import (
	"math"
	"slices"
)

// gatherFor is how long an alert or an all-clear waits for others. The devices of a site that loses power have sent their last requests at
// different times within about a minute, and come back at different times, too.
const gatherFor = 90 * second

// Notice announces that some watched devices are offline, or back. Package webhook makes one event of each.
type Notice struct {
	At      int64     `json:"at"` // rises with each notice
	IsBack  bool      `json:"back,omitempty"`
	Count   int       `json:"count"`
	Devices []Noticed `json:"devices"` // the first ones
}

// Noticed is a device in a [Notice].
type Noticed struct {
	Key
	Name     string `json:"name,omitempty"`
	LastSeen int64  `json:"last_seen,omitempty"`
}

const (
	maxNoticed = 20
	maxNotices = 4 // the leader reads them within seconds
)

// decideAlerts begins and ends alerts in the next records, and returns the notices about that. began is that of the ledger.
func decideAlerts(all []decision, began int64, h horizon) (notices []Notice) {
	var due, back, stillOffline []*decision
	firstDue, nextDue := int64(math.MaxInt64), int64(math.MaxInt64)
	for i := range all {
		switch c := &all[i]; {
		case c.Watch == 0:
			c.next.Alert = false
		case c.next.Alert && c.isOnline(h.now):
			back = append(back, c)
		case c.next.Alert:
			stillOffline = append(stillOffline, c)
		case c.next.Online || c.alertAt(began, h) > h.now:
			nextDue = min(nextDue, c.alertAt(began, h))
		default:
			due, firstDue = append(due, c), min(firstDue, c.alertAt(began, h))
		}
	}
	if len(back) > 0 && !allClearWaits(back, stillOffline, h.now) {
		notices = append(notices, announce(back, true))
	}
	if len(due) > 0 && (nextDue-firstDue > gatherFor || h.now-firstDue >= gatherFor) {
		notices = append(notices, announce(due, false))
	}
	return notices
}

// allClearWaits reports whether the all-clear of the devices that are back waits for one that is still offline.
func allClearWaits(back, stillOffline []*decision, now int64) bool {
	firstBack, lastBack := int64(math.MaxInt64), int64(0)
	for _, c := range back {
		firstBack, lastBack = min(firstBack, c.next.At), max(lastBack, c.next.At)
	}
	if now-firstBack < gatherFor {
		return len(stillOffline) > 0
	}
	// A record that says online belongs to a device that came back before a disturbance, and has not been seen since. Without this wait,
	// each such device would get an all-clear of its own. It does not delay a device that came back much later.
	return slices.ContainsFunc(stillOffline, func(c *decision) bool { return c.next.Online && lastBack-c.next.At < gatherFor })
}

// alertAt returns when a watched device is reported if it stays silent. After a disturbance, it first gets the time to find a member.
func (c *decision) alertAt(began int64, h horizon) int64 {
	if c.next.Online || h.isDeafTo(c.Device) {
		return h.mayHaveAskedUntil(c.Device) + c.Watch
	}
	since := c.silentSince(c.next, began)
	unheard := max(0, h.lastOutage.To-max(h.lastOutage.From, since))
	return max(since+unheard+c.Watch, h.disturbed+OnlineFor, h.outageUnclearUntil(c.Device, since))
}

// announce begins or ends the alerts of some devices.
func announce(devices []*decision, isBack bool) Notice {
	notice := Notice{IsBack: isBack, Count: len(devices)}
	for _, c := range devices {
		c.next.Alert = !isBack
		if len(notice.Devices) < maxNoticed {
			notice.Devices = append(notice.Devices, Noticed{Key: c.Key, Name: c.Name, LastSeen: c.next.At})
		}
	}
	return notice
}

// addNotices dates notices and appends them.
func (l *Ledger) addNotices(notices []Notice) {
	for _, notice := range notices {
		notice.At = l.Until
		if n := len(l.Notices); n > 0 {
			notice.At = max(notice.At, l.Notices[n-1].At+1)
		}
		l.Notices = append(slices.Clone(l.Notices[max(0, len(l.Notices)-maxNotices+1):]), notice)
	}
}
