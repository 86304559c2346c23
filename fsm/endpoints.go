package fsm

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/fsm/table"
)

// Each member judges whether clients reach its endpoints, and notes those that they do not. The notes are one record, which members of the
// previous release keep without reading it. Each line is one note: member ID, endpoint, verdict, time in ms since 1970.

// EndpointNotes is the collection of that record.
const EndpointNotes = "endpoints"

func (s *State) endpointNotes() string {
	if r := s.Records.Get(EndpointNotes, ""); r != nil {
		return r.Value
	}
	return ""
}

// Verdict is what a member has found out about one of its endpoints. The words are part of the log format.
type Verdict string

// The verdicts.
const (
	EndpointOpen     Verdict = ""
	EndpointClosed   Verdict = "closed"   // neither probes nor clients get answers
	EndpointNoClient Verdict = "noclient" // probes get answers, but its clients did not, and have answered at other members
	EndpointNoProbe  Verdict = "noprobe"  // clients get answers, but probes do not
)

// Closed reports whether clients do not reach the endpoint.
func (v Verdict) Closed() bool { return v == EndpointClosed || v == EndpointNoClient }

// A member that goes back to the previous release cannot withdraw its notes, so they do not last by themselves.
const (
	// ClosedAtLeast is the time after which an answered probe overrules [EndpointClosed]. Older probes have left the log by then.
	ClosedAtLeast = time.Minute
	// NoClientFor is how long [EndpointNoClient] lasts. Only clients can disprove it, and steering sends none while it lasts.
	NoClientFor = 10 * time.Minute
)

// EndpointNote is the verdict on an endpoint that is not simply open.
type EndpointNote struct {
	Member   table.MemberID
	Endpoint netip.AddrPort
	Verdict  Verdict
	Since    int64 // ms since 1970
}

// parseEndpointNote returns false for a line of a later version.
func parseEndpointNote(line string) (EndpointNote, bool) {
	var fields [4]string
	line = strings.TrimSpace(line)
	for i := range fields {
		fields[i], line, _ = strings.Cut(line, " ")
	}
	member, badMember := strconv.ParseUint(fields[0], 10, 16)
	endpoint, badEndpoint := netip.ParseAddrPort(fields[1])
	since, badSince := strconv.ParseInt(fields[3], 10, 64)
	n := EndpointNote{table.MemberID(member), endpoint, Verdict(fields[2]), since}
	return n, badMember == nil && badEndpoint == nil && badSince == nil
}

// EndpointNote returns the note on an endpoint of a member. Without a note, the verdict is [EndpointOpen]. It allocates nothing.
func (s *State) EndpointNote(id table.MemberID, endpoint netip.AddrPort) EndpointNote {
	for line := range strings.Lines(s.endpointNotes()) {
		n, ok := parseEndpointNote(line)
		if ok && n.Member == id && n.Endpoint == endpoint {
			return n
		}
	}
	return EndpointNote{Member: id, Endpoint: endpoint}
}

// NoteEndpoints returns the edit that replaces the notes of a member, or nil if the log has them. It drops those of removed members.
func (s *State) NoteEndpoints(id table.MemberID, notes []EndpointNote) *record.Edit {
	var lines []string
	present := s.endpointNotes()
	for line := range strings.Lines(present) {
		n, _ := parseEndpointNote(line)
		_, isMember := s.Member(n.Member)
		if isMember && n.Member != id {
			lines = append(lines, line)
		}
	}
	for _, n := range notes {
		lines = append(lines, fmt.Sprintf("%d %s %s %d\n", id, n.Endpoint, n.Verdict, n.Since))
	}
	slices.Sort(lines)
	text := strings.Join(lines, "")
	if text == present {
		return nil
	}
	return &record.Edit{
		Conditions: []record.Condition{{Collection: EndpointNotes, Version: s.Records.Get(EndpointNotes, "").Version()}},
		Changes:    []record.Record{{Collection: EndpointNotes, Value: text}},
	}
}

// Unreached returns the endpoints of a member that clients cannot reach, one bit each. The member's own verdict counts first, and the
// probes of the others second. It allocates nothing.
func (s *State) Unreached(m *Member) (unreached uint32) {
	asked, answered := s.Reachable(m.ID)
	for i, endpoint := range m.Endpoints {
		bit := uint32(1) << i
		note := s.EndpointNote(m.ID, endpoint)
		age := time.Duration(s.HealthTime-note.Since) * time.Millisecond
		closed := asked&^answered&bit != 0
		switch note.Verdict {
		case EndpointClosed:
			closed = answered&bit == 0 || age < ClosedAtLeast
		case EndpointNoClient:
			closed = closed || age < NoClientFor
		case EndpointNoProbe:
			closed = false
		}
		if closed {
			unreached |= bit
		}
	}
	return unreached
}

// ClosedIn reports whether a member gets no clients in an address family, because they reach none of its endpoints there. That needs
// another member that they do reach: so neither a misjudgement nor a rule on all machines leaves clients without a member.
func (s *State) ClosedIn(m *Member, v6 bool) bool {
	if !s.unreachedIn(m, v6) {
		return false
	}
	for i := range s.Members {
		o := &s.Members[i]
		serves := s.StatusOf(o.ID) == StatusUp && !o.Draining() && o.PlanetOf(v6) != 0
		if serves && !s.unreachedIn(o, v6) {
			return true
		}
	}
	return false
}

// unreachedIn reports whether a member has endpoints in a family, and all of them are unreached.
func (s *State) unreachedIn(m *Member, v6 bool) bool {
	var family uint32
	for i, endpoint := range m.Endpoints {
		if endpoint.Addr().Is4() != v6 {
			family |= 1 << i
		}
	}
	return family != 0 && family&^s.Unreached(m) == 0
}

// Lists reports whether the planet has an address for this root. Clients follow redirects only to such addresses, with any port.
func (s *State) Lists(address netip.Addr) bool {
	if s.Planet == nil {
		return false
	}
	for i := range s.Planet.World.Roots {
		root := &s.Planet.World.Roots[i]
		if root.Identity.Address == s.Cluster.Root.Address {
			return slices.ContainsFunc(root.Endpoints, func(e netip.AddrPort) bool { return e.Addr() == address })
		}
	}
	return false
}
