package multicast

import (
	"slices"

	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// This file divides the members of a large group among several answers, each of which fits into a datagram. A client asks for a group
// only once a minute, so its multicasts miss a member that no answer has named for that long.

const (
	// maxAnswers to one request hold about as many members as the answer of ZeroTier's own root.
	maxAnswers = 9
	// busyAsker is how much of its limit for GATHERs, in ms at that rate, a peer may have used and still get several answers. The homes of
	// a group send theirs before the peer is charged for them.
	busyAsker = 500
)

// request is a MULTICAST_GATHER that is being answered.
type request struct {
	asker vl1.Address
	group vl1.Group
	limit int    // of the members in all answers together
	seed  uint64 // of their choice
}

// newRequest returns a request for at most so many answers.
func (w *Worker) newRequest(asker vl1.Address, g *vl1.Gather, answers int) request {
	limit := min(g.Limit, uint32(answers*w.answerSize())) // a limit of 2^31 or more is negative as an int of 32 bits
	return request{asker: asker, group: g.Group, limit: int(limit), seed: w.Random.Uint64()}
}

// answersFor returns how many answers the next request of a peer may get.
func (w *Worker) answersFor(s *session.Session) int {
	if s.Gathers.IdleFor(w.Now) < -busyAsker {
		return 1
	}
	return maxAnswers
}

func (w *Worker) answerSize() int { return min(w.Limits.GatherMax, MaxGathered) }

// subscribers returns the subscribers in an answer to a request, whose numbers begin at 0. After the last answer there are none.
func (w *Worker) subscribers(r *request, answer int, space []vl1.Address) (total int, members []vl1.Address) {
	size := w.answerSize()
	from, to := answer*size, min((answer+1)*size, r.limit)
	switch {
	case from >= to:
		return 0, space[:0]
	case r.limit <= size:
		return w.Subscriptions.Gather(r.group, r.asker, r.limit, w.Now, r.seed, space)
	}
	return w.Subscriptions.gatherRange(r.group, r.asker, from, to, w.Now, r.seed, space)
}

// members is [Worker.subscribers], but the first answer also has the owner of an address.
func (w *Worker) members(r *request, answer int, space []vl1.Address) (total int, members []vl1.Address) {
	total, members = w.subscribers(r, answer, space)
	if answer > 0 {
		return total, members
	}
	if a, ok := w.resolver(&r.group, r.asker); ok && !slices.Contains(members, a) {
		others := max(min(r.limit, w.answerSize()), 1) - 1
		total, members = total+1, append(members[:min(len(members), others)], a)
	}
	return total, members
}
