package upstream

import (
	"hash/fnv"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// silentAfter is the silence on the link after which a member counts as gone, although the log does not say so. It matters only without a
// quorum.
const silentAfter = 15 * time.Second

// members is how one member sees the cluster. The lists are ascending.
type members struct {
	up        []table.MemberID // by the log
	heard     []table.MemberID // those of them that are not silent
	available []table.MemberID // those of them that do not drain
	speaker   table.MemberID
	ipv6      bool // all that are up have an IPv6 endpoint
}

func (n *Node) membersIn(state *fsm.State) members {
	ms := members{ipv6: true}
	for i := range state.Members {
		m := &state.Members[i]
		if m.Status != fsm.StatusUp {
			continue
		}
		ms.up = append(ms.up, m.ID)
		_, hasIPv6 := firstEndpoint(m, true)
		ms.ipv6 = ms.ipv6 && hasIPv6
		if !n.hears(m.ID) {
			continue
		}
		if ms.heard = append(ms.heard, m.ID); !m.Draining() {
			ms.available = append(ms.available, m.ID)
		}
	}
	candidates := ms.available
	if len(candidates) == 0 {
		candidates = ms.heard
	}
	switch named := n.settingsIn(state).Speaker; {
	case slices.Contains(candidates, named):
		ms.speaker = named
	case len(candidates) > 0:
		ms.speaker = candidates[0]
	default:
		ms.speaker = n.self
	}
	return ms
}

func (n *Node) hears(id table.MemberID) bool {
	if id == n.self || n.cluster.Network == nil {
		return id == n.self
	}
	silence, ever := n.cluster.Network.Link.Silence(uint16(id))
	if !ever {
		silence = time.Since(n.began)
	}
	return silence < silentAfter
}

// after returns the available member that follows one, in a circle.
func (ms *members) after(id table.MemberID) table.MemberID {
	if len(ms.available) == 0 {
		return id
	}
	return ms.available[(slices.Index(ms.available, id)+1)%len(ms.available)]
}

// successor returns the member that takes a device from its home, or 0. Members with the same view find the same one.
func (ms *members) successor(device vl1.Address, standby table.MemberID) (best table.MemberID) {
	if slices.Contains(ms.available, standby) {
		return standby
	}
	var most uint64
	for _, id := range ms.available {
		h := fnv.New64a()
		_, _ = h.Write(device.Append([]byte{byte(id), byte(id >> 8)}))
		if best == 0 || h.Sum64() > most {
			best, most = id, h.Sum64()
		}
	}
	return best
}

// surveyNewAfter is how long a member is available before devices are moved to it. It may fail again, or be restarted again.
const surveyNewAfter = 60_000

// followMembers takes a new view of the cluster.
func (l *loop) followMembers(next members) {
	old := l.members
	l.members = next
	if slices.Equal(old.up, next.up) && slices.Equal(old.heard, next.heard) && slices.Equal(old.available, next.available) {
		return
	}
	joined := slices.ContainsFunc(next.available, func(id table.MemberID) bool { return !slices.Contains(old.available, id) })
	grew := joined || len(next.heard) > len(old.heard) || len(next.up) > len(old.up)
	for _, d := range l.schedule {
		d.mu.Lock()
		if d.Home == l.self && grew {
			d.announceAt = 0
		}
		if joined {
			d.surveysHere = 0
		}
		if d.Home == l.self && joined {
			d.surveyAt = min(d.surveyAt, l.now+surveyNewAfter+d.jitter(surveyNewAfter/2))
		}
		d.mu.Unlock()
		d.due = min(d.due, l.now) // keeps the order of the heap
	}
}
