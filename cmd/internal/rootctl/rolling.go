package rootctl

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"os/user"
	"path/filepath"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/upgrade/rollout"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// rolling is an upgrade, rollback or restart with the commands of a fleet file. It shows and asks; package rollout does the work.
type rolling struct {
	*env
	o       rollOptions
	clients *rollout.Clients
	driver  *rollout.Driver
	line    *statusLine
}

// electionWait is how long --resume and --rollback wait for healthy clusters, so that an election does not stop them.
const electionWait = 15 * time.Second

type rollOptions struct {
	rollout.Request
	fleet   string
	save    string // directory for archives, or ""
	plan    bool
	abandon bool
	yes     bool
}

func (r *rolling) Activity(text string) { r.line.set(text) }

func (r *rolling) Result(text string) {
	r.line.done()
	r.printf("%s\n", text)
}

func (e *env) roll(ctx context.Context, o rollOptions) error {
	c, err := openFleet(e, o.fleet)
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.Fleet.Only(o.Only); err != nil {
		return &userError{err: err, usage: true}
	}
	r := &rolling{env: e, o: o, clients: c, line: e.newStatusLine()}
	defer r.line.done()
	commands := rollout.Commands{Clients: c}
	r.driver = &rollout.Driver{Request: o.Request, Fleet: c.Fleet, Site: c, Installer: commands, Out: r}
	r.driver.By = operatorName()
	if o.abandon {
		found, err := commands.Abandon(ctx, r.driver)
		if err == nil && !found {
			e.printf("no operation is under way\n")
		}
		return err
	}
	seen, plan, wrong, err := r.prepare(ctx)
	switch {
	case err != nil:
		return err
	case o.plan:
		if err := r.printPlan(plan, wrong); err != nil || len(wrong) == 0 {
			return err
		}
		return exitCode(exitFailed) // the operation would be refused
	case len(wrong) > 0:
		return &userError{what: "not begun: " + strings.Join(wrong, "; "), hint: r.refusalHint(seen)}
	case len(plan.Turns) > 0:
		if err := r.confirmPlan(plan); err != nil {
			return err
		}
	}
	return r.run(ctx, seen)
}

// operatorName returns USER@HOST, within the limit of the log.
func operatorName() string {
	name := "unknown"
	if u, err := user.Current(); err == nil {
		name = u.Username
	}
	name += "@" + rollout.Hostname()
	return strings.ToValidUTF8(name[:min(len(name), 64)], "")
}

// prepare returns the plan, and what prevents it.
func (r *rolling) prepare(ctx context.Context) (seen []*rollout.Observation, plan *rollout.Plan, wrong []string, err error) {
	d, until := r.driver, time.Now().Add(electionWait)
	revived, patient := r.o.plan, !r.o.plan && (d.Resume || d.Kind == rollout.Rollback)
	for {
		var stranded []rollout.Turn
		if seen, err = d.ObserveAll(ctx); err == nil {
			if plan, wrong, err = r.planFor(seen); err != nil {
				return nil, nil, nil, err
			}
			stranded = d.Stranded(seen, plan)
		} else if !revived && d.Kind == rollout.Rollback {
			if stranded, err = r.unreachable(ctx, err); len(stranded) == 0 {
				return nil, nil, nil, err
			}
		}
		switch {
		case len(stranded) > 0 && r.o.plan:
			return seen, plan, nil, nil
		case len(stranded) > 0 && !revived:
			if err := r.confirmPlan(&rollout.Plan{Turns: stranded}); err != nil {
				return nil, nil, nil, err
			}
			if err := d.Revive(ctx, stranded); err != nil {
				return nil, nil, nil, err
			}
			revived, until = true, time.Now().Add(d.Fleet.Rollout.Patience)
		case err == nil && len(wrong) == 0, err != nil && !revived, !patient, time.Now().After(until):
			return seen, plan, wrong, err
		}
		if !wait.For(ctx, time.Second) {
			return nil, nil, nil, ctx.Err()
		}
	}
}

// unreachable returns the members to roll back in clusters that do not answer. Their history is unknown, so that needs --force.
func (r *rolling) unreachable(ctx context.Context, why error) ([]rollout.Turn, error) {
	if !r.driver.Force {
		return nil, &userError{err: why, hint: "if the new version has stopped all its servers, --force runs their rollback commands anyway"}
	}
	turns, err := r.driver.Unreachable(ctx)
	if err == nil && len(turns) == 0 {
		err = &userError{err: why, hint: "list its servers in the inventory file, or install the former version by hand"}
	}
	return turns, err
}

func (r *rolling) planFor(seen []*rollout.Observation) (plan *rollout.Plan, wrong []string, err error) {
	d := r.driver
	if err := d.Find(seen); r.o.plan && errors.Is(err, rollout.ErrUnderWay) {
		wrong = append(wrong, err.Error())
	} else if err != nil {
		return nil, nil, err
	}
	if plan, err = d.Plan(seen); err != nil {
		return nil, nil, err
	}
	if len(plan.Turns) > 0 {
		wrong = append(d.Blockers(seen, plan.Turns[0]), wrong...)
	}
	if p := rollout.DifferentPlanets(seen); p != "" && !d.Resume && !d.Force && d.Kind != rollout.Rollback {
		wrong = append(wrong, p) // clients with the older planet may know only the member that is restarted
	}
	return plan, wrong, nil
}

// refusalHint names --force only if it would help.
func (r *rolling) refusalHint(seen []*rollout.Observation) string {
	forced := *r.driver
	forced.Force = true
	if plan, err := forced.Plan(seen); err == nil && len(plan.Turns) > 0 && len(forced.Blockers(seen, plan.Turns[0])) == 0 {
		return "fix this first; --dry-run shows all steps. If this " + forced.Kind + " is the fix, --force begins with the broken servers"
	}
	return "fix this first; --dry-run shows all steps"
}

func (r *rolling) confirmPlan(p *rollout.Plan) error {
	if r.o.yes {
		return nil
	}
	if err := r.printPlan(p, nil); err != nil {
		return err
	}
	return r.confirmTyped(fmt.Sprintf("\n%d servers will be restarted, one after the other.", len(p.Turns)), r.driver.Kind)
}

func (r *rolling) printPlan(p *rollout.Plan, wrong []string) error {
	if r.output == "json" {
		return r.printJSON(struct {
			Kind  string         `json:"kind"`
			Turns []rollout.Turn `json:"turns"`
			Bake  string         `json:"bake"`
			Wrong []string       `json:"wrong"`
		}{r.driver.Kind, p.Turns, p.Bake.String(), wrong})
	}
	t := newTable(r.stdout, "TURN", "CLUSTER", "SERVER", "ROLE", "COMMAND")
	for i, turn := range p.Turns {
		t.row(fmt.Sprint(i+1), turn.Cluster, turn.Member, turn.Why, strings.Join(turn.Command, " "))
	}
	t.flush()
	r.printf("\nEach server is drained, then its command runs. It must be back within %s, up to date and reachable;\n"+
		"%s later its metrics are compared. Pause between clusters: %s.\n", r.driver.Fleet.Rollout.Patience, r.driver.Fleet.Rollout.Settle, p.Bake)
	for _, w := range wrong {
		r.printf("! %s\n", w)
	}
	return nil
}

// run executes all turns. An interrupt stops it after the current turn, a second one at once.
func (r *rolling) run(ctx context.Context, seen []*rollout.Observation) error {
	work, cancel := untilSecondInterrupt(ctx)
	defer cancel()
	d := r.driver
	plan, end, err := d.Begin(work, seen)
	defer end()
	if err != nil {
		return err
	}
	if d.Kind != r.o.Kind {
		r.note("the operation under way is a %s: it goes on", d.Kind)
	}
	if err := r.saveAll(work); err != nil {
		return err
	}
	if err := d.Run(work, ctx, plan); err != nil {
		return err
	}
	if d.Canary != "" {
		r.Result("the canary is done; continue with --resume")
		return nil
	}
	if err := d.Finish(work); err != nil {
		return err
	}
	if len(plan.Turns) == 0 {
		r.Result("nothing to do: all servers are done")
	} else {
		r.Result(fmt.Sprintf("%s: %d servers, one after the other", d.Kind, len(plan.Turns)))
	}
	return nil
}

// saveAll saves the state of every affected cluster before the first turn of an upgrade.
func (r *rolling) saveAll(ctx context.Context) error {
	d := r.driver
	if r.o.save == "" || d.Started() || d.Kind != rollout.Upgrade {
		return nil
	}
	chosen, err := d.Fleet.Only(d.Only)
	if err != nil {
		return err
	}
	for _, c := range chosen {
		file := filepath.Join(r.o.save, fmt.Sprintf("%s-%s.rootd", c.Name, r.now().UTC().Format("20060102-150405")))
		r.line.set("saving " + file)
		out := &saved{File: file}
		if _, err := rollout.InCluster(ctx, r.clients, c.Name, func(a *admin.Client) (*saved, error) {
			return out, r.saveFrom(ctx, a, file, false, nil, snapshot.Secrets{}, snapshot.Seal{}, out)
		}); err != nil {
			return &userError{what: "not begun: save " + c.Name, err: err, hint: "--save \"\" skips the backup; --abandon ends the operation"}
		}
		if err := d.Record(ctx, c.Name, "saved %s, index %d, %d devices", file, out.Meta.Index, out.Meta.Counts.Peers); err != nil {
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
