package packetpath

import "github.com/rootd/rootd/transport/vl1"

// The source address of a packet may be forged. So until an address has answered a challenge, it gets no more bytes than it has sent.
//
// The bytes of a packet first pay for the replies to it (worker.budget). The rest becomes the credit of its path, which pays for the
// challenges. Nothing else is sent on a path that is not confirmed, at the member of a peer as at its standby.

const (
	maxCredit = 4096
	// challengeLen is the length of the longest challenge.
	challengeLen = vl1.HeaderLen + vl1.AddressLen
)

// earn adds to the credit of a path.
func (at *path) earn(bytes int) {
	if at.credit.Load() < maxCredit {
		at.credit.Add(int32(min(bytes, maxCredit)))
	}
}

// grantChallenge pays for one challenge on the path of a peer that another member hands over. Its address has answered that member. Clients
// before 1.6 answer one ECHO a second, from all members together, and send too little to pay for the repetitions.
func (at *path) grantChallenge() {
	if !at.confirmed.Load() && at.credit.Load() < challengeLen {
		at.earn(challengeLen)
	}
}

// saveBudget makes what is left of the current packet the credit of its path, which is not confirmed.
func (w *worker) saveBudget(at *path) {
	at.earn(w.budget)
	w.budget = 0
}

// takeBudget returns the budget for a reply that another goroutine sends later. It leaves enough for a challenge.
func (w *worker) takeBudget() int {
	if w.budget == unlimited {
		return unlimited
	}
	taken := max(0, w.budget-challengeLen)
	w.budget -= taken
	return taken
}

// afford reports whether a packet may be sent on a path, and pays for it if the path is not confirmed.
func (w *worker) afford(at *path, p vl1.Packet) bool {
	if at.confirmed.Load() {
		return true
	}
	if at.credit.Add(-int32(len(p))) >= 0 {
		return true
	}
	at.credit.Add(int32(len(p)))
	w.inc(UnconfirmedWithheld)
	return false
}
