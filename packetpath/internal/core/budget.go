package core

import (
	"math"

	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/vl1"
)

// The source address of a packet may be forged. So until an address has answered a challenge, it gets no more bytes than it has sent.
//
// The bytes of a packet first pay for the replies to it ([Worker.Budget]). The rest becomes the credit of its path, which pays for the
// challenges. Nothing else is sent on a path that is not confirmed, at the member of a peer as at its standby.

// SaveBudget makes what is left of the current packet the credit of its path, which is not confirmed.
func (w *Worker) SaveBudget(at *session.Path) {
	at.Earn(w.Budget)
	w.Budget = 0
}

// TakeBudget returns the budget for a reply that another goroutine sends later. It leaves enough for a challenge.
func (w *Worker) TakeBudget() int {
	if w.Budget == Unlimited {
		return Unlimited
	}
	taken := max(0, w.Budget-session.ChallengeLen)
	w.Budget -= taken
	return taken
}

// Afford reports whether a packet may be sent on a path, and pays for it if the path is not confirmed.
func (w *Worker) Afford(at *session.Path, p vl1.Packet) bool {
	if at.Confirmed.Load() {
		return true
	}
	if at.Credit.Add(-int32(len(p))) >= 0 {
		return true
	}
	at.Credit.Add(int32(len(p)))
	w.Inc(stats.UnconfirmedWithheld)
	return false
}

// Unlimited is the budget of a packet on a confirmed path.
const Unlimited = math.MaxInt
