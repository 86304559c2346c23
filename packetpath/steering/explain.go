package steering

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/geo/steer"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// rttLimit is how many round trips are listed if the caller sets no limit.
const rttLimit = 1000

func (s *Steering) Explain(ctx context.Context, who, member string) (*admin.Explanations, error) {
	what := "explain " + who
	var q packetpath.Question
	if member != "" {
		_, m, err := s.cluster.Find(what, member)
		if err != nil {
			return nil, err
		}
		q.Member = m.ID
	}
	out := &admin.Explanations{Who: who}
	if ip, err := netip.ParseAddr(who); err == nil {
		q.IP = ip.Unmap()
		if place, ok := s.cluster.Locate(q.IP); ok {
			q.Unit, q.RadiusKm = place.Unit, place.RadiusKm
		}
		s.explain(out, q, q.IP.Is6())
		return out, nil
	}
	text, _, _ := strings.Cut(who, ":") // an identity starts with the address
	var err error
	if q.Peer, err = vl1.ParseAddress(text); err != nil {
		return nil, admin.Refuse(what, "it is neither an address of a device nor an IP address", "give the 10 hexadecimal digits that rootctl device list shows, or an IP address")
	}
	state := s.cluster.View().State()
	var rec table.Record
	if !state.Peer(q.Peer, &rec) {
		return nil, fmt.Errorf("%w: unknown device %s", admin.ErrNotFound, q.Peer)
	}
	for _, v6 := range []bool{false, true} {
		if !v6 && rec.V4.IsValid() || v6 && rec.V6.IsValid() {
			q.V6, q.Measurement = v6, s.measurementOf(ctx, state, &rec, v6)
			s.explain(out, q, v6)
		}
	}
	if len(out.Families) == 0 {
		return nil, admin.Refuse(what, "the log does not know an endpoint of it", "it is known by its identity only; explain an IP address instead")
	}
	return out, nil
}

// peerFamily is one address family of a peer.
type peerFamily struct {
	Peer vl1.Address `json:"peer"`
	V6   bool        `json:"v6"`
}

// measurementTimeout is short, because an explanation from the log alone is better than a late one.
const measurementTimeout = 2 * time.Second

// measurementOf gets the measurement of a peer from its member. It returns nil if there is no such member, or if that does not answer.
func (s *Steering) measurementOf(ctx context.Context, state *fsm.State, rec *table.Record, v6 bool) *packetpath.Measurement {
	id, attached := state.Attached(rec, v6)
	member, known := state.Member(id)
	switch {
	case !attached || !known:
		return nil
	case id == s.cluster.ID():
		m := s.root.Measurement(rec.Address, v6)
		return &m
	case member.Feature < packetpath.MeasuringLevel || s.cluster.Calls == nil:
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, measurementTimeout)
	defer cancel()
	m, err := callMeasurement.Ask(ctx, s.cluster.Calls, id, peerFamily{rec.Address, v6})
	if err != nil {
		return nil
	}
	return &m
}

// explain adds one family's explanation.
func (s *Steering) explain(out *admin.Explanations, q packetpath.Question, v6 bool) {
	a, ok := s.root.Explain(q)
	if !ok {
		return
	}
	out.Index, out.Steering = a.Index, a.Mode.String()
	x := s.explanation(&a, v6)
	if m := q.Measurement; m != nil {
		x.Own, x.Measuring = m.Decides, m.Running
		if m.RetryAt != 0 && !m.Running {
			x.Retry = logTime(m.RetryAt)
		}
	}
	out.Families = append(out.Families, x)
}

func (s *Steering) explanation(a *packetpath.Answer, v6 bool) admin.Explanation {
	state := s.cluster.View().State()
	name := func(id uint16) string { return state.MemberName(table.MemberID(id)) }
	x := admin.Explanation{
		Family: "v4", Address: a.Endpoint, RadiusKm: a.Peer.RadiusKm, Software: a.Peer.Family.String(),
		Member: name(a.Peer.Current), Best: name(a.Decision.Best), Target: name(a.Decision.Target), Reason: a.Decision.Reason.String(),
		Gain: inMillis(a.Gain), Need: admin.Need{
			Margin: inMillis(a.Need.Margin), Percent: inMillis(a.Need.Percent), Deviation: inMillis(a.Need.Deviation),
			Radius: inMillis(a.Need.Radius), Back: inMillis(a.Need.Back), Spread: inMillis(a.Need.Spread), Total: inMillis(a.Need.Total),
		},
		Rest: a.Rest.Seconds(), MovesLeft: a.MovesLeft, Failed: name(a.Barred), FailedRest: a.BarredFor.Seconds(),
		Handoff: admin.HandoffHistory{
			UnderWay: name(uint16(a.Handoff.Target)), From: name(uint16(a.Handoff.From)), At: logTime(a.Handoff.At), Since: logTime(a.Handoff.Since(v6)),
			Moves: int(a.Peer.Moves), Fails: int(a.Handoff.Fails),
		},
	}
	if v6 {
		x.Family = "v6"
	}
	if a.Peer.Unit.Known() {
		x.Position = a.Peer.Unit.Point().String()
	}
	for i := range a.Members {
		x.Costs = append(x.Costs, cost(&a.Members[i], name))
	}
	for _, id := range a.Awaited {
		x.Awaited = append(x.Awaited, name(id))
	}
	hideUnknown(&x, a.Decision.Reason)
	if a.Shadow != nil {
		x.Shadow = &admin.ShadowResult{Target: name(a.Shadow.Decision.Target), Reason: a.Shadow.Decision.Reason.String()}
	}
	return x
}

// hideUnknown removes the conclusions that come from placeholders. These only spread peers over the members.
func hideUnknown(x *admin.Explanation, reason steer.Reason) {
	isUnknown := func(member string) bool {
		return slices.ContainsFunc(x.Costs, func(c admin.Cost) bool { return c.Member == member && c.Unknown })
	}
	if isUnknown(x.Member) || isUnknown(x.Best) {
		x.Gain = 0
	}
	if !isUnknown(x.Best) {
		return
	}
	x.Best = ""
	if reason == steer.MovePlace {
		x.Target, x.Reason = "", steer.StayUnknown.String()
	}
}

func cost(t *steer.Terms, name func(uint16) string) admin.Cost {
	c := admin.Cost{
		Member: name(t.Member), Out: t.Out.String(), Km: t.Km, Dev: inMillis(t.Dev), Samples: t.Samples, Wide: t.Wide,
		Weight: t.Weight, Load: inMillis(t.Load), Unknown: t.Unknown,
	}
	if !t.Unknown {
		c.Cost, c.Access = inMillis(t.Cost), inMillis(t.Access)
	}
	if v := inMillis(t.Distance); t.Distance >= 0 {
		c.Distance = &v
	}
	if v := inMillis(t.Measured); t.Measured >= 0 {
		c.Measured = &v
	}
	return c
}

func inMillis[T int32 | uint32 | int64](us T) float64 { return float64(us) / 1000 }

// logTime turns seconds of the log into a time; 0 is none.
func logTime(s uint32) time.Time {
	if s == 0 {
		return time.Time{}
	}
	return table.Epoch.Add(time.Duration(s) * time.Second)
}

func (s *Steering) RoundTrips(_ context.Context, f admin.RTTFilter) (*admin.RoundTrips, error) {
	var only table.MemberID
	state := s.cluster.View().State()
	if f.Member != "" {
		_, m, err := s.cluster.Find("list round trips", f.Member)
		if err != nil {
			return nil, err
		}
		only = m.ID
	}
	out := &admin.RoundTrips{Total: state.RTTs.Len(), Rows: []admin.RoundTrip{}}
	for area, rows := range state.RTTs.All() {
		p := area.Prefix()
		if f.Within.IsValid() && !f.Within.Overlaps(p) {
			continue
		}
		out.Rows = appendRTTs(state, out.Rows, p, rows, only)
	}
	slices.SortStableFunc(out.Rows, func(a, b admin.RoundTrip) int {
		return cmp.Or(a.Area.Addr().Compare(b.Area.Addr()), cmp.Compare(a.Area.Bits(), b.Area.Bits()))
	})
	if limit := cmp.Or(f.Limit, rttLimit); len(out.Rows) > limit {
		out.Rows, out.More = out.Rows[:limit], true
	}
	return out, nil
}

func appendRTTs(state *fsm.State, out []admin.RoundTrip, p netip.Prefix, rows []geo.RTT, only table.MemberID) []admin.RoundTrip {
	for _, r := range rows {
		if only == 0 || uint16(only) == r.Member {
			out = append(out, admin.RoundTrip{
				Area: p, Member: state.MemberName(table.MemberID(r.Member)), RTT: inMillis(r.Micros), Dev: inMillis(r.Dev), Samples: int(r.N), At: logTime(r.At),
			})
		}
	}
	return out
}
