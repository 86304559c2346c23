package daemon

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// callSessions gets the sessions of some peers from their member. The log gets a new endpoint only every few minutes, so only that member
// has the present one.
const callSessions cluster.Call[[]vl1.Address, map[vl1.Address]session] = "sessions/1"

const (
	sessionsAtOnce = 2000 // peers in one call; with a path for each family, the answer stays below the limit of 1 MiB
	sessionsWithin = time.Second
)

// session is what a member has received from a peer itself.
type session struct {
	HeardMs  int64         `json:"heard"`
	Protocol uint8         `json:"protocol"`
	Version  string        `json:"version"`
	Planet   uint64        `json:"planet"`
	Paths    []sessionPath `json:"paths"` // confirmed ones first, then the last heard first
	NAT      *admin.NAT    `json:"nat,omitempty"`
	Resets   []admin.Reset `json:"resets,omitempty"` // only if a single peer was asked for
}

type sessionPath struct {
	Endpoint  netip.AddrPort `json:"endpoint"`
	HeardMs   int64          `json:"heard"`
	RTT       time.Duration  `json:"rtt"`
	Confirmed bool           `json:"confirmed,omitempty"`
	TCP       bool           `json:"tcp,omitempty"`
	Silent    bool           `json:"silent,omitempty"` // see [silentAfter]
}

func (s *session) confirmed() bool { return len(s.Paths) > 0 && s.Paths[0].Confirmed }

// answers reports whether the peer still answers on a confirmed path.
func (s *session) answers() bool { return slices.ContainsFunc(s.Paths, sessionPath.answers) }

func (p sessionPath) answers() bool { return p.Confirmed && !p.Silent }

// silentAfter returns for how long a living peer may be silent on its path. Relays keep trying the path for minutes longer.
func silentAfter(keepWarm time.Duration) time.Duration {
	const (
		keepAlive = 225 * time.Second // of clients
		retries   = 15 * time.Second  // of an ECHO that gets lost
	)
	return cmp.Or(keepWarm, keepAlive) + retries
}

// session returns the session of a peer at this member.
func (m *member) session(peer vl1.Address) (session, bool) {
	info, ok := m.root.Peer(peer)
	if !ok {
		return session{}, false
	}
	s := session{
		HeardMs: info.LastHeard.UnixMilli(), Protocol: info.Protocol, Planet: info.PlanetTimestamp,
		Version: versionText(info.Protocol, info.Major, info.Minor, info.Revision), NAT: m.root.NAT(peer),
	}
	for _, p := range info.Paths {
		silent := m.cluster.View().Clock().Now().Sub(p.LastHeard) > silentAfter(m.cfg.Peers.KeepWarm)
		s.Paths = append(s.Paths, sessionPath{p.Endpoint, p.LastHeard.UnixMilli(), p.RTT, p.Confirmed, p.TCP, silent})
	}
	slices.SortStableFunc(s.Paths, func(a, b sessionPath) int {
		return cmp.Or(cmp.Compare(yes(b.Confirmed), yes(a.Confirmed)), cmp.Compare(b.HeardMs, a.HeardMs))
	})
	return s, true
}

// handleSessions answers [callSessions], with the present path of each family.
func (m *member) handleSessions(_ context.Context, _ pki.Peer, peers []vl1.Address) (map[vl1.Address]session, error) {
	found := map[vl1.Address]session{}
	for _, peer := range peers[:min(len(peers), sessionsAtOnce)] {
		s, ok := m.session(peer)
		if !ok {
			continue
		}
		var present []sessionPath
		for _, p := range s.Paths {
			if !slices.ContainsFunc(present, func(o sessionPath) bool { return family(o.Endpoint) == family(p.Endpoint) }) {
				present = append(present, p)
			}
		}
		s.Paths = present
		if s.NAT != nil && len(peers) > 1 {
			s.NAT.Predictions = nil // they would not fit into the answer for a list
		}
		if len(peers) == 1 {
			s.Resets = m.root.Resets(peer)
		}
		found[peer] = s
	}
	return found, nil
}

// peerDescriber describes peers for one request, from the log and from the sessions at their members.
type peerDescriber struct {
	m     *member
	state *fsm.State
	// remote has the sessions of the current batch at the other members that answered.
	remote     map[table.MemberID]map[vl1.Address]session
	withResets bool                    // a member searches its whole history for them
	silent     map[table.MemberID]bool // members that are not asked again, so that a long list waits for them only once
}

func (m *member) newPeerDescriber(state *fsm.State) *peerDescriber {
	return &peerDescriber{m: m, state: state, silent: map[table.MemberID]bool{}}
}

// describe returns the peers of the records, in the same order.
func (d *peerDescriber) describe(ctx context.Context, records ...table.Record) []admin.Peer {
	peers := make([]admin.Peer, 0, len(records))
	d.withResets = len(records) == 1
	for batch := range slices.Chunk(records, sessionsAtOnce) {
		d.askMembers(ctx, batch)
		for i := range batch {
			peers = append(peers, d.peer(&batch[i]))
		}
	}
	return peers
}

// otherMembers returns the other members to which a peer is attached, and which are up.
func (d *peerDescriber) otherMembers(r *table.Record) (ids []table.MemberID) {
	for _, v6 := range []bool{false, true} {
		id, attached := d.state.Attached(r, v6)
		if !attached || id == d.m.cluster.ID() || slices.Contains(ids, id) {
			continue
		}
		if m, _ := d.state.Member(id); m.Status == fsm.StatusUp {
			ids = append(ids, id)
		}
	}
	return ids
}

func (d *peerDescriber) askMembers(ctx context.Context, records []table.Record) {
	questions := map[table.MemberID][]vl1.Address{}
	for i := range records {
		for _, id := range d.otherMembers(&records[i]) {
			if !d.silent[id] {
				questions[id] = append(questions[id], records[i].Address)
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, sessionsWithin)
	defer cancel()
	d.remote = map[table.MemberID]map[vl1.Address]session{}
	var mu sync.Mutex // guards remote and silent
	var wg sync.WaitGroup
	for id, peers := range questions {
		wg.Go(func() {
			sessions, err := callSessions.Ask(ctx, d.m.cluster.Calls, id, peers)
			mu.Lock()
			defer mu.Unlock()
			if err != nil { // also a member of a version without the call
				d.silent[id] = true
				return
			}
			d.remote[id] = sessions
		})
	}
	wg.Wait()
}

// peer combines the record of a peer in the log with its sessions, here and at the members that it is attached to.
func (d *peerDescriber) peer(r *table.Record) admin.Peer {
	p := admin.Peer{
		Address: r.Address, Identity: vl1.Identity{Address: r.Address, Key: r.Key}.String(),
		Protocol: r.Protocol, Version: versionText(r.Protocol, r.Major, r.Minor, r.Revision), Planet: r.Planet,
	}
	var seen observations
	if s, ok := d.m.session(r.Address); ok {
		p.Session, p.Confirmed = true, s.confirmed()
		if d.withResets {
			s.Resets = d.m.root.Resets(r.Address)
		}
		d.addSession(&p, r, d.m.cluster.ID(), &s)
		seen.add(&s)
		seen.answersHere = s.answers()
		seen.servedHere = slices.ContainsFunc(s.Paths, func(at sessionPath) bool { return at.answers() && d.attachedHere(r, at.Endpoint) })
	}
	for _, id := range d.otherMembers(r) {
		if s, ok := d.remote[id][r.Address]; ok {
			d.addSession(&p, r, id, &s)
			seen.add(&s)
			seen.servedElsewhere = seen.servedElsewhere || s.answers()
		}
		seen.memberSilent = seen.memberSilent || d.silent[id]
	}
	if !seen.heard && r.LastSeen != 0 {
		p.LastSeen = table.Epoch.Add(time.Duration(r.LastSeen) * time.Second)
	}
	p.State = seen.state()
	d.addLoggedPaths(&p, r)
	slices.SortStableFunc(p.Paths, func(a, b admin.Path) int { return cmp.Compare(d.rank(&a), d.rank(&b)) })
	slices.SortStableFunc(p.Resets, func(a, b admin.Reset) int { return b.At.Compare(a.At) })
	p.CloneSources = d.m.networks.CloneSources(p.Address)
	p.OnPlanet = d.state.Planet != nil && p.Planet == d.state.Planet.World.Timestamp
	return p
}

func (d *peerDescriber) attachedHere(r *table.Record, from netip.AddrPort) bool {
	id, attached := d.state.Attached(r, from.Addr().Is6())
	return attached && id == d.m.cluster.ID()
}

// observations are what members have seen of a peer.
type observations struct {
	heard, confirmed bool // at any member
	// Clients before 1.10.3 send HELLOs to all members, so a peer that answers here need not be served here.
	answersHere, servedHere bool
	servedElsewhere         bool
	memberSilent            bool // a member to which it is attached does not answer
}

func (o *observations) add(s *session) {
	o.heard = true
	o.confirmed = o.confirmed || s.confirmed()
}

// state returns the [admin.Peer.State]. An attachment in the log alone does not count as served.
func (o *observations) state() string {
	switch {
	case o.servedElsewhere && !o.servedHere:
		return admin.PeerElsewhere
	case o.answersHere:
		return admin.PeerConfirmed
	case o.memberSilent:
		return admin.PeerUnknown
	case o.confirmed:
		return admin.PeerSilent
	case o.heard:
		return admin.PeerUnconfirmed
	}
	return admin.PeerInLog
}

func (d *peerDescriber) addSession(p *admin.Peer, r *table.Record, at table.MemberID, s *session) {
	if heard := time.UnixMilli(s.HeardMs); heard.After(p.LastSeen) {
		p.LastSeen, p.Protocol, p.Version, p.Planet = heard, s.Protocol, s.Version, cmp.Or(s.Planet, p.Planet)
	}
	if id, _ := d.state.Attached(r, false); s.NAT != nil && (p.NAT == nil || id == at) {
		p.NAT = s.NAT
	}
	c := d.m.cluster
	name, epoch := c.Name(), c.Epoch()
	if m, ok := d.state.Member(at); ok && at != c.ID() {
		name, epoch = m.Name, m.Epoch
	}
	if d.withResets {
		for _, reset := range s.Resets {
			reset.Member = name
			p.Resets = append(p.Resets, reset)
		}
	}
	for _, path := range s.Paths {
		id, attached := d.state.Attached(r, path.Endpoint.Addr().Is6())
		p.Paths = append(p.Paths, admin.Path{
			Family: family(path.Endpoint), Endpoint: path.Endpoint, Member: name, MemberID: uint16(at), Epoch: epoch,
			Attached: attached && id == at, Live: at == c.ID(), Confirmed: path.Confirmed,
			LastReceived: time.UnixMilli(path.HeardMs), RTTMillis: float64(path.RTT) / float64(time.Millisecond), TCP: path.TCP,
		})
	}
}

// addLoggedPaths adds the endpoints in the log that no session has.
func (d *peerDescriber) addLoggedPaths(p *admin.Peer, r *table.Record) {
	for _, at := range []struct {
		endpoint netip.AddrPort
		member   table.MemberID
		epoch    uint16
	}{{r.V4, r.V4Member, r.V4Epoch}, {r.V6, r.V6Member, r.V6Epoch}} {
		known := func(x admin.Path) bool { return x.Endpoint == at.endpoint && x.MemberID == uint16(at.member) }
		if at.endpoint.IsValid() && !slices.ContainsFunc(p.Paths, known) {
			p.Paths = append(p.Paths, admin.Path{
				Family: family(at.endpoint), Endpoint: at.endpoint, Member: d.state.MemberName(at.member),
				MemberID: uint16(at.member), Epoch: at.epoch, Attached: true,
			})
		}
	}
}

// rank orders paths, so that the first one of a family has the peer's present address.
func (d *peerDescriber) rank(p *admin.Path) int {
	fromSession := !p.LastReceived.IsZero()
	switch {
	case fromSession && p.Attached:
		return 0
	case !fromSession && d.silent[table.MemberID(p.MemberID)]:
		return 1 // the log is all that is known of the member that serves the peer
	case fromSession:
		return 2
	}
	return 3
}
