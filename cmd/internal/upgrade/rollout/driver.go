package rollout

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
)

// Site is a driver's access to the clusters.
type Site interface {
	Observe(ctx context.Context, cluster string) (*Observation, error)
	// Active counts the active peers of each member.
	Active(ctx context.Context, cluster string) (map[string]int, error)
	Operate(ctx context.Context, cluster string, step admin.OperationStep) (*admin.Operation, error)
}

// Installer gives a member its turn.
type Installer interface {
	// Replace returns when the member serves again, with its version. It is called again for a turn that was interrupted.
	Replace(ctx context.Context, d *Driver, t Turn, before *Observation) (version string, err error)
}

// Reporter shows the progress.
type Reporter interface {
	// Activity replaces the description of the current step.
	Activity(text string)
	// Result adds a line that stays.
	Result(text string)
}

// Request is what an operator asks for.
type Request struct {
	Kind   string // with Resume, [Driver.Find] replaces it
	By     string
	Resume bool
	Only   string // a cluster; "": all
	Canary string // only this member, as CLUSTER/MEMBER or MEMBER; the operation stays open
	To     string // version that each member must have afterwards; "": any other than before
	Force  bool   // go on although members have problems

	Members []string // only these, as CLUSTER/MEMBER; nil: all. A rollback takes them back, whatever the history says
	First   string   // the member to begin with; "": any
}

// Driver performs one operation. It belongs to one goroutine. Call [Driver.Find] first.
type Driver struct {
	Request
	Fleet     *Fleet
	Site      Site
	Installer Installer
	Out       Reporter
	InPlace   bool   // members replace themselves, and the leader drives
	ID        string // of the operation; [Driver.Find] sets it

	progress
	of     string   // ID of the finished upgrade that this rollback undoes, or ""
	self   string   // names this driver in the lease
	leased []string // clusters in which it has the lease
}

// Error is a refusal or a stop, with what the operator can do.
type Error struct {
	What, Fix string
	Err       error // may be nil
}

func (e *Error) Error() string { return e.What }
func (e *Error) Hint() string  { return e.Fix }
func (e *Error) Unwrap() error { return e.Err }

// ErrUnderWay is wrapped by the refusal of a new operation while another one runs.
var ErrUnderWay = errors.New("an operation is under way")

// NewID returns a random ID for an operation.
func NewID() string {
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	return hex.EncodeToString(id[:])
}

// ObserveAll returns the state of each cluster of the fleet.
func (d *Driver) ObserveAll(ctx context.Context) (seen []*Observation, err error) {
	for _, c := range d.Fleet.Clusters {
		s, err := d.Site.Observe(ctx, c.Name)
		if err != nil {
			return nil, err
		}
		seen = append(seen, s)
	}
	return seen, nil
}

// Find determines the operation: a new one, or the one to continue. It is registered in all clusters of the fleet, and each cluster has
// the history of its own members. After an error that wraps [ErrUnderWay], the driver can still show a plan.
func (d *Driver) Find(seen []*Observation) error {
	d.progress, d.self = newProgress(), cmp.Or(d.self, NewID()[:8])
	i := slices.IndexFunc(seen, func(s *Observation) bool { return s.Operation.Running })
	switch {
	case i >= 0:
		d.ID = seen[i].Operation.ID
		if err := d.takeUp(seen, seen[i].Operation); err != nil {
			return err
		}
	case d.Resume:
		return &Error{What: "no operation to resume", Fix: "see rootctl upgrade history"}
	case d.Kind == Rollback:
		for _, s := range seen {
			if s.Operation.Kind == Upgrade && !s.Operation.ByLeader {
				d.of = s.Operation.ID
				d.read(s, d.of)
			}
		}
		if len(d.begun) == 0 {
			return &Error{What: "no upgrade to roll back", Fix: "see rootctl upgrade history"}
		}
	}
	for _, s := range seen {
		if began, ok := d.levels[s.Cluster]; ok && d.Kind == Rollback && s.Level > began {
			return &Error{
				What: fmt.Sprintf("cluster %s uses feature level %d since the upgrade, which began at %d: the older version cannot serve it",
					s.Cluster, s.Level, began),
				Fix: "upgrade to a newer version instead",
			}
		}
	}
	d.ID = cmp.Or(d.ID, NewID())
	return nil
}

// takeUp reads a running operation. A resumed one goes on as what it was.
func (d *Driver) takeUp(seen []*Observation, o *admin.Operation) error {
	for _, s := range seen {
		d.read(s, d.ID)
	}
	underWay := fmt.Sprintf("%s by %s is under way since %s", o.Kind, o.By, o.Began.UTC().Format(time.DateTime+"Z"))
	h := holderOf(o, d.ID)
	switch {
	case o.ByLeader && !d.InPlace:
		return &Error{underWay + ", and the cluster performs it itself", "run this command without --inventory", ErrUnderWay}
	case !d.Resume && d.Kind != Rollback:
		return &Error{underWay + ", or was interrupted", "--resume continues it, upgrade --rollback undoes it, --abandon ends it", ErrUnderWay}
	case !d.Resume && o.Kind == Restart:
		return &Error{underWay + ", which has nothing to roll back", "--resume continues it, --abandon ends it", ErrUnderWay}
	case h.id != nobody && h.id != d.self && h.host == Hostname() && !d.isGone(h) && time.Now().Before(h.until):
		return h.error()
	}
	if d.Resume {
		if d.Kind = o.Kind; d.rollsBack {
			d.Kind = Rollback
		}
		d.Only, d.To = cmp.Or(d.Only, d.options.Get("only")), cmp.Or(d.To, d.options.Get("to"))
		d.Force = d.Force || d.options.Has("force")
	}
	return nil
}

// Plan returns the turns that are left.
func (d *Driver) Plan(seen []*Observation) (*Plan, error) {
	chosen, err := d.Fleet.Only(d.Only)
	if err != nil {
		return nil, err
	}
	o := Options{Clusters: chosen, Canary: d.Canary, Done: d.needsNoTurn}
	if !d.InPlace {
		o.Command = func(c *Cluster) []string { return c.commandFor(d.Kind) }
	}
	var views []View
	for _, s := range seen {
		views = append(views, s.View)
	}
	p, err := Make(o, views, d.Fleet.Rollout.Bake)
	if err != nil {
		return nil, &Error{err.Error(), "compare the inventory file with rootctl second-cluster status", err}
	}
	if d.Kind == Rollback {
		p.Bake = 0
	}
	slices.SortStableFunc(p.Turns, func(a, b Turn) int { return slices.Compare(d.urgency(seen, b), d.urgency(seen, a)) })
	return p, nil
}

func (d *Driver) needsNoTurn(cluster, member string) bool {
	name := cluster + "/" + member
	switch {
	case d.Members != nil && !slices.Contains(d.Members, name):
		return true
	case d.Kind != Rollback:
		return d.done[name]
	case d.Members != nil:
		return d.back[name]
	}
	return !slices.Contains(d.begun, name)
}

// urgency orders the turns, the highest first. Members that serve nobody come before all others, then broken ones, if this operation may
// fix them. Then those whose turn was interrupted; in a rollback, the last one first.
func (d *Driver) urgency(seen []*Observation, t Turn) []int {
	broken, started, first := 0, -1, 0
	for _, s := range seen {
		switch m := seenMember(s, t); {
		case m == nil || !d.Force && !d.touched(t.Name()):
		case m.silent():
			broken = 2
		case len(m.problems(false)) > 0:
			broken = 1
		}
	}
	for i, name := range d.begun {
		if name == t.Name() && d.touched(name) {
			started = i
		}
	}
	if t.Member == d.First {
		first = 1
	}
	return []int{broken, started, first}
}

// Begin registers the operation in all clusters, so that no other tool can work on them, and takes its lease. It returns the turns that
// are left now: the last driver may have gone on since [Driver.Find]. Call end when the driver stops, also after an error.
func (d *Driver) Begin(ctx context.Context, seen []*Observation) (p *Plan, end func(), err error) {
	renewing, stopRenewing := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	end = func() {
		stopRenewing()
		renewer.Wait()
		d.leave(ctx)
	}
	for _, s := range seen {
		if err := d.register(ctx, s); err != nil {
			return nil, end, err
		}
	}
	clusters := slices.Clone(d.leased)
	renewer.Go(func() { d.renew(renewing, clusters) })
	if seen, err = d.ObserveAll(ctx); err != nil {
		return nil, end, err
	}
	d.progress = newProgress()
	for _, s := range seen {
		d.read(s, d.ID)
	}
	if d.rollsBack {
		d.Kind = Rollback
	}
	p, err = d.Plan(seen)
	return p, end, err
}

func (d *Driver) register(ctx context.Context, s *Observation) error {
	o, err := d.Site.Operate(ctx, s.Cluster, admin.OperationStep{
		ID: d.ID, Phase: admin.PhaseBegin, Kind: d.Kind, By: d.By, Text: FirstLine(d.Kind, s.Level),
	})
	switch {
	case errors.Is(err, admin.ErrRefused) && d.Resume && s.Operation.ID == d.ID && !s.Operation.Running:
		return nil // the last driver was killed while it ended the operation, one cluster after the other
	case errors.Is(err, admin.ErrRefused):
		return &Error{fmt.Sprintf("cluster %s: %v", s.Cluster, err), "see rootctl upgrade history; --resume continues an interrupted operation", err}
	case err != nil:
		return err
	}
	if err := d.acquire(ctx, s.Cluster, o); err != nil {
		return err
	}
	var lines []string
	switch {
	case d.of != "":
		lines = append(lines, lineOf+d.of)
	case d.Kind == Rollback && o.Kind != Rollback && !d.InPlace:
		lines = append(lines, LineRollback)
	}
	if options := d.optionsText(); options != "" && !d.InPlace {
		lines = append(lines, lineOptions+options)
	}
	for _, line := range lines {
		if err := d.Record(ctx, s.Cluster, "%s", line); err != nil {
			return err
		}
	}
	return nil
}

// FirstLine returns the first line of an operation, in a cluster that uses a feature level.
func FirstLine(kind string, level int) string { return fmt.Sprint(kind, lineLevel, level) }

func (d *Driver) optionsText() string {
	options := url.Values{}
	for key, value := range map[string]string{"only": d.Only, "to": d.To} {
		if value != "" {
			options.Set(key, value)
		}
	}
	if d.Force {
		options.Set("force", "1")
	}
	return options.Encode()
}

// MaxLine is the length of a line of the history in bytes.
const MaxLine = 500

// Shorten cuts a text to the length of a line.
func Shorten(text string) string {
	text = input.ReplaceControls(text, true) // it may quote the colored output of a command
	return strings.TrimSuffix(strings.ToValidUTF8(text[:min(len(text), MaxLine)], ""), "\r")
}

// Record adds a line to the history. It fails if this driver has lost the lease.
func (d *Driver) Record(ctx context.Context, cluster, format string, a ...any) error {
	text := Shorten(fmt.Sprintf(format, a...))
	o, err := d.Site.Operate(ctx, cluster, admin.OperationStep{ID: d.ID, Phase: admin.PhaseStep, Text: text})
	if err != nil {
		return err
	}
	if h := holderOf(o, d.ID); h.id != d.self && h.id != nobody {
		return fmt.Errorf("%w: process %d on %s", errSuperseded, h.pid, h.host)
	}
	if d.take(text) {
		d.lastDone = time.Now()
	}
	return nil
}

// Finish ends the operation in all clusters. It returns an error if an upgrade has changed no version.
func (d *Driver) Finish(ctx context.Context) error {
	last := d.Kind + LineComplete
	inVain := d.Kind == Upgrade && !d.InPlace && d.To == "" && len(d.installed) == 0
	if inVain {
		last = "nothing was installed"
	}
	if err := d.End(ctx, last); err != nil || !inVain {
		return err
	}
	return &Error{What: "nothing was installed: each server has the version that it had before", Fix: "check the upgrade command of the inventory file"}
}

// End ends the operation with a last line.
func (d *Driver) End(ctx context.Context, line string) error {
	for _, cluster := range d.leased {
		if _, err := d.Site.Operate(ctx, cluster, admin.OperationStep{ID: d.ID, Phase: admin.PhaseEnd, Text: Shorten(line)}); err != nil {
			return err
		}
	}
	d.leased = nil
	return nil
}
