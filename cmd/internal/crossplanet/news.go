package crossplanet

import (
	"cmp"
	"slices"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// A computer sends a HELLO on request only while it does not know the phone. So all members keep the one that it has sent, and a new home
// can join the pair at once.

// NewsPerMessage is how many fit into a message between members.
const NewsPerMessage = 3

// News is what a home tells the other members of a pair.
type News struct {
	Computer vl1.Address `json:"computer"`
	Hello    []byte      `json:"hello"`
	WasUsed  bool        `json:"used,omitempty"`
}

// TakeNews returns the joined pairs that have changed since the last call, or all of them.
func (ps *Pairs) TakeNews(all bool) (news []News) {
	for _, p := range ps.all {
		if p.hello != nil && p.isJoined && (all || p.isUntold) {
			news, p.isUntold = append(news, News{Computer: p.computer, Hello: p.hello, WasUsed: p.wasUsed}), false
		}
	}
	return news
}

// Learn takes the news of another member.
func (ps *Pairs) Learn(r Root, news News) {
	packet, err := vl1.ParsePacket(news.Hello)
	if err != nil || len(packet) > MaxHelloLen || !isHello(packet) || packet.Source() != news.Computer || packet.Dest() != ps.phone {
		return
	}
	p := ps.allowed(r, news.Computer)
	if p == nil {
		return
	}
	if !p.isJoined {
		p.isJoined, p.tries, p.checkAt = true, 0, r.Now()
	}
	if news.WasUsed && !p.wasUsed {
		p.wasUsed, p.usedAt = true, r.Now()-inUseFor
		ps.table.addUser(p.computer)
	}
	p.hello, p.mayBypass = news.Hello, p.mayBypass || news.WasUsed
}

// maxListed is the number of computers in a summary, so that it fits into a message.
const maxListed = 64

// Summary returns the state of the pairs that were needed last, ascending by address.
func (ps *Pairs) Summary(now int64) *admin.UpstreamPairs {
	listed := slices.DeleteFunc(slices.Clone(ps.all), func(p *pair) bool { return !p.isAllowed || (!p.isJoined && p.need(now) == unneeded) })
	slices.SortStableFunc(listed, func(a, b *pair) int { return cmp.Compare(b.lastNeeded(), a.lastNeeded()) })
	summary := &admin.UpstreamPairs{IsCut: len(listed) > maxListed}
	listed = listed[:min(len(listed), maxListed)]
	slices.SortFunc(listed, func(a, b *pair) int { return cmp.Compare(a.computer, b.computer) })
	for _, p := range listed {
		switch {
		case p.isJoined:
			summary.Joined = append(summary.Joined, p.computer)
		case p.hello != nil:
			summary.Waiting = append(summary.Waiting, p.computer)
		default:
			summary.Called = append(summary.Called, p.computer)
		}
	}
	return summary
}
