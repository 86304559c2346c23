package upstream

import (
	"cmp"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// report is what the speaker tells the other members. It is immutable once it is published.
type report struct {
	Speaker   table.MemberID      `json:"speaker"`
	Changed   uint64              `json:"changed"` // as in the settings that it is about
	Roots     []admin.ForeignRoot `json:"roots"`
	SeenAt    netip.AddrPort      `json:"seen_at,omitzero"`
	BehindNAT bool                `json:"behind_nat,omitempty"`
	Deaf      bool                `json:"deaf,omitempty"`
	Called    uint64              `json:"called"` // see [rollCall]

	via []netip.AddrPort // endpoints of the roots that answer, the nearest first
	at  time.Time        // when this member got it
}

// rootsPerMessage fit into one. With foreign roots in both planets, a report takes two.
const rootsPerMessage = vl1.MaxRoots

// findVia sets the field via.
func (r *report) findVia() {
	nearest := slices.SortedStableFunc(slices.Values(r.Roots), func(a, b admin.ForeignRoot) int { return cmp.Compare(a.RTTMillis, b.RTTMillis) })
	for i := range nearest {
		if nearest[i].RTTMillis != 0 {
			r.via = append(r.via, nearest[i].Endpoint)
		}
	}
}

// heardReport takes a part of a report. The roots that it lacks stay as they were.
func (l *loop) heardReport(r *report) {
	part := r.Roots
	r.Roots = nil
	for _, root := range l.c.roots {
		f := l.report.Load().root(root.Identity.Address)
		if i := slices.IndexFunc(part, func(p admin.ForeignRoot) bool { return p.Address == f.Address }); i >= 0 {
			f = part[i]
		}
		r.Roots = append(r.Roots, f)
	}
	r.findVia()
	r.at, l.called = time.Now(), r.Called
	l.report.Store(r)
}

// root returns what the report has about a root. The report may be nil.
func (r *report) root(a vl1.Address) admin.ForeignRoot {
	if r != nil {
		if i := slices.IndexFunc(r.Roots, func(f admin.ForeignRoot) bool { return f.Address == a }); i >= 0 {
			return r.Roots[i]
		}
	}
	return admin.ForeignRoot{Address: a, State: admin.RootUnknown}
}

// currentReport returns the last report, or nil if it is too old to show.
func (n *Node) currentReport() *report {
	if r := n.report.Load(); r != nil && time.Since(r.at) < 3*reportEvery*time.Millisecond {
		return r
	}
	return nil
}

// publish tells all members how the roots answer, if that has changed or is due.
func (l *loop) publish() {
	s := l.speaking
	r := &report{Speaker: l.self, Changed: l.c.Changed, SeenAt: s.seenAt, BehindNAT: s.behindNAT, Called: l.called}
	for _, root := range l.c.roots {
		r.Roots = append(r.Roots, s.describe(root, 1+len(l.state.Networks.Controllers())))
	}
	if r.findVia(); len(r.via) > 0 {
		s.answeredAt = l.now
	}
	r.Deaf = l.now-s.answeredAt >= deafAfter
	if last := l.report.Load(); last != nil {
		if r.at = last.at; l.now < s.reportAt && reflect.DeepEqual(r, last) {
			return
		}
	}
	r.at, s.reportAt = time.Now(), l.now+reportEvery
	l.report.Store(r)
	for roots := range slices.Chunk(r.Roots, rootsPerMessage) {
		part := *r
		part.Roots = roots
		l.tellAll(&message{Report: &part})
	}
}

// describe takes the number of identities from the log, because the root opens a new one a moment later.
func (s *speaker) describe(root *foreignRoot, identities int) admin.ForeignRoot {
	f := admin.ForeignRoot{Address: root.Identity.Address, State: admin.RootSilent}
	known := map[vl1.Address]bool{}
	for _, t := range s.talks {
		switch a := t.identity.Address; {
		case t.root != root:
		case t.collided && len(f.Collisions) < maxCollisions && !slices.Contains(f.Collisions, a):
			f.Collisions = append(f.Collisions, a)
		case t.answers():
			if t.current {
				known[a] = true
			}
			if f.RTTMillis == 0 { // IPv4 comes first, which every member is likely to have
				f.Endpoint, f.RTTMillis, f.Version = t.endpoints[0], t.rtt, t.version
			}
		case !f.Endpoint.IsValid():
			f.Endpoint = t.endpoints[0]
		}
	}
	switch {
	case f.Collisions != nil:
		f.State = admin.RootCollision
	case len(known) >= identities:
		f.State = admin.RootAnswers
	case f.RTTMillis != 0:
		f.State = admin.RootPartly
	}
	return f
}
