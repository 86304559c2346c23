package client

import (
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// learn adds an unknown path after an OK on it. After other packets it sends a HELLO there.
func (c *Client) learn(e *Env, p *path, r *peer, v vl1.Verb) {
	picky := c.fam.Learn == LearnSticky || c.fam.Learn == LearnStickyFirstDead || c.fam.Learn == LearnLast
	at := -1
	if v == vl1.VerbOK || picky {
		if at = r.place(c.fam, p, e.Now); at < 0 {
			return
		}
	}
	if v == vl1.VerbOK {
		r.set(at, p, e.Now, 1)
		e.notice(c, Notice{Kind: Learned, Peer: r.id.Address, At: p.addr})
		return
	}
	if c.fam.ConfirmGate && !r.mayTry(p, e.Now) {
		return
	}
	c.contact(e, r, p.sock, p.addr, true)
	p.lastOut = e.Now
}

// mayTry allows one HELLO to an unknown path in a second.
func (r *peer) mayTry(p *path, now int64) bool {
	r.tried = slices.DeleteFunc(r.tried, func(t attempt) bool { return now-t.at > confirmEvery })
	if slices.ContainsFunc(r.tried, func(t attempt) bool { return t.p == p }) {
		return false
	}
	r.tried = append(r.tried, attempt{p: p, at: now})
	return true
}

// knows refreshes the entry of a path after an authentic packet with hops 0. It returns true if the path is known, or must not be learned
// because it is a second port of a live path.
func (r *peer) knows(f *Family, p *path, now int64) bool {
	for i := range r.slots {
		s := &r.slots[i]
		if s.p == p {
			s.learned = now
			return true
		}
		if f.Learn == LearnOneSocket && sameIP(s.p.addr, p.addr) && s.p.sock == p.sock && s.p.alive(now) {
			return true
		}
	}
	return false
}

// place returns the index for a new path in the table, which may be one past its end. It returns -1 if the path is not wanted.
func (r *peer) place(f *Family, p *path, now int64) int {
	switch f.Learn {
	case LearnSticky:
		if r.redundant(p, now) {
			return -1
		}
		if i := slices.IndexFunc(r.slots, func(s slot) bool { return sameNet(s.p.addr, p.addr) }); i >= 0 {
			return i
		}
		return r.freeOrWorst(f, now, false)
	case LearnStickyFirstDead:
		if r.redundant(p, now) {
			return -1
		}
		return r.freeOrWorst(f, now, true)
	case LearnFirstDead:
		if i := slices.IndexFunc(r.slots, func(s slot) bool { return !s.p.alive(now) || sameIP(s.p.addr, p.addr) }); i >= 0 {
			return i
		}
		return r.freeOrWorst(f, now, false)
	case LearnLast:
		for i := range r.slots {
			if q := r.slots[i].p; familyOf(q.addr) == familyOf(p.addr) {
				if q.addr == r.preferred[familyOf(q.addr)] && now-q.lastIn <= lastAlive {
					return -1
				}
				return i
			}
		}
		return len(r.slots)
	case LearnFreeFirst:
		return r.freeOrLongestDead(f, p, now)
	default:
		return r.freeOrOldest(f, p, now)
	}
}

// lastAlive is how long a path counts as alive after its last datagram, under LearnLast.
const lastAlive = 45_000

// redundant reports whether a live path already covers this one: same socket and address family, or same network.
func (r *peer) redundant(p *path, now int64) bool {
	return slices.ContainsFunc(r.slots, func(s slot) bool {
		return s.p.alive(now) && (s.p.sock == p.sock && familyOf(s.p.addr) == familyOf(p.addr) || sameNet(s.p.addr, p.addr))
	})
}

// freeOrWorst returns the first dead entry if firstDead is set, else a free one, else the worst.
func (r *peer) freeOrWorst(f *Family, now int64, firstDead bool) int {
	at, worst := -1, int64(0)
	for i := range r.slots {
		s := &r.slots[i]
		q := s.p.quality(now)
		if f.Learn == LearnFirstDead {
			q /= int64(s.priority)
		}
		if q > worst {
			at, worst = i, q
			if firstDead && !s.p.alive(now) {
				return i
			}
		}
	}
	if len(r.slots) < f.MaxPaths {
		return len(r.slots)
	}
	return at
}

// freeOrLongestDead returns a free entry, else the one with the highest score: the seconds since it died, plus one point each for the same
// IP, port and socket.
func (r *peer) freeOrLongestDead(f *Family, p *path, now int64) int {
	if len(r.slots) < f.MaxPaths {
		return len(r.slots)
	}
	at, most := -1, int64(0)
	worst, worstAt := int64(0), -1
	for i := range r.slots {
		s := &r.slots[i]
		score := int64(0)
		if !s.p.alive(now) {
			score = (now - s.p.lastIn) / 1000
		}
		if sameIP(s.p.addr, p.addr) {
			score++
			if s.p.addr.Port() == p.addr.Port() {
				score++
				if s.p.sock == p.sock {
					score++
				}
			}
		}
		if score > most {
			at, most = i, score
		}
		if q := s.p.quality(now) / int64(s.priority); q > worst {
			worstAt, worst = i, q
		}
	}
	if most == 0 {
		return worstAt
	}
	return at
}

// freeOrOldest returns the dead entry with the same IP and socket, else a free one, else the one silent for longest.
func (r *peer) freeOrOldest(f *Family, p *path, now int64) int {
	oldest, age := -1, int64(0)
	for i := range r.slots {
		q := r.slots[i].p
		if a := now - q.lastIn; a > age {
			oldest, age = i, a
		}
		if sameIP(q.addr, p.addr) && q.sock == p.sock && !q.alive(now) {
			return i
		}
	}
	if len(r.slots) < f.MaxPaths {
		return len(r.slots)
	}
	return oldest
}
