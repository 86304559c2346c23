package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// Sources find the evidence that is neither in the source of a restore nor at a member.
type Sources interface {
	// Gather adds the other copies to the evidence, and completes its source. The secrets are those of the source.
	Gather(ctx context.Context, e *Evidence, secrets snapshot.Secrets) error
	// AddState adds the state of a member that answers to the evidence.
	AddState(e *Evidence, where string, state *fsm.State)
	// Keep gives the state that a plan takes the records and the planet that must not go back.
	Keep(state *fsm.FSM, p *Plan) error
}

// Search says where a restore that begins a new epoch looks for evidence. All fields are optional.
type Search struct {
	Intent
	Sources   Sources
	Addresses []string // of members that no backup may name
	Dial      func(ctx context.Context, address string) (net.Conn, error)
}

// askLimit is how long a member may take to answer.
const askLimit = 3 * time.Second

// gathering collects the evidence for one restore.
type gathering struct {
	Search
	evidence Evidence
	secrets  snapshot.Secrets
	serves   func(context.Context, vl1.Identity, netip.AddrPort) bool // may be nil
	rosters  []roster
	self     *datadir.Dir // nil: the machine is not a member
	address  string       // of self
}

// roster lists members of an epoch.
type roster struct {
	epoch pki.Epoch
	cluster.Roster
}

// plan gathers the evidence, and decides.
func (g *gathering) plan(ctx context.Context) (*Plan, error) {
	e := &g.evidence
	e.Intent = g.Intent
	if g.Dial == nil {
		g.Dial = mux.DialTCP
	}
	if g.Sources != nil {
		if err := g.Sources.Gather(ctx, e, g.secrets); err != nil {
			return nil, err
		}
	}
	for _, c := range g.states() {
		g.rosters = append(g.rosters, roster{c.epoch(), cluster.RosterOf(c.State)})
	}
	var unnamed cluster.Roster
	for _, address := range g.Addresses {
		unnamed.Members = append(unnamed.Members, cluster.RosterMember{Name: address, Address: address})
	}
	g.rosters = append(g.rosters, roster{Roster: unnamed})
	g.askMembers(ctx)
	plan := Decide(e)
	if plan.Refusal == nil && g.readStates(ctx, plan.Taken) { // last, because a state can be large
		plan = Decide(e)
	}
	return plan, ctx.Err()
}

// readStates reads the state of one member of each epoch that the restore ends, and reports whether the evidence has changed.
// The plan names the members that are ahead of all states that were read.
func (g *gathering) readStates(ctx context.Context, taken *Copy) bool {
	e := &g.evidence
	if g.Sources == nil {
		return false
	}
	members := slices.DeleteFunc(slices.Clone(e.Members), func(m Other) bool {
		return m.Progress == nil || m.Progress.Damaged || m.Epoch != taken.epoch().String() && !m.answersAfter(taken.epoch())
	})
	slices.SortStableFunc(members, func(a, b Other) int {
		return cmp.Or(b.Progress.LastChange.Compare(a.Progress.LastChange), cmp.Compare(b.Progress.Index, a.Progress.Index))
	})
	read := map[string]bool{} // by epoch
	for _, m := range members {
		if read[m.Epoch] {
			continue
		}
		state, err := cluster.AskState(ctx, g.Dial, m.Address, g.secrets.Identity)
		if errors.Is(err, fsm.ErrTooNew) {
			e.Copies = append(e.Copies, Copy{Where: "server " + m.Name, Problem: err.Error(), TooNew: true})
			return true
		}
		if err == nil {
			read[m.Epoch] = true
			g.Sources.AddState(e, "server "+m.Name, state)
		}
	}
	return len(e.States) > 0
}

func (g *gathering) states() []Copy {
	all := append([]Copy{g.evidence.Source}, g.evidence.Copies...)
	return slices.DeleteFunc(all, func(c Copy) bool { return c.State == nil })
}

// askMembers asks all members that any roster names, then those that their answers name, and so on.
func (g *gathering) askMembers(ctx context.Context) {
	var serving map[string]bool
	var probing sync.WaitGroup
	probing.Go(func() { serving = g.probeEndpoints(ctx) })
	answers := map[string]*Other{} // by address
	for {
		g.listMembers()
		var asked []*Other
		var asking sync.WaitGroup
		for _, m := range g.evidence.Members {
			if m.Address != "" && answers[m.Address] == nil {
				answer := &Other{Address: m.Address}
				answers[m.Address], asked = answer, append(asked, answer)
				asking.Go(func() { g.ask(ctx, answer) })
			}
		}
		asking.Wait()
		if len(asked) == 0 {
			break
		}
		for _, answer := range asked {
			if epoch, err := pki.ParseEpoch(answer.Epoch); err == nil && answer.Progress != nil {
				g.rosters = append(g.rosters, roster{epoch, answer.Progress.Roster})
			}
		}
	}
	probing.Wait()
	for i := range g.evidence.Members {
		m := &g.evidence.Members[i]
		if answer := answers[m.Address]; answer != nil {
			m.Alive, m.Epoch, m.Progress = answer.Alive, answer.Epoch, answer.Progress
		}
		if m.Progress != nil {
			m.ID, m.Name = m.Progress.ID, m.Progress.Name
		}
		m.Alive = m.Alive || serving[m.Address]
	}
}

// listMembers merges the rosters. The latest one says who votes, and who has an address.
func (g *gathering) listMembers() {
	slices.SortStableFunc(g.rosters, func(a, b roster) int { return cmp.Or(b.epoch.Compare(a.epoch), cmp.Compare(b.Index, a.Index)) })
	e := &g.evidence
	e.Members, e.Self.Voter = nil, false
	for i, r := range g.rosters {
		isLatest := i == 0
		for _, m := range r.Members {
			isSelf := g.self != nil && r.epoch == e.Self.Epoch && m.ID == uint16(g.self.Meta.Member)
			isListed := slices.ContainsFunc(e.Members, func(o Other) bool { return o.Address == m.Address })
			switch {
			case isSelf:
				e.Self.Voter = e.Self.Voter || isLatest && m.Voter
			case !isLatest && (isListed || m.Address == "" || m.Address == g.address):
			default:
				e.Members = append(e.Members, Other{ID: m.ID, Name: m.Name, Address: m.Address, Voter: isLatest && m.Voter, Former: !isLatest})
			}
		}
	}
}

// ask fills in what the member at an address answers.
func (g *gathering) ask(ctx context.Context, m *Other) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	progress, err := cluster.AskProgress(ctx, g.Dial, m.Address, g.secrets.Identity)
	if err == nil {
		m.Alive, m.Epoch, m.Progress = true, progress.Epoch, progress
		return
	}
	if !errors.Is(err, mux.ErrNotServed) {
		return
	}
	for _, c := range g.states() { // an older version proves itself only by its certificate
		ca, err := pki.ParseFingerprint(c.CA)
		if err != nil {
			continue
		}
		if conn, _, err := mux.DialJoin(ctx, g.Dial, m.Address, ca); err == nil {
			peer, _ := conn.Peer()
			m.Alive, m.Epoch = true, peer.Epoch.String()
			_ = conn.Close()
			return
		}
	}
}

// probeEndpoints returns the addresses of the members that answer clients. Their cluster port may be closed to this machine.
func (g *gathering) probeEndpoints(ctx context.Context) map[string]bool {
	if g.serves == nil {
		return nil
	}
	latest := slices.MaxFunc(g.states(), func(a, b Copy) int { return cmp.Or(a.epoch().Compare(b.epoch()), cmp.Compare(a.Index, b.Index)) })
	var mu sync.Mutex // guards serving
	serving := map[string]bool{}
	var wg sync.WaitGroup
	for at, m := range ownersOfEndpoints(latest.State.Members) {
		wg.Go(func() {
			serves := g.serves(ctx, latest.State.Cluster.Root, at)
			mu.Lock()
			defer mu.Unlock()
			serving[m.Address] = serving[m.Address] || serves
		})
	}
	wg.Wait()
	return serving
}

// ownersOfEndpoints leaves out the endpoints that several members share: an answer there does not show which of them runs.
func ownersOfEndpoints(members []fsm.Member) map[netip.AddrPort]*fsm.Member {
	owners := map[netip.AddrPort]*fsm.Member{}
	var shared []netip.AddrPort
	for i := range members {
		for _, at := range members[i].Endpoints {
			if _, taken := owners[at]; taken {
				shared = append(shared, at)
			}
			owners[at] = &members[i]
		}
	}
	for _, at := range shared {
		delete(owners, at)
	}
	return owners
}

// latestEpoch returns an epoch whose successor is newer than all in the evidence, and has a higher number.
func (g *gathering) latestEpoch() pki.Epoch {
	latest := g.evidence.Self.Epoch
	note := func(epoch pki.Epoch) {
		number := max(latest.Number, epoch.Number)
		if epoch.Compare(latest) > 0 {
			latest = epoch
		}
		latest.Number = number
	}
	for _, r := range g.rosters {
		note(r.epoch)
	}
	for _, m := range g.evidence.Members {
		epoch, _ := pki.ParseEpoch(m.Epoch) // without an answer, it is the first
		note(epoch)
	}
	return latest
}

// prepare gives the state that a plan takes what must not go back. It returns the commands of adjust, which sees the state with the
// time and the index of its last change.
func (g *gathering) prepare(p *Plan, now time.Time, adjust func(*fsm.State) []fsm.Command) (first []fsm.Command, err error) {
	state := p.Taken.Content.FSM
	if g.Sources != nil {
		if err := g.Sources.Keep(state, p); err != nil {
			return nil, err
		}
	}
	if adjust != nil {
		kept := *state.View().State()
		kept.Index = p.Taken.State.Index // the new log begins above the latest copy, but the history forks here
		first = adjust(&kept)
	}
	for _, c := range p.commands {
		entry, err := fsm.Encode(c)
		if err != nil {
			return nil, err
		}
		s := state.View().State()
		fsm.Stamp(entry, max(0, s.SteadyAt(now.UnixMilli())))
		if r, ok := state.Apply(&raft.Log{Index: s.Index + 1, Type: raft.LogCommand, Data: entry}).(fsm.Response); !ok || r.Err != nil {
			return nil, fmt.Errorf("block the devices that were blocked later: %w", r.Err)
		}
	}
	return first, nil
}

// authority returns the CA of the new epoch. own is that of the source.
func (p *Plan) authority(own *pki.Authority, now time.Time) (*pki.Authority, error) {
	if p.MakesCA() {
		return pki.NewAuthority(own.Cluster(), p.Taken.State.Cluster.Name, now)
	}
	return cmp.Or(p.ca.successor, own), nil
}
