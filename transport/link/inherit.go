package link

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/netip"
)

// A process that replaces another one on the same socket takes over its keys, so that no packet is lost to a new exchange. The keys pass
// from memory to memory. Ages are in nanoseconds.

type inheritedLink struct {
	Epoch   uint64            `json:"epoch"`
	Members []inheritedMember `json:"members"`
}

type inheritedMember struct {
	ID         uint16             `json:"id"`
	Name       string             `json:"name"`
	Endpoints  []netip.AddrPort   `json:"endpoints"` // the route is the first
	Epoch      uint64             `json:"epoch"`
	Generation uint32             `json:"generation"`
	Silence    int64              `json:"silence"`
	Sessions   []inheritedSession `json:"sessions"`
}

type inheritedSession struct {
	agreement
	Generation uint32              `json:"generation"`
	Offerer    uint16              `json:"offerer"`
	Age        int64               `json:"age"`
	Left       int64               `json:"left"` // until datagrams are refused
	Local      uint32              `json:"local"`
	Remote     uint32              `json:"remote"`
	Heard      bool                `json:"heard"`
	Counter    uint64              `json:"counter"` // the first that was not used
	Next       uint64              `json:"next"`    // of the replay window
	Window     [windowWords]uint64 `json:"window"`
}

// agreement is what the keys of a session are derived from.
type agreement struct {
	Secret []byte `json:"secret"`
	Offer  []byte `json:"offer"`
	Answer []byte `json:"answer"`
}

// ExportKeys writes the keys for [Link.ImportKeys]. Stop the readers of the sockets first. Afterwards this link sends nothing, so no
// counter is used twice.
func (l *Link) ExportKeys(w io.Writer) error { return json.NewEncoder(w).Encode(l.retire()) }

func (l *Link) retire() inheritedLink {
	l.mu.Lock()
	defer l.mu.Unlock()
	all, now := inheritedLink{Epoch: l.epoch}, l.now()
	for _, m := range l.members.Load().all {
		m.nextTry = math.MaxInt64
		out := inheritedMember{ID: m.id, Name: m.String(), Epoch: m.epoch, Generation: m.generation, Silence: m.udpSilence(now)}
		if route := m.route.Load(); route != nil {
			out.Endpoints = append(out.Endpoints, route.addr)
		}
		for _, p := range *m.paths.Load() {
			if p != m.route.Load() {
				out.Endpoints = append(out.Endpoints, p.addr)
			}
		}
		for _, s := range m.sessions {
			out.Sessions = append(out.Sessions, s.retire(now))
		}
		all.Members = append(all.Members, out)
	}
	return all
}

// retire uses up the counters of a session. The link is locked.
func (s *session) retire(now int64) inheritedSession {
	s.mu.Lock()
	defer s.mu.Unlock()
	return inheritedSession{
		agreement: s.agreement, Generation: s.generation, Offerer: s.offerer, Age: now - s.created, Left: s.until.Load() - now,
		Local: s.local, Remote: s.remote, Heard: s.heard.Load(), Counter: s.counter.Swap(s.limit), Next: s.win.next, Window: s.win.bits,
	}
}

// ExpectKeys makes the link refuse offers until [Link.ImportKeys]. A new agreement would make the other member drop the keys that the
// previous process still uses.
func (l *Link) ExpectKeys() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expectsKeys = true
}

// ImportKeys takes over the result of [Link.ExportKeys]. Call it before [Link.Run].
func (l *Link) ImportKeys(r io.Reader) error {
	var in inheritedLink
	in.Epoch = l.epoch
	if err := json.NewDecoder(r).Decode(&in); err != nil && !errors.Is(err, io.EOF) { // EOF: that process had no link
		return fmt.Errorf("link: read keys: %w", err)
	}
	if len(l.members.Load().all) == 0 { // otherwise they are from the log, which is newer
		var members []Member
		for _, m := range in.Members {
			members = append(members, Member{m.ID, m.Name, m.Endpoints})
		}
		if err := l.SetMembers(members); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.epoch, l.expectsKeys = in.Epoch, false
	for i := range in.Members {
		if m := l.members.Load().get(in.Members[i].ID); m != nil {
			if err := l.importMember(m, &in.Members[i]); err != nil {
				return fmt.Errorf("link: keys of member %v: %w", m, err)
			}
		}
	}
	return nil
}

// importMember installs the sessions of a member. The link is locked.
func (l *Link) importMember(m *member, in *inheritedMember) error {
	now := l.now()
	m.epoch, m.generation, m.epochSince, m.agreed = in.Epoch, in.Generation, now, now
	if in.Silence < int64(l.deadAfter()) {
		m.heard.Store(now)
		m.heardUDP.Store(now)
	}
	for i := range in.Sessions[:min(len(in.Sessions), maxSessions)] {
		from := &in.Sessions[i]
		if l.keys.reserved[from.Local%keyringSlots] {
			return fmt.Errorf("index %d is in use", from.Local)
		}
		s := &session{
			member: m, generation: from.Generation, offerer: from.Offerer, created: now - from.Age, local: from.Local, remote: from.Remote,
			win: window{from.Next, from.Window},
		}
		if err := l.setKeys(s, from.agreement); err != nil {
			return err
		}
		s.heard.Store(from.Heard)
		s.until.Store(now + from.Left)
		s.counter.Store(from.Counter)
		l.keys.reserved[s.local%keyringSlots] = true
		l.keys.put(s)
		m.sessions = append(m.sessions, s)
	}
	l.choose(m)
	return nil
}
