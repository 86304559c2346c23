package upstream

import (
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// rollCall finds the devices that are online, but have not sent anything to the cluster. It may just have become a guest, or all members
// have restarted. Or it has taken over a controller, to whose old address they would send for four more minutes. So the speaker invites
// each device that nobody has, once after each change of it in the log.
type rollCall struct {
	called   uint64 // the index of the log up to which that is done
	listed   uint64 // the index at which uncalled was made
	uncalled []uncalled
	callAt   int64
}

type uncalled struct {
	id         vl1.Identity
	controller vl1.Address
}

const (
	callAfter    = 500 // as the speaker: the other members tell their devices first
	callsPerTurn = watchEvery / inviteGap
)

func (l *loop) callDevices() {
	if l.speaking == nil || l.c.planet == nil || !slices.ContainsFunc(l.speaking.talks, (*talk).answers) {
		l.callAt, l.uncalled = l.now+callAfter, nil
		return
	}
	networks := l.state.Networks
	opened := len(l.c.identities) > len(networks.Controllers()) // the controller opens a new identity a moment after the log has it
	if l.now < max(l.callAt, l.briefedAt) || l.inviteAt > l.now+watchEvery {
		return
	}
	if len(l.uncalled) == 0 && networks.Changed() != l.called && (opened || l.now > l.callAt+justHeard) {
		l.listed = networks.Changed()
		for d := range networks.ChangedDevices(l.called) {
			if d.Authorized && d.HasKey {
				l.uncalled = append(l.uncalled, uncalled{vl1.Identity{Address: d.Address, Key: d.Key}, d.Network.Controller()})
			}
		}
	}
	if opened {
		l.callAt = l.now
	}
	for calls := 0; len(l.uncalled) > 0 && calls < callsPerTurn; l.uncalled = l.uncalled[1:] {
		if l.call(&l.uncalled[0]) {
			calls++
		}
	}
	if len(l.uncalled) == 0 {
		l.called, l.uncalled = max(l.called, l.listed), nil
	}
}

// call reports whether the device needed an invitation.
func (l *loop) call(u *uncalled) bool {
	if l.device(u.id.Address) == nil && (l.w.UsesRoot(u.id.Address) || l.state.Refuses(u.id.Address)) {
		return false
	}
	d := l.add(u.id)
	if d == nil || !d.foreign.Load() {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.Home != 0 && d.Home != l.self {
		return false
	}
	c := d.agree(l.c.identity(u.controller))
	if c == nil {
		return false
	}
	c.used = true
	l.visitSoon(d)
	if d.Home != 0 {
		return false
	}
	l.take(d)
	d.online = d.heard != 0
	l.invite(d, 0, l.now)
	return true
}
