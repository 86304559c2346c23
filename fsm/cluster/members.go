package cluster

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
)

// Membership lists the members, and removes one (removal.go).
type Membership struct {
	self
	dir         *datadir.Dir
	incarnation *Incarnation
	lost        *lostLogs
	roots       *OtherRoots
	operations  *Operations
	voting      *Votes
	servers     *replica.Membership // nil: no cluster port
	// Failovers reports the failovers of dead members' peers for [Membership.Members]. It may be nil.
	Failovers func(context.Context) []admin.Rescue
	// DrainBeforeRemoval moves the peers of a member that is about to be removed. It may be nil.
	DrainBeforeRemoval func(context.Context, *fsm.Member) (undo func())
}

func (m *Membership) Members(ctx context.Context) (*admin.Members, error) {
	if err := m.incarnation.CaughtUp("list servers"); err != nil {
		return nil, err
	}
	state, leader := m.view.State(), m.log.leaderID()
	all := &admin.Members{
		Cluster: m.dir.Meta.Cluster, ClusterName: state.Cluster.Name, Leader: state.ServerName(leader),
		Self: uint16(m.id), Quorum: leader != "", MaxVoters: state.Settings.Voters, Time: time.UnixMilli(state.Time), Members: m.all(state),
	}
	if m.Failovers != nil {
		all.Rescues = m.Failovers(ctx)
	}
	for _, r := range state.Removed {
		all.Removed = append(all.Removed, admin.Former{ID: uint16(r.ID), Name: r.Name, At: time.UnixMilli(r.At)})
	}
	return all, nil
}

func (m *Membership) all(state *fsm.State) (all []admin.Member) {
	leader := m.log.leaderID()
	for i := range state.Members {
		all = append(all, m.describe(state, &state.Members[i], leader))
	}
	return all
}

func (m *Membership) describe(state *fsm.State, o *fsm.Member, leader string) admin.Member {
	id := strconv.Itoa(int(o.ID))
	a := admin.Member{
		ID: uint16(o.ID), Name: o.Name, Status: m.standingOf(state, o.ID).status.String(), Version: o.Version, Feature: state.FeatureOf(o),
		Vote: o.Vote.String(), Priority: o.Priority, Address: o.Address, Endpoints: o.Endpoints, Epoch: o.Epoch,
		Joined: millis(o.Joined), Up: millis(o.Up), LastReport: millis(o.LastReport), Drain: DrainName(o.Drain), LogGone: m.lost.has(o.ID, state),
		Weight: weightPercent(o), Site: o.Site,
	}
	if o.KeyHash != (fsm.KeyHash{}) {
		a.KeyHash = hex.EncodeToString(o.KeyHash[:])
	}
	for _, v := range state.Voters.Servers {
		switch {
		case v.ID != id:
		case v.ID == leader:
			a.Role = admin.RoleLeader
		case v.Voter:
			a.Role = admin.RoleVoter
		default:
			a.Role = admin.RoleNonvoter
		}
	}
	if state.Planet != nil {
		for _, r := range state.Planet.World.Roots {
			for _, e := range r.Endpoints {
				if r.Identity == m.dir.Identity.Identity && slices.Contains(o.Endpoints, e) {
					a.Published = append(a.Published, e)
				}
			}
		}
	}
	if h := o.Health; h != nil {
		a.Health = &admin.Health{
			Load: float64(h.Load) / 1000, CPU: float64(h.CPU) / 1000, Memory: h.RSS, PacketsPerSecond: h.PPS, Sessions: h.Sessions, DiskFree: h.DiskFree,
		}
		a.Lag = uint64(h.LogLag)
		a.AppliedIndex = state.Index - min(state.Index, a.Lag)
	}
	asked, answered := state.Reachable(o.ID)
	for i, e := range o.Endpoints {
		a.Reach = append(a.Reach, admin.Reach{Endpoint: e, Asked: asked>>i&1 == 1, OK: answered>>i&1 == 1})
	}
	a.Unreached = Unreached(state, o)
	return a
}

// probesSettle is how long after the start of a member the log may have probes from the time when it was down.
const probesSettle = 2 * probeEvery

// Unreached returns the endpoints of a running member that clients cannot reach, for operators.
func Unreached(state *fsm.State, m *fsm.Member) (all []netip.AddrPort) {
	if state.StatusOf(m.ID) != fsm.StatusUp {
		return nil
	}
	unreached := state.Unreached(m)
	settled := state.HealthTime-m.Up > probesSettle.Milliseconds()
	for i, endpoint := range m.Endpoints {
		judged := state.EndpointNote(m.ID, endpoint).Verdict != fsm.EndpointOpen
		if unreached>>i&1 != 0 && (judged || settled) {
			all = append(all, endpoint)
		}
	}
	return all
}

// DrainName returns the admin API's name for the state of a drain.
func DrainName(d fsm.Drain) string {
	return [...]string{fsm.DrainNone: admin.DrainNone, fsm.DrainOperator: admin.DrainDraining, fsm.DrainStopping: admin.DrainStopping}[d]
}

// millis turns the log's milliseconds into a time; 0 is none.
func millis(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

// Find finds a member by its name, or its ID in decimal.
func (m *Membership) Find(what, text string) (*fsm.State, *fsm.Member, error) {
	if err := m.incarnation.CaughtUp(what); err != nil {
		return nil, nil, err
	}
	state := m.view.State()
	for i := range state.Members {
		if o := &state.Members[i]; o.Name == text || strconv.Itoa(int(o.ID)) == text {
			return state, o, nil
		}
	}
	return nil, nil, fmt.Errorf("%s: server %s: %w", what, text, admin.ErrNotFound)
}

func (m *Membership) get(id table.MemberID) (*admin.Member, error) {
	state := m.view.State()
	o, ok := state.Member(id)
	if !ok {
		return nil, fmt.Errorf("server %d: %w", id, admin.ErrNotFound)
	}
	a := m.describe(state, o, m.log.leaderID())
	return &a, nil
}

// Attached counts the peers that are attached to a member.
func Attached(ctx context.Context, state *fsm.State, id table.MemberID) (n int) {
	EachPeer(ctx, state, countAttached(state, id, &n))
	return n
}

// EstimateAttached is [Attached] by [SamplePeers].
func EstimateAttached(state *fsm.State, id table.MemberID) int {
	n := 0
	estimate := SamplePeers(state, countAttached(state, id, &n))
	return estimate(n)
}

func countAttached(state *fsm.State, id table.MemberID, n *int) func(*table.Record) {
	return func(r *table.Record) {
		v4, ok4 := state.Attached(r, false)
		v6, ok6 := state.Attached(r, true)
		if (ok4 && v4 == id) || (ok6 && v6 == id) {
			*n++
		}
	}
}

// SamplePeers calls f for about 100,000 peers, or for all if there are fewer. estimate turns a count among them into one among all. The
// table is in the order of a hash, so its first peers are a fair sample.
func SamplePeers(state *fsm.State, f func(*table.Record)) (estimate func(int) int) {
	const sample = 100_000
	cursor, read, done := uint64(0), 0, false
	for !done && read < sample {
		cursor, done = state.Table().Scan(cursor, sample-read, func(r *table.Record) {
			read++
			f(r)
		})
	}
	return func(n int) int {
		if done {
			return n
		}
		return int(int64(n) * int64(state.Peers) / int64(read))
	}
}

// EachPeer calls f for all peers in the log. It stops early if ctx ends.
func EachPeer(ctx context.Context, state *fsm.State, f func(*table.Record)) {
	for cursor, done := uint64(0), false; !done && ctx.Err() == nil; {
		cursor, done = state.Table().Scan(cursor, 10_000, f)
	}
}

// admitted refuses connections of members that were removed and of operators that were revoked.
//
// The previous release removes a member before it takes its vote. Such a member is admitted until the vote is gone, because the leader may
// need it for the quorum that takes the vote.
func admitted(s *fsm.State, p pki.Peer) error {
	if p.Operator != "" {
		return operatorAdmitted(s, p)
	}
	id := table.MemberID(p.ID)
	if s.IsRemoved(id) && votes(s, id) {
		return nil
	}
	if s.IsRemoved(id) || s.IsRevoked(p.KeyHash) {
		return fmt.Errorf("server %v was removed from the cluster", p.ID)
	}
	return nil
}
