package packetpath

// request is work for the maintenance loop, which owns the resets and the checks of paths. Other members and the failover ask for it.
type request struct {
	kind byte // kindKnock, kindRetest or kindCheck
	s    *session
	v6   bool
	at   *path // for a knock or a check; nil: the maintenance loop chooses
}

// request queues work, or drops it if too much is waiting. Whoever needs it asks again.
func (w *worker) request(q request) {
	select {
	case w.root.requests <- q:
	default:
		w.inc(RoamsDropped)
	}
}

func (w *worker) handleRequest(book *rttBook, q request) {
	s := q.s
	if w.root.fenced.Load() {
		return
	}
	switch q.kind {
	case kindCheck:
		if q.at == nil {
			w.checkIdleFamily(&book.checks, s, q.v6)
		} else {
			w.doubt(&book.checks, s, q.at)
		}
	case kindRetest:
		w.retest(book.roams, s)
	case kindKnock:
		if q.at == nil {
			q.at = w.pathForKnock(s, q.v6)
		}
		if q.at != nil {
			w.knock(book.roams, s, q.at)
		}
	}
}

// pathForKnock returns the path on which this member reaches a client that another member has lost, or nil.
func (w *worker) pathForKnock(s *session, v6 bool) *path {
	if w.attachedHere(s, v6) {
		return live(s.family(v6), w.now)
	}
	return w.root.standbyPath(s.id.Address)
}
