package upstream

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// message goes from one member to another over the link, as JSON. It may get lost. One of its groups of fields is set.
type message struct {
	Started bool    `json:"started,omitempty"` // the sender knows no device
	Report  *report `json:"report,omitempty"`

	Whois    *whois        `json:"whois,omitempty"`    // to the speaker
	Identity *vl1.Identity `json:"identity,omitempty"` // its answer, which is not validated

	Device *deviceNews `json:"device,omitempty"`
	Pairs  *pairNews   `json:"pairs,omitempty"`

	Left vl1.Address `json:"left,omitzero"`  // a device that is offline, or on the cluster's own planet
	Term int64       `json:"term,omitempty"` // in which it went offline; 0: it is on the own planet
}

type whois struct {
	Address vl1.Address    `json:"address"`
	Via     netip.AddrPort `json:"via,omitzero"`
}

// deviceNews goes from the home of a device to all members, or from another member to the home.
type deviceNews struct {
	Identity vl1.Identity  `json:"identity"` // validated
	Uses     []vl1.Address `json:"uses"`     // identities of the cluster
	placement

	RTT     int64       `json:"rtt,omitempty"`    // between the device and the sender, ms
	Strayed vl1.Address `json:"strayed,omitzero"` // see [housekeeping]
}

const maxUses = 64 // fit into a message

func newsOf(d *device) *deviceNews {
	news := &deviceNews{Identity: d.id, placement: d.placement}
	for _, c := range d.contacts {
		if c.used && len(news.Uses) < maxUses {
			news.Uses = append(news.Uses, c.own)
		}
	}
	return news
}

type envelope struct {
	from table.MemberID
	body []byte
}

// FromMember implements [packetpath.Upstream].
func (n *Node) FromMember(member table.MemberID, body []byte) {
	offer(n, n.messages, envelope{member, bytes.Clone(body)})
}

func (l *loop) tell(member table.MemberID, m *message) { tell(l.w, member, m) }

func tell(w packetpath.Wire, member table.MemberID, m *message) {
	body, _ := json.Marshal(m) // plain data
	w.Notify(member, body)
}

func (l *loop) tellAll(m *message) {
	if len(l.members.up) == 1 && l.members.up[0] == l.self {
		return
	}
	body, _ := json.Marshal(m) // plain data
	for _, id := range l.members.up {
		if id != l.self {
			l.w.Notify(id, body)
		}
	}
}

func (l *loop) heardMember(e envelope) {
	var m message
	if json.Unmarshal(e.body, &m) != nil {
		return
	}
	switch {
	case m.Started:
		l.brief(e.from)
	case m.Report != nil && l.speaking == nil:
		l.heardReport(m.Report)
	case m.Whois != nil:
		l.askForMember(e.from, m.Whois)
	case m.Identity != nil:
		l.found(*m.Identity)
	case m.Device != nil:
		l.heardOfDevice(e.from, m.Device)
	case m.Pairs != nil:
		l.heardOfPairs(e.from, m.Pairs)
	case m.Left != 0:
		if d := l.device(m.Left); d != nil {
			d.mu.Lock()
			defer d.mu.Unlock()
			if m.Term == 0 || m.Term >= d.Term {
				l.forget(d)
			}
		}
	}
}

// briefedAfter is how long the other members take to tell a new one their devices.
const briefedAfter = 1_000

// greet asks each member for its devices, as soon as the link to it works.
func (l *loop) greet() {
	for _, id := range l.members.up {
		if id == l.self || l.briefedAt == 0 || l.cluster.Network == nil || slices.Contains(l.greeted, id) {
			continue
		}
		if _, ever := l.cluster.Network.Link.Silence(uint16(id)); ever {
			l.tell(id, &message{Started: true})
			if l.greeted = append(l.greeted, id); len(l.greeted) == 1 {
				l.briefedAt = l.now + briefedAfter
			}
		}
	}
}

// brief has all homes told to a member that has started. That includes its own devices, if it was not declared down meanwhile.
func (l *loop) brief(member table.MemberID) {
	if l.speaking != nil {
		l.speaking.reportAt = 0
	}
	for _, d := range l.schedule {
		d.mu.Lock()
		switch d.Home {
		case l.self:
			d.announceAt = 0
		case member:
			d.remind = true
		}
		d.mu.Unlock()
		d.due = min(d.due, l.now) // keeps the order of the heap
	}
}

func (l *loop) heardOfDevice(from table.MemberID, news *deviceNews) {
	d := l.add(news.Identity)
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	l.visitSoon(d)
	if !d.foreign.Swap(true) {
		l.w.EndSession(d.id.Address)
	}
	for _, own := range news.Uses {
		if c := d.agree(l.c.identity(own)); c != nil {
			c.used = true
		}
	}
	switch newer := news.Term > d.Term || news.Term == d.Term && news.Home < d.Home; {
	case newer:
		l.moveHome(d, news)
	case news.Term < d.Term || news.Home != d.Home:
		if d.Home == l.self {
			d.announceAt = 0
			if news.Home == from { // it has taken itself for the home, and its redirect may have been the last one
				d.repinAt = l.now + pinEvery
			}
		}
		return
	case from == d.Home:
		d.placement, d.since = news.placement, l.now
	}
	if d.Home == l.self && (news.RTT != 0 || news.Strayed != 0) {
		l.heardFromOther(d, from, news)
	}
}

// moveHome takes the news of a later term.
func (l *loop) moveHome(d *device, news *deviceNews) {
	l.resend(d)
	l.setHome(d, news.Home)
	d.placement = news.placement
	if d.Home != l.self {
		return
	}
	d.online, d.surveyAt = true, l.nextSurvey(d)
	if d.main != nil && l.now-d.main.heard > spareFor {
		d.dropMain()
	}
	l.invite(d, len(invitePauses), l.now)
	// After a restart, the NAT of the device is still open, so its root need not be asked.
	if to, ok := l.w.Dial(news.Endpoint); ok && d.main == nil && d.path(to) == nil && d.quietest() != nil {
		l.challenge(l.w, d, d.quietest(), d.addPath(to, l.now))
		d.inviteAt += echoWithin
	}
}

// heardFromOther takes what another member has seen of a device whose home is this one.
func (l *loop) heardFromOther(d *device, member table.MemberID, news *deviceNews) {
	d.heard = l.now
	if news.Strayed != 0 {
		d.strayed, d.needed = news.Strayed, l.now
		if news.Via.IsValid() {
			d.Via = news.Via
			d.pairs.NoteLostPaths()
		}
	}
	if news.RTT == 0 || !slices.Contains(l.members.available, member) {
		return
	}
	if d.decideAt == 0 && d.main != nil {
		if l.now-max(d.since, d.surveyedAt) > justHeard { // without a survey, a client sends ECHO only on the paths that it keeps
			d.repinAt = l.now
		}
		return
	}
	if d.offers == nil {
		d.offers = map[table.MemberID]int64{}
	}
	if d.offers[member] = news.RTT; d.decideAt == 0 {
		d.decideAt = l.now + surveyFor
	}
}
