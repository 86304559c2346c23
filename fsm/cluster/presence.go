package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/rpc"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/wait"
)

// Presence lets members find each other when their addresses change, and detects copies of a member's machine.
//
// A member calls all others once a second until all is well, and then only a few (presence_rounds.go).
// It reports its addresses, its commit index, and its run: a random number for each start
// of the process. The certificate identifies the caller. The others call back, store the result, and return what they have stored:
//
//   - An address at which a member answers overrides the one in the log, until the log has a newer one. So a member that moved is
//     found before it can write to the log. This also works if all voters moved.
//   - A log that is shorter than the others remember is an old copy, for example from a snapshot of a virtual machine. Its member has
//     lost entries that it confirmed. If it voted, acknowledged entries could get lost. So it serves nobody, and stays out of Raft until
//     the cluster has made it a non-voter, as after the loss of its log ([Readmission]).
//   - Two runs that answer at the same time are two machines with one data directory. Only one of them takes part in Raft.
//
// A member takes part in Raft only after the others have answered, or have been silent for a moment. Members of the previous release lack
// these calls. They are found by the addresses in the log, and store nothing.
type Presence struct {
	self
	dir         *datadir.Dir
	network     *Network
	readmission *Readmission
	incarnation *Incarnation
	peers       []string      // host:port of other members, as configured
	run         uint64        // number of this run
	write       chan struct{} // requests a write of the file
	rounds      presenceRounds
	hearing     hearing

	mu       sync.Mutex // guards the following
	known    map[table.MemberID]*memberRecord
	reported map[table.MemberID]string // where other members found a member
	active   bool                      // this member takes part in Raft
	stale    bool                      // its log is an old copy
	mayLag   bool                      // its log is an old copy, and the cluster has taken its vote
	twin     string                    // where another machine runs as this member; "": none
	yields   bool                      // the other machine takes part in Raft, so this one does not
	problem  problem.Problem           // why this member is out of Raft, or finds no others; the zero value: neither
}

// memberRecord is what this member remembers about a member, which may be itself. It is stored in a file, because all members may stop at
// once.
type memberRecord struct {
	Address   string `json:"address,omitempty"`   // where it last answered
	Logged    string `json:"logged,omitempty"`    // its address in the log at that time
	Run       uint64 `json:"run,omitempty"`       // the run that takes part in Raft
	Confirmed uint64 `json:"confirmed,omitempty"` // index up to which its log was committed

	staleAt  time.Time // when it last reported that its log is an old copy
	copies   []string  // addresses at which two runs answered
	copiesAt time.Time // when both last answered
}

const (
	callPresence Call[presence, remembered] = "presence/1"
	callRun      Call[None, runReport]      = "run/1"

	presenceEvery = time.Second
	startWait     = 2 * time.Second // how long a starting member waits for members that do not answer
	// alertAfter is how long a member may be without a leader before it looks for other addresses of the cluster, and reports why.
	alertAfter  = 5 * time.Second
	copyFor     = 10 * time.Second // how long a second run is reported after it answered last
	saveEvery   = 10 * time.Second // between two writes of the file
	fileMembers = "members.json"   // in the data directory
)

// presence is what a member reports of itself.
type presence struct {
	Run       uint64   `json:"run"`
	Active    bool     `json:"active"`
	Stale     bool     `json:"stale,omitempty"`
	Addresses []string `json:"addresses"` // where it may be reached, the best first
	Committed uint64   `json:"committed"`
	Alone     bool     `json:"alone,omitempty"` // it has had no leader for a while, so its address must be tried again
}

// remembered is the answer to a report: what the other member has stored about the caller.
type remembered struct {
	Address   string                    `json:"address,omitempty"`   // where it reached the caller; "": it could not
	Confirmed uint64                    `json:"confirmed,omitempty"` // index up to which the caller's log was committed
	Twin      string                    `json:"twin,omitempty"`      // where another run of the caller answers
	Yield     bool                      `json:"yield,omitempty"`     // the caller must stay out of Raft, because the other run is in it
	Places    map[table.MemberID]string `json:"places,omitempty"`    // addresses at which members answered
}

// runReport tells two runs of a member apart.
type runReport struct {
	Run    uint64 `json:"run"`
	Active bool   `json:"active"`
}

func newPresence(s self, o *Options, n *Network) *Presence {
	p := &Presence{
		self: s, dir: o.Dir, network: n, peers: o.Peers, run: rand.Uint64(), write: make(chan struct{}, 1),
		known: map[table.MemberID]*memberRecord{}, reported: map[table.MemberID]string{},
	}
	p.read()
	return p
}

func (p *Presence) handleCalls() {
	callPresence.Handle(p.calls, func(ctx context.Context, from pki.Peer, q presence) (remembered, error) {
		return p.handleReport(ctx, table.MemberID(from.ID), &q), nil
	})
	callRun.Handle(p.calls, func(context.Context, pki.Peer, None) (runReport, error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		return runReport{p.run, p.active}, nil
	})
}

// addressOf returns where a member can be called.
func (p *Presence) addressOf(s *fsm.State, id table.MemberID) (string, bool) {
	m, ok := s.Member(id)
	if p != nil && id != p.id {
		p.mu.Lock()
		defer p.mu.Unlock()
		if k := p.known[id]; k != nil && k.Address != "" && (!ok || k.Logged == m.Address) {
			return k.Address, true
		}
	}
	if !ok || m.Address == "" {
		return "", false
	}
	return m.Address, true
}

func (p *Presence) found(id table.MemberID, address string) {
	logged := ""
	if m, ok := p.view.State().Member(id); ok {
		logged = m.Address
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	k := p.recordOf(id)
	if k.Address != address && logged != address {
		p.logger.Info("member found at a new address", "member", uint16(id), "address", address)
	}
	k.Address, k.Logged = address, logged
}

// recordOf returns the record of a member, and creates it if necessary. The caller holds mu.
func (p *Presence) recordOf(id table.MemberID) *memberRecord {
	k := p.known[id]
	if k == nil {
		k = &memberRecord{}
		p.known[id] = k
	}
	return k
}

// handleReport records the report of another member, and returns what this member remembers about it.
func (p *Presence) handleReport(ctx context.Context, id table.MemberID, q *presence) remembered {
	p.mu.Lock()
	k := *p.recordOf(id)
	p.mu.Unlock()
	a := remembered{Confirmed: k.Confirmed}
	adopt := k.Run == q.Run
	switch {
	case !adopt || !slices.Contains(q.Addresses, k.Address):
		a, adopt = p.callBack(ctx, id, q, &k)
	case !q.Alone || p.answersAt(ctx, id, k.Address): // the address may be from before a change of its firewall
		a.Address = k.Address
	}
	if a.Address != "" && adopt {
		p.found(id, a.Address)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.recordOf(id)
	if adopt {
		now.Run, now.staleAt = q.Run, time.Time{}
		if q.Stale {
			now.staleAt = time.Now()
		}
		if q.Active {
			now.Confirmed = max(now.Confirmed, q.Committed)
		}
	}
	if a.Twin != "" {
		now.copies, now.copiesAt = []string{a.Twin, cmp.Or(a.Address, q.Addresses[0])}, time.Now()
	} else if i := slices.Index(now.copies, a.Address); i >= 0 && time.Since(now.copiesAt) < copyFor {
		a.Twin = now.copies[1-i]
	}
	a.Places = map[table.MemberID]string{}
	for other, k := range p.known {
		if other != id && k.Address != "" {
			a.Places[other] = k.Address
		}
	}
	return a
}

func (p *Presence) answersAt(ctx context.Context, id table.MemberID, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, presenceEvery)
	defer cancel()
	_, err := callRun.askAt(ctx, p.calls, id, address, None{})
	return err == nil
}

// callBack calls the possible addresses of a member, to find all processes that run as it. adopt reports that the caller's run wins.
func (p *Presence) callBack(ctx context.Context, id table.MemberID, q *presence, k *memberRecord) (a remembered, adopt bool) {
	ctx, cancel := context.WithTimeout(ctx, presenceEvery)
	defer cancel()
	places := appendNew(slices.Clone(q.Addresses), k.Address)
	reports, errs := make([]runReport, len(places)), make([]error, len(places))
	var wg sync.WaitGroup
	for i, at := range places {
		wg.Go(func() {
			reports[i], errs[i] = callRun.askAt(ctx, p.calls, id, at, None{})
		})
	}
	wg.Wait()
	a, adopt = remembered{Confirmed: k.Confirmed}, true
	for i, r := range reports {
		switch {
		case errs[i] != nil:
		case r.Run != q.Run:
			a.Twin = places[i]
			// The process that is already in Raft stays. If neither is, all members choose the same one.
			if r.Active || !q.Active && r.Run < q.Run {
				a.Yield, adopt = true, false
			}
		case a.Address == "":
			a.Address = places[i]
		}
	}
	return a, adopt
}

func (p *Presence) reportLoop(ctx context.Context) error {
	began, led := time.Now(), time.Now()
	for {
		if p.log.leaderID() != "" {
			led = time.Now()
		}
		p.hearing.noteLeader(led)
		p.report(ctx, began, led)
		pause := presenceEvery
		if time.Since(began) < 2*startWait { // report early how far this run has committed
			pause = presenceEvery / 10
		}
		if !wait.Tick(ctx, pause) {
			return nil
		}
	}
}

// other is another member, and what it answered.
type other struct {
	id        table.MemberID
	name      string
	addresses []string
	answer    remembered
	answered  bool
	older     bool // it runs the previous release, which lacks this call
}

// report calls the other members that are due, and acts on their answers. began is the start of this run. led is when a leader was
// last known.
func (p *Presence) report(ctx context.Context, began, led time.Time) {
	stats, running := p.runningStats()
	if !running {
		return
	}
	state := p.view.State()
	up := Ring(state, p.id)
	anyJoins, anyIsDown := absentOthers(state, p.id, p.view.Clock().Now())
	some, all := p.rounds.next(presenceSigns{
		settled:   p.log.leaderID() != "" && time.Since(began) >= 2*startWait,
		addresses: p.network.candidates(state), change: p.view.LastChange(), ring: up, now: time.Now(),
		anyJoins: anyJoins, anyIsDown: anyIsDown,
	})
	if !all && p.reportTo(ctx, some, &stats) {
		return
	}
	others := p.others()
	alone := time.Since(led) > alertAfter
	if alone {
		p.lookUpPeers(ctx, others)
	}
	p.askAll(ctx, others, &stats, alone)
	if ctx.Err() != nil {
		return
	}
	if alone {
		p.announceAddress(ctx, others)
	}
	// The answers may already contain the report of a stop, which is later than this one. So the end of the log is read again.
	if stats, running = p.runningStats(); running {
		p.decide(ctx, others, stats.LastIndex, time.Since(began) > startWait, alone)
	}
	others = slices.DeleteFunc(others, func(o *other) bool { return !o.answered && !slices.Contains(up, o.id) })
	// Only decide ends the state of an old copy. The others may have forgotten the index that this member still has to reach.
	isWell := running && p.flag(&p.active) && !p.flag(&p.mayLag) && !p.hasProblem()
	p.rounds.calm = isWell && p.areUsual(others, stats.LastIndex)
}

// reportTo calls some members, and reports whether all their answers are as usual.
func (p *Presence) reportTo(ctx context.Context, some []table.MemberID, stats *replica.Stats) bool {
	others := slices.DeleteFunc(p.others(), func(o *other) bool { return !slices.Contains(some, o.id) })
	p.askAll(ctx, others, stats, false)
	return p.areUsual(others, stats.LastIndex)
}

func (p *Presence) areUsual(others []*other, last uint64) bool {
	candidates := p.network.candidates(p.view.State())
	return !slices.ContainsFunc(others, func(o *other) bool { return !o.isUsual(candidates, last) })
}

func (p *Presence) hasProblem() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.problem.Text != ""
}

// runningStats returns the state of Raft. While Raft starts or ends, running is false, and the end of its log is unknown.
func (p *Presence) runningStats() (stats replica.Stats, running bool) {
	stats = p.log.replica.Stats()
	return stats, stats.Running && stats.State != "stopped"
}

func (p *Presence) askAll(ctx context.Context, others []*other, stats *replica.Stats, alone bool) {
	addresses := p.network.candidates(p.view.State())
	p.mu.Lock()
	q := presence{Run: p.run, Active: p.active, Stale: p.stale, Addresses: addresses, Committed: min(stats.CommitIndex, stats.LastIndex)}
	p.mu.Unlock()
	q.Alone = alone
	var wg sync.WaitGroup
	for _, o := range others {
		wg.Go(func() { p.ask(ctx, o, &q) })
	}
	wg.Wait()
}

// reportStop reports this member's commit index before it stops.
func (p *Presence) reportStop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, presenceEvery/2)
	defer cancel()
	if stats := p.log.replica.Stats(); stats.Running {
		p.askAll(ctx, p.others(), &stats, false)
	}
}

// others returns the other members, with the addresses at which they may be.
func (p *Presence) others() (all []*other) {
	s := p.view.State()
	contacts := contactsOf(s, p.id)
	if len(s.Members) == 0 {
		contacts = p.dir.Meta.Contacts // there is no log yet
	}
	for _, c := range contacts {
		o := &other{id: table.MemberID(c.Member), name: c.Name, addresses: []string{c.Address}}
		known, _ := p.addressOf(s, o.id)
		p.mu.Lock()
		heard := p.reported[o.id]
		p.mu.Unlock()
		o.addresses = appendNew(o.addresses, known, heard)
		all = append(all, o)
	}
	return all
}

// lookUpPeers finds the members that answer at the addresses in cluster.peers.
func (p *Presence) lookUpPeers(ctx context.Context, others []*other) {
	ctx, cancel := context.WithTimeout(ctx, presenceEvery)
	defer cancel()
	for _, at := range p.peers {
		conn, err := p.network.Mux.Dial(ctx, mux.RPC, at, 0)
		if err != nil {
			p.logger.Debug("no member answers at an address of cluster.peers", "address", at, "error", err)
			continue
		}
		peer, _ := conn.Peer()
		id := table.MemberID(peer.ID)
		_ = conn.Close()
		for _, o := range others {
			if o.id == id {
				o.addresses = appendNew(o.addresses, at)
			}
		}
	}
}

// ask reports to another member at all addresses where it may be.
func (p *Presence) ask(ctx context.Context, o *other, q *presence) {
	ctx, cancel := context.WithTimeout(ctx, 2*presenceEvery)
	defer cancel()
	var (
		mu sync.Mutex // guards o
		wg sync.WaitGroup
	)
	for _, at := range o.addresses {
		wg.Go(func() {
			a, err := callPresence.askAt(ctx, p.calls, o.id, at, *q)
			if err != nil && rpc.CodeOf(err) == "" {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if o.answered {
				return
			}
			o.answer, o.answered, o.older = a, true, err != nil
			p.found(o.id, at)
			cancel() // the calls to other addresses are of no use
		})
	}
	wg.Wait()
	p.hearing.noteCall(o.id, o.answered, time.Now())
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.Copy(p.reported, o.answer.Places) // tried in the next round
}

// announceAddress sends this member's new address to a leader that cannot reach it. Leaders of all versions accept the entry.
func (p *Presence) announceAddress(ctx context.Context, others []*other) {
	me, ok := p.view.State().Member(p.id)
	if !ok || me.Address == p.network.Address() || !p.flag(&p.active) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*presenceEvery)
	defer cancel()
	for _, o := range others {
		if !o.answered {
			continue
		}
		at, _ := p.addressOf(p.view.State(), o.id)
		if stats, err := callStats.askAt(ctx, p.calls, o.id, at, None{}); err != nil || stats.LastContact != 0 {
			continue // only the leader has no last contact
		}
		entry, err := fsm.Encode(p.incarnation.up())
		if err == nil {
			_, err = callApply.askAt(ctx, p.calls, o.id, at, entry)
		}
		if err != nil {
			p.logger.Warn("new address not announced", "leader", o.name, "error", err)
			continue
		}
		p.logger.Info("new address announced", "leader", o.name, "address", p.network.Address())
		return
	}
}

// decide decides whether this member takes part in Raft. last is the end of its log.
func (p *Presence) decide(ctx context.Context, others []*other, last uint64, waited, alone bool) {
	var confirmed uint64
	var twin, reached string
	var yields, callBackFailed bool
	var silent []string
	for _, o := range others {
		confirmed = max(confirmed, o.answer.Confirmed)
		yields = yields || o.answer.Yield
		twin = cmp.Or(o.answer.Twin, twin)
		reached = cmp.Or(o.answer.Address, reached)
		callBackFailed = callBackFailed || o.answered && !o.older && o.answer.Address == ""
		if !o.answered {
			silent = append(silent, o.name+" at "+strings.Join(o.addresses, " or "))
		}
	}
	if reached != "" {
		p.network.setAddress(reached)
	}
	// An index that any member remembered keeps counting, even if that member goes down.
	p.mu.Lock()
	me := p.recordOf(p.id)
	me.Confirmed = max(me.Confirmed, confirmed)
	confirmed = me.Confirmed
	p.mu.Unlock()
	stale := confirmed > last
	p.incarnation.setOutdated(stale)
	mayLag := stale && (p.flag(&p.mayLag) || p.readmission.voteless(ctx, others))

	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.problem.Text
	p.stale, p.mayLag, p.twin, p.yields = stale && !mayLag, mayLag, twin, yields
	switch {
	case yields:
		p.problem = problem.DataDirectoryCopied.Newf(p.name,
			"another machine, at %s, runs with a copy of this data directory: this one does not vote; stop it, or the other one", twin)
	case p.stale:
		p.problem = problem.DataDirectoryOld.Newf(p.name, "the log ends at entry %d, but this member had confirmed entry %d: "+
			"the data directory is an old copy, and this member does not vote; "+readmitHint, last, confirmed, p.name)
	case twin != "":
		p.problem = problem.DataDirectoryCopied.Newf(p.name,
			"another machine, at %s, runs with a copy of this data directory: stop it", twin)
	case alone && callBackFailed && reached == "":
		p.problem = problem.ClusterPortClosed.Newf("", "other members cannot connect to %s: open this TCP and UDP port, "+
			"or set cluster.address to the host and port at which they reach this member",
			strings.Join(p.network.candidates(p.view.State()), " or "))
	case alone && len(silent) > 0:
		p.problem = problem.MembersNotFound.Newf("", "no answer from %s; if members have new addresses, name one of them here: "+
			"cluster.peers = \"HOST:PORT\" in the configuration, or rootd -cluster-peers HOST:PORT",
			strings.Join(silent, ", "))
	default:
		p.problem = problem.Problem{}
	}
	if p.problem.Text != before && p.problem.Text != "" {
		select {
		case p.write <- struct{}{}: // a restart must not forget it
		default:
		}
		p.logger.Warn("member is not well connected", "reason", p.problem.Text)
	}
	if may := !yields && !p.stale && (p.active || len(silent) == 0 || waited); may != p.active {
		p.active = may
		p.network.raft.Mute(!may)
	}
}

// flag reads a field that mu guards.
func (p *Presence) flag(field *bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return *field
}

// ListProblems returns what is wrong with the addresses and the data directories of the members, and what to do.
func (p *Presence) ListProblems() (all []problem.Problem) {
	if p == nil {
		return nil
	}
	s := p.view.State()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.problem.Text != "" {
		all = append(all, p.problem)
	}
	for _, id := range slices.Sorted(maps.Keys(p.known)) {
		k := p.known[id]
		if _, ok := s.Member(id); !ok {
			continue
		}
		name := s.MemberName(id)
		if time.Since(k.copiesAt) < copyFor {
			all = append(all, problem.DataDirectoryCopied.Newf(name,
				"two machines run with copies of the data directory of member %s, at %s: stop one of them",
				name, strings.Join(k.copies, " and ")))
		}
		if time.Since(k.staleAt) < copyFor {
			all = append(all, problem.DataDirectoryOld.Newf(name,
				"member %s runs with an old copy of its data directory, and does not vote: "+readmitHint, name, name))
		}
	}
	return all
}

// membersFile is the content of members.json.
type membersFile struct {
	Epoch   string                           `json:"epoch"` // of the cluster
	Members map[table.MemberID]*memberRecord `json:"members"`
}

func (p *Presence) path() string  { return filepath.Join(p.dir.Path, fileMembers) }
func (p *Presence) epoch() string { return p.network.keychain.Load().Credential.Self().Epoch.String() }

// read loads the file. A damaged file does not prevent the start, because the log has addresses too.
func (p *Presence) read() {
	b, err := safefs.ReadFile(p.path())
	var m membersFile
	if err == nil {
		err = datadir.UnmarshalChecked(b, &m)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		p.logger.Warn("cannot read the records of the other members", "path", p.path(), "error", err)
	case m.Epoch == p.epoch():
		for id, k := range m.Members {
			if k != nil {
				p.known[id] = k
			}
		}
	}
}

// saveLoop keeps the file up to date until ctx ends. It has its own goroutine, because the disk may hang.
func (p *Presence) saveLoop(ctx context.Context) error {
	var written []byte // without the progress of an idle log
	failed := false
	for again := true; again; {
		select {
		case <-wait.NextTick(saveEvery):
		case <-p.write:
		case <-ctx.Done():
			again = false
		}
		matters := p.view.LastChange()
		if !again {
			matters = math.MaxUint64
		}
		essence, err := p.encodeUpTo(matters)
		if err == nil && !bytes.Equal(essence, written) {
			if err = p.save(); err == nil {
				written = essence
			}
		}
		if err != nil && !failed { // a full disk stays full for a while
			p.logger.Warn("cannot write the records of the other members", "path", p.path(), "error", err)
		}
		failed = err != nil
	}
	return nil
}

func (p *Presence) save() error {
	b, err := p.encodeUpTo(math.MaxUint64)
	if err != nil {
		return err
	}
	return datadir.WriteFile(p.path(), b, 0o644)
}

// encodeUpTo returns the file as it would be if no member had confirmed an entry after the given one.
func (p *Presence) encodeUpTo(index uint64) ([]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	file := membersFile{p.epoch(), map[table.MemberID]*memberRecord{}}
	for id, k := range p.known {
		record := *k
		record.Confirmed = min(record.Confirmed, index)
		file.Members[id] = &record
	}
	return datadir.MarshalChecked(file)
}
