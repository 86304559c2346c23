package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/rollout"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// rolling is an upgrade, rollback or restart of the members of a fleet, one after the other.
type rolling struct {
	*env
	o       rollOptions
	clients *fleetClients
	pace    rollout.Pace
	chosen  []rollout.Cluster
	id      string
	other   string   // a running operation that blocks this one, for --plan; or ""
	of      string   // ID of the finished upgrade that this rollback undoes, or ""
	begun   []string // members that this operation has started with, in order, as CLUSTER/MEMBER
	done    map[string]bool
	runs    map[string]string // processes of members' commands that an interrupted run left behind
	levels  map[string]int    // feature levels of the clusters at the start
	line    *statusLine
}

// electionWait is how long --resume and --rollback wait for healthy clusters, so that an election does not stop them.
const electionWait = 15 * time.Second

type rollOptions struct {
	kind    string // "upgrade", "rollback", "restart"
	fleet   string
	only    string
	canary  string
	to      string
	save    string // directory for archives, or ""
	plan    bool
	resume  bool
	abandon bool
	yes     bool
}

func (e *env) roll(ctx context.Context, o rollOptions) error {
	c, err := openFleet(e, o.fleet)
	if err != nil {
		return err
	}
	defer c.close()
	r := &rolling{env: e, o: o, clients: c, pace: c.fleet.Rollout, done: map[string]bool{}, runs: map[string]string{}, levels: map[string]int{}, line: e.newStatusLine()}
	defer r.line.done()
	if r.chosen, err = c.fleet.Only(o.only); err != nil {
		return &userError{err: err, usage: true}
	}
	if o.abandon {
		return r.abandon(ctx)
	}
	var seen []*observation
	var plan *rollout.Plan
	var wrong []string
	for until := time.Now().Add(electionWait); ; {
		if seen, err = r.observeAll(ctx); err != nil {
			return err
		}
		if r.id == "" {
			if err := r.find(seen); err != nil {
				return err
			}
		}
		if plan, err = r.makePlan(seen); err != nil {
			return err
		}
		var first rollout.Turn
		if len(plan.Turns) > 0 {
			first = plan.Turns[0]
		}
		// An election may be in progress after an interruption.
		if wrong = r.blockers(seen, first); len(wrong) == 0 || o.plan || !o.resume && o.kind != "rollback" || time.Now().After(until) {
			break
		}
		if !wait.For(ctx, time.Second) {
			return ctx.Err()
		}
	}
	if p := differentPlanets(seen); p != "" && !o.resume && o.kind != "rollback" {
		wrong = append(wrong, p) // clients with the older planet may know only the member that is restarted
	}
	if o.plan {
		if r.other != "" {
			wrong = append(wrong, r.other)
		}
		if err := r.printPlan(plan, wrong); err != nil || len(wrong) == 0 {
			return err
		}
		return exitCode(exitFailed) // the operation would be refused
	}
	if len(wrong) > 0 {
		return &userError{what: "not begun: " + strings.Join(wrong, "; "), hint: "fix this first; --plan shows all steps"}
	}
	if len(plan.Turns) == 0 {
		e.printf("nothing to do: all members are done\n")
		return r.finish(ctx, seen)
	}
	if !o.yes {
		if err := r.printPlan(plan, nil); err != nil {
			return err
		}
		if err := e.confirmTyped(fmt.Sprintf("\n%d members will be restarted, one after the other.", len(plan.Turns)), o.kind); err != nil {
			return err
		}
	}
	return r.run(ctx, plan, seen)
}

func (r *rolling) observeAll(ctx context.Context) (seen []*observation, err error) {
	for _, c := range r.clients.fleet.Clusters {
		s, err := r.clients.observe(ctx, c.Name)
		if err != nil {
			return nil, err
		}
		seen = append(seen, s)
	}
	return seen, nil
}

func (r *rolling) makePlan(seen []*observation) (*rollout.Plan, error) {
	o := rollout.Options{
		Clusters: r.chosen, Canary: r.o.canary,
		Command: func(c *rollout.Cluster) []string {
			return map[string][]string{"upgrade": c.Upgrade, "rollback": c.Rollback, "restart": c.Restart}[r.o.kind]
		},
		Done: func(cluster, member string) bool {
			if r.o.kind == "rollback" {
				return !slices.Contains(r.begun, cluster+"/"+member)
			}
			return r.done[cluster+"/"+member]
		},
	}
	var views []rollout.View
	for _, s := range seen {
		views = append(views, s.View)
	}
	p, err := rollout.Make(o, views, r.pace.Bake)
	if err != nil {
		return nil, &userError{err: err, hint: "compare the fleet file with rootctl fleet status"}
	}
	// Members that were interrupted come first. A rollback starts with the last one.
	slices.SortStableFunc(p.Turns, func(a, b rollout.Turn) int { return cmp.Compare(r.startedAt(b), r.startedAt(a)) })
	return p, nil
}

// startedAt returns the position at which an interrupted member was last started, or -1.
func (r *rolling) startedAt(t rollout.Turn) int {
	for i, name := range slices.Backward(r.begun) {
		if name == t.Name() && r.interrupted(t) {
			return i
		}
	}
	return -1
}

// blockers returns the problems that prevent a member's turn. Problems of the member itself do not count if its turn was interrupted.
func (r *rolling) blockers(seen []*observation, turn rollout.Turn) (wrong []string) {
	for _, s := range seen {
		v := s.View
		if s.operation.ID == r.id {
			v.Busy = ""
		}
		v.Members = slices.Clone(v.Members)
		for i := range v.Members {
			if m := &v.Members[i]; turn.Cluster == v.Cluster && turn.Member == m.Name && r.interrupted(turn) {
				m.Status, m.Lag, m.Unanswered, m.Problems, m.LogGone = admin.StatusUp, 0, nil, nil, false
				if m.Role != admin.RoleLeader {
					m.Role = admin.RoleVoter // a member that does not vote at the moment does not reduce the quorum
				}
			}
		}
		wrong = append(wrong, v.Problems()...)
	}
	return wrong
}

func (r *rolling) interrupted(t rollout.Turn) bool {
	return slices.Contains(r.begun, t.Name()) && (!r.done[t.Name()] || r.o.kind == "rollback")
}

func (r *rolling) printPlan(p *rollout.Plan, wrong []string) error {
	if r.output == "json" {
		return r.printJSON(struct {
			Kind  string         `json:"kind"`
			Turns []rollout.Turn `json:"turns"`
			Bake  string         `json:"bake"`
			Wrong []string       `json:"wrong"`
		}{r.o.kind, p.Turns, p.Bake.String(), wrong})
	}
	t := newTable(r.stdout, "TURN", "CLUSTER", "MEMBER", "ROLE", "COMMAND")
	for i, turn := range p.Turns {
		t.row(fmt.Sprint(i+1), turn.Cluster, turn.Member, turn.Why, strings.Join(turn.Command, " "))
	}
	t.flush()
	r.printf("\nEach member is drained, then its command runs. It must be back within %s, up to date and reachable;\n"+
		"%s later its metrics are compared. Pause between clusters: %s.\n", r.pace.Patience, r.pace.Settle, p.Bake)
	for _, w := range wrong {
		r.printf("! %s\n", w)
	}
	return nil
}

// run executes all turns. An interrupt stops it after the current turn, a second one at once.
func (r *rolling) run(ctx context.Context, p *rollout.Plan, seen []*observation) error {
	work, cancel := untilSecondInterrupt(ctx)
	defer cancel()
	if err := r.begin(work, seen); err != nil {
		return err
	}
	if err := r.saveAll(work, seen); err != nil {
		return err
	}
	for i, t := range p.Turns {
		if i > 0 && t.Cluster != p.Turns[i-1].Cluster {
			r.line.set(fmt.Sprintf("waiting %s before cluster %s", p.Bake, t.Cluster))
			wait.For(ctx, p.Bake)
		}
		if ctx.Err() != nil {
			return r.stopped(work, t, errPaused)
		}
		if err := r.turn(work, t); err != nil {
			return r.stopped(work, t, err)
		}
	}
	r.line.done()
	if r.o.canary != "" {
		r.printf("the canary is done; continue with --resume\n")
		return nil
	}
	after, err := r.observeAll(work)
	if err != nil {
		return err
	}
	r.printf("%s: %d members, one after the other\n", r.o.kind, len(p.Turns))
	return r.finish(work, after)
}

// saveAll saves the state of every affected cluster, unless the operation is being resumed.
func (r *rolling) saveAll(ctx context.Context, seen []*observation) error {
	if r.o.save == "" || len(r.begun) > 0 {
		return nil
	}
	for _, s := range seen {
		if !slices.ContainsFunc(r.chosen, func(c rollout.Cluster) bool { return c.Name == s.Cluster }) {
			continue
		}
		file := filepath.Join(r.o.save, fmt.Sprintf("%s-%s.rootd", s.Cluster, r.now().UTC().Format("20060102-150405")))
		r.line.set("saving " + file)
		out := &saved{File: file}
		var err error
		for _, client := range r.clients.clients[s.Cluster] {
			if err = r.saveFrom(ctx, client, file, false, nil, snapshot.Secrets{}, snapshot.Seal{}, out); err == nil || !admin.Elsewhere(err) {
				break
			}
		}
		if err != nil {
			return &userError{what: "not begun: save " + s.Cluster, err: err, hint: "--save \"\" skips the archive; --abandon ends the operation"}
		}
		if err := r.record(ctx, s.Cluster, "saved %s, index %d, %d peers", file, out.Meta.Index, out.Meta.Counts.Peers); err != nil {
			return err
		}
	}
	return nil
}

// untilSecondInterrupt returns a context that survives the first interrupt and ends with the second.
func untilSecondInterrupt(ctx context.Context) (context.Context, context.CancelFunc) {
	work, cancel := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() {
		second := make(chan os.Signal, 1)
		signal.Notify(second, os.Interrupt)
		defer signal.Stop(second)
		select {
		case <-second:
			cancel()
		case <-work.Done():
		}
	})
	return work, cancel
}

// begin registers the operation in all clusters, so that no other tool can work on them.
func (r *rolling) begin(ctx context.Context, seen []*observation) error {
	by := "unknown"
	if u, err := user.Current(); err == nil {
		by = u.Username
	}
	by += "@" + hostname()
	for _, s := range seen {
		kind := r.o.kind
		if s.operation.Running { // a running operation keeps its original kind
			kind = s.operation.Kind
		}
		err := r.step(ctx, s.Cluster, admin.OperationStep{Phase: admin.PhaseBegin, Kind: kind, By: by, Text: fmt.Sprintf("%s, feature level %d", r.o.kind, s.Level)})
		if errors.Is(err, admin.ErrRefused) {
			return &userError{what: "cluster " + s.Cluster, err: err, hint: "see rootctl upgrade history; --resume continues an interrupted operation"}
		}
		if err == nil && r.of != "" {
			err = r.record(ctx, s.Cluster, "%s%s", lineOf, r.of)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *rolling) step(ctx context.Context, cluster string, s admin.OperationStep) error {
	s.ID = r.id
	_, err := changeInCluster(ctx, r.clients, cluster, func(ctx context.Context, a *admin.Client) (*admin.Operation, error) {
		return a.Operate(ctx, s)
	})
	return err
}

func (r *rolling) record(ctx context.Context, cluster, format string, a ...any) error {
	text := fmt.Sprintf(format, a...)
	return r.step(ctx, cluster, admin.OperationStep{Phase: admin.PhaseStep, Text: text[:min(len(text), 500)]})
}

func (r *rolling) finish(ctx context.Context, seen []*observation) error {
	for _, s := range seen {
		if s.operation.Running && s.operation.ID == r.id {
			if err := r.step(ctx, s.Cluster, admin.OperationStep{Phase: admin.PhaseEnd, Text: r.o.kind + " is complete"}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *rolling) abandon(ctx context.Context) error {
	ended := 0
	for _, c := range r.clients.fleet.Clusters {
		s, err := r.clients.observe(ctx, c.Name)
		if err != nil {
			return err
		}
		if s.stale != nil && !s.operation.Running {
			return &userError{what: fmt.Sprintf("cluster %s: %v", c.Name, s.stale), hint: "start the members that are down"}
		}
		if r.id = s.operation.ID; s.operation.Running {
			if err := r.step(ctx, c.Name, admin.OperationStep{Phase: admin.PhaseEnd, Text: "abandoned"}); err != nil {
				return err
			}
			r.printf("%s: ended the %s by %s; all members stay as they are\n", c.Name, s.operation.Kind, s.operation.By)
			ended++
		}
	}
	if ended == 0 {
		r.printf("no operation is under way\n")
	}
	return nil
}

// errPaused is the reason after an interrupt between two turns.
var errPaused = errors.New("paused")

// stopped records in the log why the operation stopped, and returns the error for the operator.
func (r *rolling) stopped(ctx context.Context, t rollout.Turn, why error) error {
	r.line.done()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.timeout)
	defer cancel()
	if err := r.record(ctx, t.Cluster, "%s%s: %v", lineStop, t.Name(), why); err != nil {
		r.note("cannot record event in cluster %s: %v", t.Cluster, err)
	}
	choices := "--resume continues"
	if r.o.kind == "restart" {
		choices += ", --abandon ends it"
	} else {
		choices += ", --rollback undoes it"
	}
	if errors.Is(why, errPaused) {
		return &userError{what: fmt.Sprintf("paused before member %s of %s; all members serve", t.Member, t.Cluster), hint: choices}
	}
	return &userError{what: fmt.Sprintf("stopped at member %s of %s: %v", t.Member, t.Cluster, why), hint: "the other members serve; fix the cause, then " + choices}
}

// turn handles one member: check all clusters, transfer the leadership, drain, run the command, wait for the member, compare the
// metrics.
func (r *rolling) turn(ctx context.Context, t rollout.Turn) error {
	name := t.Name()
	r.line.set(name + ": checking all clusters")
	before, err := r.awaitHealthy(ctx, t)
	if err != nil {
		return err
	}
	member := before.member(t.Member)
	if member == nil {
		return errors.New("it is not a member of the cluster")
	}
	if err := r.record(ctx, t.Cluster, "%s%s %s", lineBegin, name, member.Version); err != nil {
		return err
	}
	r.begun = append(r.begun, name)
	leads := before.Leader == t.Member
	if leads && len(before.Members) > 1 {
		r.line.set(name + ": transferring the leadership")
		if _, err := changeInCluster(ctx, r.clients, t.Cluster, func(ctx context.Context, a *admin.Client) (*admin.Member, error) {
			return a.TransferLeadership(ctx, "")
		}); err != nil {
			return fmt.Errorf("move leadership: %w", err)
		}
	}
	if err := r.drain(ctx, t); err != nil {
		return err
	}
	r.line.set(name + ": " + strings.Join(t.Command, " "))
	if err := r.command(ctx, t); err != nil {
		return err
	}
	back, err := r.awaitReturn(ctx, t, member)
	if err != nil {
		return err
	}
	if err := r.setDrain(ctx, t, false); err != nil {
		return fmt.Errorf("end its drain: %w", err)
	}
	if err := r.compareMetrics(ctx, t, before, leads); err != nil {
		return err
	}
	done := lineDone
	if r.o.kind == "rollback" {
		done = lineBack
	}
	if err := r.record(ctx, t.Cluster, "%s%s %s", done, name, back.Version); err != nil {
		return err
	}
	r.done[name] = true
	r.line.done()
	r.printf("%s: %s -> %s\n", name, orDash(member.Version), orDash(back.Version))
	return nil
}

func (s *observation) member(name string) *rollout.Member {
	i := slices.IndexFunc(s.Members, func(m rollout.Member) bool { return m.Name == name })
	if i < 0 {
		return nil
	}
	return &s.Members[i]
}

// awaitHealthy waits until all clusters are healthy and returns the state of the member's cluster.
func (r *rolling) awaitHealthy(ctx context.Context, t rollout.Turn) (mine *observation, err error) {
	var wrong []string
	for until := time.Now().Add(r.pace.Patience); ; {
		seen, err := r.observeAll(ctx)
		if err == nil {
			if wrong = r.blockers(seen, t); len(wrong) == 0 {
				mine = seen[slices.IndexFunc(seen, func(s *observation) bool { return s.Cluster == t.Cluster })]
				mine.metrics.Peers, err = r.clients.active(ctx, mine)
			}
		}
		switch {
		case err != nil:
			wrong = []string{err.Error()}
		case len(wrong) == 0:
			return mine, nil
		}
		if time.Now().After(until) || !wait.For(ctx, time.Second) {
			return nil, fmt.Errorf("not healthy: %s", strings.Join(wrong, "; "))
		}
	}
}

// drain hands off the member's peers for a limited time. The rest will fail over like after a crash.
func (r *rolling) drain(ctx context.Context, t rollout.Turn) error {
	if err := r.setDrain(ctx, t, true); err != nil {
		return fmt.Errorf("drain it: %w", err)
	}
	for until := time.Now().Add(r.pace.Drain); time.Now().Before(until); {
		d, err := inCluster(ctx, r.clients, t.Cluster, func(a *admin.Client) (*admin.Drain, error) {
			return a.Drain(ctx, t.Member, false)
		})
		if err != nil {
			return fmt.Errorf("drain it: %w", err)
		}
		if d.Active <= 0 || len(d.Open) == 0 { // no peers are left, the member is down, or no other member can take them
			return nil
		}
		r.line.set(fmt.Sprintf("%s: draining, %s peers left", t.Name(), count(d.Active)))
		if !wait.For(ctx, time.Second) {
			return ctx.Err()
		}
	}
	return nil
}

func (r *rolling) setDrain(ctx context.Context, t rollout.Turn, on bool) error {
	_, err := changeInCluster(ctx, r.clients, t.Cluster, func(ctx context.Context, a *admin.Client) (*admin.Drain, error) {
		return a.SetDrain(ctx, t.Member, on, admin.DrainOptions{Operation: r.id})
	})
	return err
}

// awaitReturn waits until the member has restarted, is up to date, votes again and answers at all endpoints. Only a rollback readmits
// a member that lost its log, because the new version may have deleted it.
func (r *rolling) awaitReturn(ctx context.Context, t rollout.Turn, was *rollout.Member) (*rollout.Member, error) {
	why, readmitted := "its cluster did not answer", false
	for began := time.Now(); time.Since(began) < r.pace.Patience; {
		s, err := r.clients.observe(ctx, t.Cluster)
		var m *rollout.Member
		if err == nil {
			m = s.member(t.Member)
		}
		switch {
		case err != nil:
			why = err.Error()
		case m == nil:
			return nil, errors.New("it is not a member of the cluster")
		case m.LogGone && r.o.kind != "rollback":
			return nil, errors.New("it lost its log; use --rollback or rootctl member readmit " + t.Member)
		case m.LogGone && !readmitted:
			if why, err = "its log is gone", r.readmit(ctx, t); err != nil {
				why += ", and " + err.Error()
			}
			readmitted = err == nil
		case m.Epoch == was.Epoch:
			why = "it has not restarted"
		case m.Status != admin.StatusUp:
			why = "it is " + m.Status
		case len(m.Unanswered) > 0:
			why = "it does not answer a HELLO at " + strings.Join(m.Unanswered, ", ")
		case s.Leader == "":
			why = "there is no leader"
		case m.Role == admin.RoleNonvoter && was.Role != admin.RoleNonvoter:
			why = "it does not vote yet"
		case r.o.to != "" && m.Version != r.o.to && r.o.kind == "upgrade":
			return nil, fmt.Errorf("it came back as %s, not as %s", orDash(m.Version), r.o.to)
		default:
			return m, nil
		}
		r.line.set(fmt.Sprintf("%s: waiting for it: %s", t.Name(), why))
		if !wait.For(ctx, 500*time.Millisecond) {
			return nil, ctx.Err()
		}
	}
	return nil, fmt.Errorf("it did not come back within %s: %s", r.pace.Patience, why)
}

// readmit lets a member that lost its log start with an empty one.
func (r *rolling) readmit(ctx context.Context, t rollout.Turn) error {
	if _, err := changeInCluster(ctx, r.clients, t.Cluster, func(ctx context.Context, a *admin.Client) (*admin.Member, error) {
		return a.ReadmitMember(ctx, t.Member)
	}); err != nil {
		return err
	}
	r.line.done()
	r.printf("%s: lost its log and starts with an empty one\n", t.Name())
	return r.record(ctx, t.Cluster, "readmitted %s, whose log was gone", t.Name())
}

// compareMetrics compares the cluster's metrics with those before the turn. Peers need time to return, so it retries for as long as a
// member may take to come back.
func (r *rolling) compareMetrics(ctx context.Context, t rollout.Turn, before *observation, leads bool) error {
	r.line.set(fmt.Sprintf("%s: back; comparing metrics in %s", t.Name(), r.pace.Settle))
	if !wait.For(ctx, r.pace.Settle) {
		return ctx.Err()
	}
	var why []string
	for until := time.Now().Add(r.pace.Patience); ; {
		s, err := r.clients.observe(ctx, t.Cluster)
		if err == nil {
			s.metrics.Peers, err = r.clients.active(ctx, s)
		}
		if err != nil {
			why = []string{err.Error()}
		} else if why = r.pace.Gate(before.metrics, s.metrics, leads); len(why) == 0 {
			return nil
		} else if s.metrics.Term > before.metrics.Term+uint64(r.pace.MaxElections) {
			break // the term never goes down, so waiting does not help
		}
		if time.Now().After(until) || !wait.For(ctx, time.Second) {
			break
		}
	}
	return fmt.Errorf("it came back, but %s", strings.Join(why, "; "))
}

// Prefixes of lines in the history. Later runs parse them, so they must not change.
const (
	lineBegin = "begin "
	lineDone  = "done "
	lineBack  = "taken back "
	lineOf    = "takes back "
	lineRuns  = "command of "
	lineStop  = "stopped at "
)

// find determines the operation: a new one, or the one to continue. It is registered in all clusters of the fleet, and each cluster
// has the history of its own members.
func (r *rolling) find(seen []*observation) error {
	for _, s := range seen {
		if s.operation.Running && (r.id == "" || r.id == s.operation.ID) {
			r.id = s.operation.ID
		}
	}
	switch {
	case r.id != "" && !r.o.resume && r.o.kind != "rollback":
		o := seen[slices.IndexFunc(seen, func(s *observation) bool { return s.operation.Running })].operation
		r.other = fmt.Sprintf("%s by %s is under way since %s, or was interrupted", o.Kind, o.By, o.Began.Local().Format(time.DateTime))
		if !r.o.plan {
			return &userError{what: r.other, hint: "--resume continues it, upgrade --rollback undoes it, --abandon ends it"}
		}
	case r.id == "" && r.o.resume:
		return &userError{what: "no operation to resume", hint: "see rootctl upgrade history"}
	case r.id == "" && r.o.kind == "rollback":
		// The last finished upgrade is rolled back.
		for _, s := range seen {
			if s.operation.ID != "" && s.operation.Kind == "upgrade" {
				r.of = s.operation.ID
				r.read(s, r.of)
			}
		}
		if len(r.begun) == 0 {
			return &userError{what: "no upgrade to roll back", hint: "see rootctl upgrade history"}
		}
	}
	if r.id != "" {
		for _, s := range seen {
			r.read(s, r.id)
		}
	}
	for _, s := range seen {
		if began, ok := r.levels[s.Cluster]; ok && r.o.kind == "rollback" && s.Level > began {
			return &userError{
				what: fmt.Sprintf("cluster %s uses feature level %d since the upgrade, which began at %d: the older version cannot serve it", s.Cluster, s.Level, began),
				hint: "upgrade to a newer version instead",
			}
		}
	}
	if r.id != "" {
		return nil
	}
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	r.id = hex.EncodeToString(id[:])
	return nil
}

// read restores the progress of an operation from a cluster's history.
func (r *rolling) read(s *observation, id string) {
	for _, l := range s.operation.History {
		if l.ID != id {
			continue
		}
		if of, ok := strings.CutPrefix(l.Text, lineOf); ok { // a rollback continues from the state of its upgrade
			r.read(s, of)
		}
		if _, text, ok := strings.Cut(l.Text, ", feature level "); ok && r.levels[s.Cluster] == 0 {
			r.levels[s.Cluster], _ = strconv.Atoi(text)
		}
		for _, event := range []string{lineBegin, lineDone, lineBack, lineRuns, lineStop} {
			text, ok := strings.CutPrefix(l.Text, event)
			if !ok {
				continue
			}
			name, text, _ := strings.Cut(text, " ")
			name = strings.TrimSuffix(name, ":")
			switch event {
			case lineBegin:
				r.begun = append(r.begun, name)
				delete(r.done, name)
				continue
			case lineRuns:
				r.runs[name] = text
				continue
			case lineDone:
				r.done[name] = true
			case lineBack: // counts as untouched
				delete(r.done, name)
				r.begun = slices.DeleteFunc(r.begun, func(b string) bool { return b == name })
			}
			delete(r.runs, name) // the command has ended
		}
	}
}

// If the tool is killed, the command for a member continues to run and may restart the member much later. So the log records the
// process of a command before it starts, and the next run waits for its end.

// heldCommand makes a shell wait for a line on file 3 before it executes its arguments. If file 3 is closed without a line, nothing
// is executed.
const heldCommand = `read -r go <&3 && exec 3<&- && exec "$@"`

// command runs a member's command. If it fails, the error has the end of its output.
func (r *rolling) command(ctx context.Context, t rollout.Turn) error {
	name := t.Name()
	if err := r.awaitCommand(ctx, name); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, r.pace.Patience)
	defer cancel()
	hold, release, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("command %s: %w", t.Command[0], err)
	}
	defer release.Close()
	cmd := exec.CommandContext(ctx, "/bin/sh", append([]string{"-c", heldCommand, "sh"}, t.Command...)...)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = &output, &output, []*os.File{hold}
	cmd.WaitDelay = time.Second // in case background processes keep the output open
	cmd.SysProcAttr = ownSession()
	err = cmd.Start()
	_ = hold.Close()
	if err != nil {
		return fmt.Errorf("command %s: %w", t.Command[0], err)
	}
	recordErr := r.record(ctx, t.Cluster, "%s%s: process %d on %s", lineRuns, name, cmd.Process.Pid, hostname())
	if recordErr == nil {
		_, recordErr = release.WriteString("go\n")
	}
	_ = release.Close()
	err = cmd.Wait()
	if recordErr != nil {
		return recordErr
	}
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		text := strings.TrimSpace(output.String())
		if len(text) > 300 {
			text = "..." + text[len(text)-300:]
		}
		return fmt.Errorf("command %s: %w: %s", t.Command[0], err, text)
	}
	return nil
}

// awaitCommand waits for a command that an interrupted run left behind.
func (r *rolling) awaitCommand(ctx context.Context, name string) error {
	where, ok := r.runs[name]
	if !ok {
		return nil
	}
	var pid int
	var host string
	if _, err := fmt.Sscanf(where, "process %d on %s", &pid, &host); err != nil {
		return nil // written by another version
	}
	if host != hostname() {
		r.note("%s: an earlier run started its command on %s as process %d; if it is still running, it may restart the member again", name, host, pid)
		return nil
	}
	for until := time.Now().Add(r.pace.Patience); leadsSession(pid); {
		r.line.set(fmt.Sprintf("%s: waiting for the command of an earlier run, process %d", name, pid))
		if time.Now().After(until) {
			return fmt.Errorf("the command of an earlier run has not ended: process %d", pid)
		}
		if !wait.For(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

func hostname() string {
	host, err := os.Hostname()
	if err != nil {
		return "localhost"
	}
	return host
}
