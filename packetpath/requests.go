package packetpath

import "github.com/rootd/rootd/packetpath/internal/session"

// request asks the maintenance loop to test a path.
type request struct {
	s  *session.Session
	v6 bool
	at *session.Path // nil: the path of the family v6, unless that was just heard
}

// request queues a test, or drops it if too many are waiting. Its cause recurs: the next relayed packet, keepalive or visit asks again.
func (w *worker) request(q request) {
	select {
	case w.root.requests <- q:
	default:
		w.Inc(RoamsDropped)
	}
}

func (w *worker) handleRequest(c *checks, q request) {
	if q.at == nil {
		w.checkIdleFamily(c, q.s, q.v6)
	} else {
		w.doubt(c, q.s, q.at)
	}
}
