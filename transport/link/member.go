package link

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

const (
	maxMembers   = 512
	maxEndpoints = 16
)

// Member is another member and where its link listens.
type Member struct {
	ID        uint16
	Name      string           // for messages; default: the ID
	Endpoints []netip.AddrPort // up to 16, of any family; those that none of our sockets can reach are ignored
}

// memberList is immutable: SetMembers creates a new one.
type memberList struct {
	byID []*member // index is the ID; nil for none
	all  []*member // by ID
}

func (ml *memberList) get(id uint16) *member {
	if int(id) < len(ml.byID) {
		return ml.byID[id]
	}
	return nil
}

// member is the state of another member. It lives as long as the member is in the list.
type member struct {
	link *Link
	id   uint16
	name atomic.Pointer[string] // set by SetMembers

	sending   atomic.Pointer[session] // to encrypt with; nil: no keys
	route     atomic.Pointer[path]    // the UDP path in use; nil: no endpoint that we can reach
	detour    atomic.Pointer[stream]  // not nil while relays and notifications take TCP
	stream    atomic.Pointer[stream]  // an open connection; nil: none
	paths     atomic.Pointer[[]*path] // immutable
	heard     atomic.Int64            // link's clock at the last authentic datagram or frame; 0: never
	heardUDP  atomic.Int64            // the same for datagrams only
	udpUnsure atomic.Bool             // our datagrams may not arrive: echoes return by TCP too
	excused   atomic.Int64            // link's clock until which its silence does not count
	witnessed atomic.Int64            // link's clock when another member last heard it; 0: none has said so
	deaf      atomic.Bool             // see [Link.IsDeaf]
	relayed   atomic.Bool             // a packet was relayed to it since the last turn
	lingering lingering

	// These belong to the maintenance loop.
	attention                  attention
	probesBegin                bool  // in this turn
	inUse                      bool  // relays may soon need its stream
	probedAt                   int64 // link's clock
	relayedUntil, doubtedUntil int64 // link's clock until which these are reasons for probes

	// Guarded by the link's mutex.
	sessions        []*session
	generation      uint32 // highest in its epoch
	epoch           uint64 // of the member's process when its sessions were agreed
	epochSince      int64  // link's clock at the first session of that epoch
	agreed          int64  // link's clock at the last agreement
	lastPath        byte   // number of the path added last
	removed         bool
	exchanging      bool
	failures        int   // consecutive failed exchanges
	silentExchanges int   // exchanges since the last received datagram
	nextTry         int64 // earliest next exchange, link's clock
	offers          int64 // link's clock when its budget of offers is full again

	streams      []*stream
	dialing      bool
	dialFailures int   // consecutive
	nextDial     int64 // earliest next dial, link's clock
	noStreams    bool  // its version does not support streams

	trouble  trouble // current trouble
	since    int64   // link's clock when trouble changed
	reported trouble // trouble that lasted long enough to be reported
}

// SetMembers replaces the list of the other members. Members that stay keep their keys, and endpoints that stay keep
// their measurements. The link stops sending to removed members and refuses their datagrams, except for batches in
// progress. SetMembers ignores this member itself.
func (l *Link) SetMembers(members []Member) error {
	if err := l.checkMembers(members); err != nil {
		return fmt.Errorf("link: members: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return ErrClosed
	}
	old, next := l.members.Load(), &memberList{}
	for _, m := range members {
		if m.ID == l.o.Self {
			continue
		}
		entry := old.get(m.ID)
		if entry == nil {
			entry = &member{link: l, id: m.ID}
			entry.udpUnsure.Store(true)
			entry.prepareLingering()
		}
		entry.name.Store(new(cmp.Or(m.Name, strconv.Itoa(int(m.ID)))))
		entry.setPaths(m.Endpoints)
		next.all = append(next.all, entry)
	}
	slices.SortFunc(next.all, func(a, b *member) int { return cmp.Compare(a.id, b.id) })
	if n := len(next.all); n > 0 {
		next.byID = make([]*member, int(next.all[n-1].id)+1)
	}
	for _, m := range next.all {
		next.byID[m.id] = m
	}
	l.members.Store(next)
	for _, m := range old.all {
		if next.get(m.id) == nil {
			l.dropMember(m)
		}
	}
	l.wakeUp()
	return nil
}

func (m *member) String() string { return *m.name.Load() }

func (l *Link) checkMembers(members []Member) error {
	if len(members) > maxMembers {
		return fmt.Errorf("%d members, at most %d", len(members), maxMembers)
	}
	seen := make(map[uint16]bool, len(members))
	for _, m := range members {
		switch {
		case m.ID == 0:
			return errors.New("0 is not a valid ID")
		case seen[m.ID]:
			return fmt.Errorf("duplicate ID %d", m.ID)
		case len(m.Endpoints) > maxEndpoints:
			return fmt.Errorf("member %d has %d endpoints, at most %d", m.ID, len(m.Endpoints), maxEndpoints)
		}
		seen[m.ID] = true
	}
	return nil
}

// dropMember removes a member's keys and closes its connections. The link is locked.
func (l *Link) dropMember(m *member) {
	m.removed = true
	l.dropSessions(m, func(*session) bool { return true })
	for _, s := range m.streams {
		s.end()
	}
}

// setPaths replaces the endpoints of a member. The link is locked.
func (m *member) setPaths(endpoints []netip.AddrPort) {
	var old []*path
	if p := m.paths.Load(); p != nil {
		old = *p
	}
	var paths []*path
	for _, e := range endpoints {
		e = netip.AddrPortFrom(e.Addr().Unmap().WithZone(""), e.Port())
		port := m.link.portOf(e.Addr())
		if !e.IsValid() || port < 0 || slices.ContainsFunc(paths, func(p *path) bool { return p.addr == e }) {
			continue
		}
		if i := slices.IndexFunc(old, func(p *path) bool { return p.addr == e }); i >= 0 {
			paths = append(paths, old[i])
			continue
		}
		if m.lastPath++; m.lastPath == streamPath {
			m.lastPath++
		}
		p := &path{number: m.lastPath, addr: e, port: port}
		p.setSize(minSize)
		paths = append(paths, p)
	}
	m.paths.Store(&paths)
	if at := m.route.Load(); at == nil || !slices.Contains(paths, at) {
		at = nil
		if len(paths) > 0 {
			at = paths[0]
		}
		m.route.Store(at)
	}
}

// pathTo returns the path to an endpoint, or else the route. So an echo returns to the source of its probe, but
// never to an address that is not the member's.
func (m *member) pathTo(addr netip.AddrPort) *path {
	for _, p := range *m.paths.Load() {
		if p.addr == addr {
			return p
		}
	}
	return m.route.Load()
}

// pathNumber returns the path with a number, or nil.
func (m *member) pathNumber(number byte) *path {
	for _, p := range *m.paths.Load() {
		if p.number == number {
			return p
		}
	}
	return nil
}

// A path replaces another one that is as good only if its round trip is shorter by a fifth, and by at least this much.
const minGain = 2 * time.Millisecond

// steer chooses the path to a member, and whether relays take it or a stream. The link is locked.
func (m *member) steer(now int64) {
	l := m.link
	best, is := m.route.Load(), broken
	if best != nil {
		at := best
		var rtt time.Duration
		is, rtt = best.assess(now, l.o.ProbeInterval)
		margin := max(rtt/5, minGain)
		for _, p := range *m.paths.Load() {
			other, srtt := p.assess(now, l.o.ProbeInterval)
			if other > is || other == is && is > broken && srtt < rtt-margin {
				best, is, rtt, margin = p, other, srtt, 0
			}
		}
		if best != at {
			m.route.Store(best)
		}
	}
	var detour *stream
	if is < good {
		detour = m.stream.Load()
	}
	m.detour.Store(detour)
	m.deaf.Store(is == broken && best != nil && best.hasWorked() && (detour == nil || detour.isStalled()))
	m.diagnose(now, is)
}

// trouble is what is wrong between this member and another one that is alive.
type trouble uint8

const (
	outBlocked trouble = 1 << iota // our datagrams do not arrive there
	inBlocked                      // its datagrams do not arrive here
	outNarrow                      // our large datagrams do not arrive there
)

// diagnose detects trouble with UDP, and logs it if it lasts. The link is locked.
func (m *member) diagnose(now int64, route condition) {
	l, t := m.link, trouble(0)
	lasting := int64(l.deadAfter())
	// For a member without streams, a recent key exchange is the only sign that it is alive.
	alive := m.heard.Load() > 0 && m.silence(now) < lasting || m.agreed > 0 && now-m.agreed < 3*lasting
	if alive && m.sending.Load() != nil {
		switch route {
		case broken:
			t |= outBlocked
		case narrow:
			t |= outNarrow
		}
		if min(m.udpSilence(now), now-m.epochSince) >= lasting {
			t |= inBlocked
		}
	}
	m.udpUnsure.Store(route < good || m.udpSilence(now) > l.doubtAfter())
	if t != m.trouble {
		m.trouble, m.since = t, now
	}
	if t == m.reported || now-m.since < lasting {
		return
	}
	m.reported = t
	if t != 0 {
		l.log.Warn("UDP to a member is blocked", "member", m.String(), "reason", m.problem())
	} else if alive {
		l.log.Info("UDP to a member works again", "member", m.String())
	}
}

// problem describes the reported trouble and how to fix it, "" if there is none. The link is locked.
func (m *member) problem() string {
	l := m.link
	self, port := l.o.Name, l.ports[0].LocalAddr().Port()
	other := port
	if at := m.route.Load(); at != nil {
		other = at.addr.Port()
	}
	var what, hint string
	switch t := m.reported; {
	case t&outBlocked != 0 && t&inBlocked != 0 && port == other:
		what = fmt.Sprintf("UDP between %s and %s is blocked", self, m)
		hint = fmt.Sprintf("Open UDP port %d on %s and %s", port, self, m)
	case t&outBlocked != 0 && t&inBlocked != 0:
		what = fmt.Sprintf("UDP between %s and %s is blocked", self, m)
		hint = fmt.Sprintf("Open UDP port %d on %s and %d on %s", port, self, other, m)
	case t&outBlocked != 0:
		what = fmt.Sprintf("UDP from %s to %s is blocked", self, m)
		hint = fmt.Sprintf("Open UDP port %d on %s", other, m)
	case t&inBlocked != 0:
		what = fmt.Sprintf("UDP from %s to %s is blocked", m, self)
		hint = fmt.Sprintf("Open UDP port %d on %s", port, self)
	case t&outNarrow != 0:
		what = fmt.Sprintf("large UDP packets from %s to %s are lost", self, m)
		hint = fmt.Sprintf("Let packets of up to %d bytes pass to UDP port %d on %s", maxSize, other, m)
	default:
		return ""
	}
	if m.stream.Load() != nil {
		return what + "; relays use TCP. " + hint
	}
	if m.noStreams {
		return what + "; relays are lost, because the version of " + m.String() + " does not take them over TCP. " + hint + ", or upgrade " + m.String()
	}
	return what + "; relays are lost, because there is no TCP connection either. " + hint
}
