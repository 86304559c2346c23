package session

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/packetpath/internal/limiter"
)

// SetMain makes a path the main one of its family. If it is confirmed, relays of that family move to it, and the result says whether they
// did.
func (s *Session) SetMain(at *Path) (moved bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Main[Family(at.Addr.Addr())].Store(at)
	present := s.BestFor(at.Addr.Addr()).Load()
	if present == at || !at.Confirmed.Load() {
		return false
	}
	s.BestFor(at.Addr.Addr()).Store(at)
	s.Best.CompareAndSwap(present, at)
	return true
}

// KeptAt returns when the peer last showed that it keeps a path of a family.
func (s *Session) KeptAt(v6 bool) (last int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.paths {
		if p.Addr.Addr().Is4() != v6 {
			last = max(last, p.Kept.Ms())
		}
	}
	return last
}

// WorkingPath returns the path for relays, or that of the other family if only this one answers. It returns nil if there is none.
func (s *Session) WorkingPath(now int64) *Path {
	at := s.Route(now)
	if at == nil || !at.Unanswered() {
		return at
	}
	if other := Live(s.Family(at.Addr.Addr().Is4()), now); other != nil && !other.Unanswered() {
		return other
	}
	return at
}

// WorkingPathFromIP returns the path for relays in the family of at, if that answers and has the IP address of at. It returns nil
// otherwise, and if one of the two is a TCP connection.
func (s *Session) WorkingPathFromIP(at *Path, now int64) *Path {
	best := Live(s.BestFor(at.Addr.Addr()), now)
	if best == nil || !best.Confirmed.Load() || best.Unanswered() || best.Addr.Addr() != at.Addr.Addr() || best.TCP || at.TCP {
		return nil
	}
	return best
}

// LatestFrom returns the path from an endpoint that has the latest packet, or nil. Each port of this member is a path.
func (s *Session) LatestFrom(ep netip.AddrPort) (latest *Path) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.paths {
		if p.Addr == ep && (latest == nil || p.Heard.Load() > latest.Heard.Load()) {
			latest = p
		}
	}
	return latest
}

// Freshest returns the path of a family for packets to the peer: the main one, or the confirmed one with the latest packet. It returns nil
// if the peer was silent for too long.
func (s *Session) Freshest(v6 bool, now int64) *Path { return s.HeardSince(v6, now-FreshEnough+1) }

// Movable reports whether the peer could move to another member in a family: it sent something recently, and not through TCP.
func (s *Session) Movable(v6 bool, now int64) bool {
	at := s.Freshest(v6, now)
	return at != nil && !at.TCP
}

// HeardSince is like [Session.Freshest], but the path must have a packet at or after since, in ms since 1970.
func (s *Session) HeardSince(v6 bool, since int64) *Path {
	if m := s.Main[Index(v6)].Load(); m != nil && m.Confirmed.Load() && m.Heard.Load() >= since {
		return m
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var best *Path
	for _, p := range s.paths {
		if p.Confirmed.Load() && p.Addr.Addr().Is4() != v6 && p.Heard.Load() >= since && (best == nil || p.Heard.Load() > best.Heard.Load()) {
			best = p
		}
	}
	return best
}

// HasSentSince is like [Session.HeardSince], but a path also counts before the peer has answered its challenge.
func (s *Session) HasSentSince(v6 bool, since int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.paths, func(p *Path) bool { return p.Addr.Addr().Is4() != v6 && p.Heard.Load() >= since })
}

// Forget removes the paths of a family after the peer has moved.
func (s *Session) Forget(v6 bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paths = slices.DeleteFunc(s.paths, func(p *Path) bool { return p.Addr.Addr().Is4() != v6 })
	s.Main[Index(v6)].Store(nil)
	s.choose()
}

// ConfirmedAt reports whether the peer has proved that it receives at an origin.
func (s *Session) ConfirmedAt(from Origin) bool {
	p := s.pathFrom(from)
	return p != nil && p.Confirmed.Load()
}

// Adopt returns the path of the session with the origin of at, which may be the path of a standby. A new one is not confirmed.
func (s *Session) Adopt(at *Path, now int64) *Path {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, _ := s.pathOrNew(at.Origin, now)
	if p != at {
		p.Heard.Store(max(p.Heard.Load(), at.Heard.Load()))
		p.Earn(maxCredit) // its address has answered on at
	}
	return p
}

// ForgetPathsTo removes the paths that end at the same address and port of this member as one of them.
func (s *Session) ForgetPathsTo(end Origin) {
	ends := func(p *Path) bool { return p != nil && p.Local == end.Local && p.Port == end.Port }
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paths = slices.DeleteFunc(s.paths, ends)
	for i := range s.Main {
		if ends(s.Main[i].Load()) {
			s.Main[i].Store(nil)
		}
	}
	s.choose()
}

// PathsInUse appends the confirmed paths that the peer may be using: the preferred one, those that it has used since, and the one of its
// request.
func (s *Session) PathsInUse(paths []*Path, asked Origin, now int64) []*Path {
	route := s.Route(now)
	if route == nil {
		return paths
	}
	since := route.Heard.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.paths {
		if p.Confirmed.Load() && (p.Heard.Load() >= since || p.Origin == asked) {
			paths = append(paths, p)
		}
	}
	return paths
}

// HasOtherPathFromIP reports whether another confirmed path has the IP address of at.
func (s *Session) HasOtherPathFromIP(at *Path) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.paths, func(p *Path) bool { return p != at && p.Addr.Addr() == at.Addr.Addr() && p.Confirmed.Load() })
}

// Use makes a path the best and the main one. It returns the path that relays used before, or nil.
func (s *Session) Use(at *Path) (before *Path) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before = s.Best.Swap(at)
	s.BestFor(at.Addr.Addr()).Store(at)
	s.Main[Family(at.Addr.Addr())].Store(at)
	return before
}

// DropSilent removes the paths from an IP address that were silent since a time, except one, and returns their number. If the peer returns
// to that address, it roams again.
func (s *Session) DropSilent(ip netip.Addr, sinceMs int64, except *Path) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	had := len(s.paths)
	s.paths = slices.DeleteFunc(s.paths, func(p *Path) bool { return p != except && p.Addr.Addr() == ip && p.Heard.Load() < sinceMs })
	if main := &s.Main[Family(ip)]; !slices.Contains(s.paths, main.Load()) {
		main.Store(nil)
	}
	if !slices.Contains(s.paths, s.BestFor(ip).Load()) {
		s.choose()
	}
	return had - len(s.paths)
}

// HeardFrom records an authentic direct packet (hops 0). It returns the path of the packet, which may be new and unconfirmed, or nil if the
// packet is a replay.
func (s *Session) HeardFrom(from Origin, id uint64, now int64) (p *Path, evicted bool) {
	s.Heard.Store(now)
	p = s.BestFor(from.Addr.Addr()).Load()
	if p == nil || p.Origin != from {
		p, evicted = s.learn(from, id, now)
		if p == nil {
			return nil, evicted
		}
	}
	p.Heard.Store(now)
	if p.Missed.Load() != 0 {
		p.Missed.Store(0)
	}
	s.prefer(p, now)
	return p, evicted
}

// prefer makes relays use p if their present path is silent.
func (s *Session) prefer(p *Path, now int64) {
	if b := s.Best.Load(); b != p && p.Confirmed.Load() && (b == nil || now-b.Heard.Load() > PathStale || b.Unanswered()) {
		s.BestFor(p.Addr.Addr()).Store(p)
		s.Best.Store(p)
	}
}

// learn returns the path of a packet, and adds it if it is new. A replay adds none.
func (s *Session) learn(from Origin, id uint64, now int64) (p *Path, evicted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.replay == nil {
		s.replay = &limiter.ReplayWindow{}
	}
	if !from.TCP && s.replay.Seen(id) { // while UDP fails, a client sends the same packet on both
		return nil, false
	}
	return s.pathOrNew(from, now)
}

// pathOrNew returns the path with an origin, and adds it if it is new. It is called with mu held.
func (s *Session) pathOrNew(from Origin, now int64) (p *Path, evicted bool) {
	for _, p := range s.paths {
		if p.Origin == from {
			return p, false
		}
	}
	if len(s.paths) < MaxPaths {
		return s.add(from), false
	}
	p = s.newPath(from)
	s.paths[s.worst(now)] = p
	return p, true
}

// add adds a path. It is called with mu held.
func (s *Session) add(from Origin) *Path {
	if s.paths == nil {
		s.paths = s.few[:0]
	}
	p := s.newPath(from)
	s.paths = append(s.paths, p)
	return p
}

func (s *Session) newPath(from Origin) *Path {
	p := &s.First
	if p.Addr.IsValid() { // already used; other goroutines may still have a pointer to it
		p = &Path{}
	}
	p.Origin = from
	return p
}

// worst returns the index of the path to replace: of those with the lowest value, the one that was silent for longest. Paths that relays
// use are never replaced. It is called with mu held.
func (s *Session) worst(now int64) int {
	worst, lowest, longest := 0, inUse+1, int64(0)
	for i, p := range s.paths {
		if p == s.V4.Load() || p == s.V6.Load() {
			continue
		}
		silence := now - p.Heard.Load()
		if value := s.valueOf(p, silence); value < lowest || (value == lowest && silence > longest) {
			worst, lowest, longest = i, value, silence
		}
	}
	return worst
}

// pathValue orders the paths of a full session, the lowest first.
type pathValue int

// A path whose answer may be on the way outranks an idle one. Otherwise new paths that come together would replace each other, and none
// would ever be confirmed.
const (
	neverAnswered pathValue = iota
	idle
	challenged
	inUse
)

func (s *Session) valueOf(p *Path, silence int64) pathValue {
	isConfirmed := p.Confirmed.Load()
	switch {
	case !isConfirmed && silence > ProvedFor:
		return neverAnswered
	case !isConfirmed:
		return challenged
	case silence > PathStale && p != s.Main[Family(p.Addr.Addr())].Load():
		return idle
	}
	return inUse
}

// Confirm handles the answer to the ECHO with an ID. It returns the round trip in ms, or 0 if there was no such ECHO, and whether the path
// was unconfirmed before. Relays use a newly confirmed path from now on, because the peer is certainly there.
func (s *Session) Confirm(from Origin, echoID uint64, now int64) (rtt int64, fresh bool) {
	p := s.pathFrom(from)
	if p == nil {
		return 0, false
	}
	sent := p.Echoed.Load()
	if echoID == 0 || !p.EchoID.CompareAndSwap(echoID, 0) {
		if sent = p.Earlier.Load(); echoID == 0 || !p.EarlierID.CompareAndSwap(echoID, 0) {
			return 0, false
		}
	}
	p.Missed.Store(0)
	p.Proved.Store(sent)
	p.Doubts.Store(0)
	rtt = max(1, now-sent)
	p.RTT.Store(int32(rtt))
	if p.Confirmed.Load() {
		return rtt, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.Confirmed.Swap(true) {
		return rtt, false
	}
	if p.TCP {
		s.onlyTCP()
	}
	if m := s.Main[Family(p.Addr.Addr())].Load(); m != nil && m != p && m.Confirmed.Load() && now-m.Heard.Load() < PathStale {
		return rtt, true
	}
	s.BestFor(p.Addr.Addr()).Store(p)
	s.Best.Store(p)
	return rtt, true
}

// pathFrom returns the path with an origin, or nil. It takes no lock for a path that relays use.
func (s *Session) pathFrom(from Origin) *Path {
	if p := s.BestFor(from.Addr.Addr()).Load(); p != nil && p.Origin == from {
		return p
	}
	return s.Find(from)
}

// Find returns the path with an origin, or nil.
func (s *Session) Find(from Origin) *Path {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.paths {
		if p.Origin == from {
			return p
		}
	}
	return nil
}

// HasPaths reports whether the session has any path, confirmed or not.
func (s *Session) HasPaths() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.paths) > 0
}

// Route returns the path for relays to the peer, or nil.
func (s *Session) Route(now int64) *Path { return Live(&s.Best, now) }

// Answered reports whether the peer answered on a path after the log last saw it (seen, in ms since 1970), and still answers. A client that
// sends to all members also answers all of them. For such a client an answer counts only briefly; after that the log decides.
func (s *Session) Answered(at *Path, seen, now int64) bool {
	proved := at.Proved.Load()
	return proved > seen && (at.EchoID.Load() == 0 || now-at.Echoed.Load() < ProveFor) && (s.Settled() || now-proved < StillHeard)
}

// Expire removes silent paths, and moves relays off a path that stopped answering. It returns the number of removed paths.
func (s *Session) Expire(now int64) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	keep := s.paths[:0]
	for _, p := range s.paths {
		limit := int64(PathExpiry)
		if !p.Confirmed.Load() {
			limit = 60_000
		}
		if now-p.Heard.Load() <= limit {
			keep = append(keep, p)
		}
	}
	gone := len(s.paths) - len(keep)
	clear(s.paths[len(keep):])
	s.paths = keep
	if gone > 0 || s.Best.Load() == nil || s.Best.Load().Missed.Load() >= MaxMissed {
		s.choose()
	}
	return gone
}

// choose selects the path of each family, and the best of both: paths that answer first, then the latest packet. It is called with mu held.
func (s *Session) choose() {
	var v4, v6 *Path
	for _, p := range s.paths {
		if !p.Confirmed.Load() {
			continue
		}
		if p.Addr.Addr().Is4() {
			v4 = better(v4, p)
		} else {
			v6 = better(v6, p)
		}
	}
	s.V4.Store(v4)
	s.V6.Store(v6)
	s.Best.Store(better(v4, v6))
}

// AllPaths appends the paths of the session.
func (s *Session) AllPaths(paths []*Path) []*Path {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append(paths, s.paths...)
}

// AddPath adds a path on which the peer has not been heard yet.
func (s *Session) AddPath(to Origin) *Path {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.add(to)
}

// RemovePaths removes some paths, and chooses among the rest.
func (s *Session) RemovePaths(isGone func(*Path) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paths = slices.DeleteFunc(s.paths, isGone)
	s.choose()
}

// ChooseIfUnset chooses the paths for relays, unless the session has them.
func (s *Session) ChooseIfUnset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Best.Load() == nil {
		s.choose()
	}
}

// KeepOnly removes all paths but that of a packet, which learns the local address that the peer uses. Nothing may use the paths yet.
func (s *Session) KeepOnly(from Origin) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paths = slices.DeleteFunc(s.paths, func(p *Path) bool { return p.Addr != from.Addr || p.Port != from.Port })
	for _, p := range s.paths {
		p.Origin = from
	}
}

// Uses reports whether a peer has sent something on a path of this family recently.
func (s *Session) Uses(from Origin, now int64) bool {
	at := s.BestFor(from.Addr.Addr()).Load()
	return at != nil && now-at.Heard.Load() < FreshEnough
}

// PathWithoutHello returns a confirmed UDP path of a family with a packet since a time, on which this member has answered no HELLO, or nil.
func (s *Session) PathWithoutHello(v6 bool, since int64) *Path {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.paths {
		if p.Confirmed.Load() && !p.TCP && p.IsIPv6() == v6 && p.Heard.Load() >= since && p.Answered.Load() == 0 {
			return p
		}
	}
	return nil
}

// onlyTCP marks the IPv4 UDP paths as unconfirmed, because a client uses TCP only while it receives nothing over UDP. It is called with mu
// held.
func (s *Session) onlyTCP() {
	for _, p := range s.paths {
		if !p.TCP && p.Addr.Addr().Is4() {
			p.Confirmed.Store(false)
		}
	}
}

// WithEachPath calls f for each path, while no other goroutine can change them. f must not call the session.
func (s *Session) WithEachPath(f func(*Path)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.paths {
		f(p)
	}
}
