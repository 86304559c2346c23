package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// Commands is the [Installer] of a fleet file. It takes the leadership and the peers from a member, and runs the member's command.
type Commands struct{ *Clients }

// drained reports whether an operator or a tool has drained a member.
func (m *Member) drained() bool { return m.Drain != "" && m.Drain != admin.DrainStopping }

// Replace implements [Installer].
func (c Commands) Replace(ctx context.Context, d *Driver, t Turn, before *Observation) (version string, err error) {
	was := before.Member(t.Member)
	other := func(is func(*Member) bool) bool {
		return slices.ContainsFunc(before.Members, func(m Member) bool { return m.Name != t.Member && !m.silent() && is(&m) })
	}
	if before.Leader == t.Member && other(func(m *Member) bool { return votes(m.Role) }) {
		d.Out.Activity(t.Name() + ": transferring the leadership")
		if _, err := changeInCluster(ctx, c.Clients, t.Cluster, func(ctx context.Context, a *admin.Client) (*admin.Member, error) {
			return a.TransferLeadership(ctx, "")
		}); err != nil {
			return "", fmt.Errorf("move leadership: %w", err)
		}
	}
	if other(func(m *Member) bool { return !m.drained() }) && was.Status != admin.StatusDown {
		if err := c.drain(ctx, d, t); err != nil {
			return "", fmt.Errorf("drain it: %w", err)
		}
	}
	d.Out.Activity(t.Name() + ": " + strings.Join(t.Command, " "))
	if err := d.command(ctx, t, true); err != nil {
		return "", err
	}
	back, err := c.awaitReturn(ctx, d, t, was)
	if err != nil {
		return "", err
	}
	if back.drained() && !d.wasDrained[t.Name()] {
		if err := c.setDrain(ctx, d, t.Cluster, t.Member, false); err != nil {
			return "", fmt.Errorf("end its drain: %w", err)
		}
	}
	return back.Version, d.checkInstalled(t, before, back.Version)
}

// checkInstalled returns an error if an upgrade has left a member with its old version.
func (d *Driver) checkInstalled(t Turn, before *Observation, version string) error {
	if d.Kind != Upgrade || d.To != "" || version != d.from[t.Name()] || slices.Contains(d.installed, version) {
		return nil
	}
	// An earlier attempt may have upgraded this member. Then the end of the operation shows whether anything was installed.
	if len(d.installed) == 0 && slices.ContainsFunc(before.Members, func(m Member) bool { return m.Version != version }) {
		return nil
	}
	return fmt.Errorf("it came back as %s, as before: its command installed nothing (rootctl restart only restarts; --to %[1]s accepts this)",
		cmp.Or(version, "-"))
}

// drain hands off the member's peers for as long as that makes progress. The rest will fail over like after a crash.
func (c Commands) drain(ctx context.Context, d *Driver, t Turn) error {
	if err := c.setDrain(ctx, d, t.Cluster, t.Member, true); err != nil {
		return err
	}
	var err error
	progress := wait.Progress{Patience: d.Fleet.Rollout.Drain}
	progress.Await(ctx, time.Second, func() (int, bool) {
		var state *admin.Drain
		state, err = InCluster(ctx, c.Clients, t.Cluster, func(a *admin.Client) (*admin.Drain, error) { return a.Drain(ctx, t.Member, false) })
		if err != nil || state.Active <= 0 || len(state.Open) == 0 { // no peers are left, the member is down, or no other member can take them
			return 0, false
		}
		d.Out.Activity(fmt.Sprintf("%s: draining, %d devices left", t.Name(), state.Active))
		return state.Active, true
	})
	return cmp.Or(err, ctx.Err())
}

// setDrain needs no other root for a rollback: the version that it takes back may have broken that one, too.
func (c Commands) setDrain(ctx context.Context, d *Driver, cluster, member string, on bool) error {
	_, err := changeInCluster(ctx, c.Clients, cluster, func(ctx context.Context, a *admin.Client) (*admin.Drain, error) {
		return a.SetDrain(ctx, member, on, admin.DrainOptions{Operation: d.ID, Alone: d.Force || d.Kind == Rollback})
	})
	return err
}

// awaitReturn waits until the member has restarted, is up to date, votes again and answers at all endpoints. Only a rollback readmits
// a member that lost its log, because the new version may have deleted it.
func (c Commands) awaitReturn(ctx context.Context, d *Driver, t Turn, was *Member) (*Member, error) {
	why, readmitted, patience := "its cluster did not answer", false, d.Fleet.Rollout.Patience
	for began := time.Now(); time.Since(began) < patience; {
		s, err := c.Observe(ctx, t.Cluster)
		var m *Member
		if err == nil {
			m = s.Member(t.Member)
		}
		switch {
		case err != nil:
			why = err.Error()
		case m == nil:
			return nil, errors.New("it is not a server of the cluster")
		case m.LogGone && d.Kind != Rollback:
			return nil, errors.New("it lost its log; use --rollback or rootctl server readmit " + t.Member)
		case m.LogGone && !readmitted:
			if why, err = "its log is gone", c.readmit(ctx, d, t); err != nil {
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
			why = noLeader
		case m.Role == admin.RoleNonvoter && was.Role != admin.RoleNonvoter:
			why = "it does not vote yet"
		case d.To != "" && m.Version != d.To && d.Kind == Upgrade:
			return nil, fmt.Errorf("it came back as %s, not as %s", cmp.Or(m.Version, "-"), d.To)
		default:
			return m, nil
		}
		d.Out.Activity(fmt.Sprintf("%s: waiting for it: %s", t.Name(), why))
		if !wait.For(ctx, 500*time.Millisecond) {
			return nil, ctx.Err()
		}
	}
	return nil, fmt.Errorf("it did not come back within %s: %s", patience, why)
}

// readmit lets a member that lost its log start with an empty one.
func (c Commands) readmit(ctx context.Context, d *Driver, t Turn) error {
	if _, err := changeInCluster(ctx, c.Clients, t.Cluster, func(ctx context.Context, a *admin.Client) (*admin.Member, error) {
		return a.ReadmitMember(ctx, t.Member)
	}); err != nil {
		return err
	}
	d.Out.Result(t.Name() + ": lost its log and starts with an empty one")
	return d.Record(ctx, t.Cluster, "readmitted %s, whose log was gone", t.Name())
}

// Stranded returns the turns of a rollback whose members serve nobody, in clusters without a leader. No step can be recorded there until
// they run again.
func (d *Driver) Stranded(seen []*Observation, p *Plan) (turns []Turn) {
	for _, t := range p.Turns {
		for _, s := range seen {
			if m := seenMember(s, t); m != nil && d.Kind == Rollback && s.Leader == "" && m.silent() {
				turns = append(turns, t)
			}
		}
	}
	return turns
}

// Unreachable returns a rollback turn for each member in the fleet file of a cluster that does not answer at all.
func (d *Driver) Unreachable(ctx context.Context) (turns []Turn, err error) {
	chosen, err := d.Fleet.Only(d.Only)
	for i := range chosen {
		c := &chosen[i]
		if _, unreachable := d.Site.Observe(ctx, c.Name); unreachable == nil {
			continue
		}
		members := c.Members
		if len(members) == 0 && len(c.Admin) == 1 && !strings.Contains(strings.Join(c.Rollback, " "), "{member}") {
			members = []Vars{{"name": "its server"}}
		}
		for _, m := range members {
			command, err := c.Command(c.Rollback, m["name"])
			if err != nil {
				return nil, err
			}
			turns = append(turns, Turn{Cluster: c.Name, Member: m["name"], Why: "no answer", Command: command})
		}
	}
	return turns, err
}

// Revive runs the commands of members that serve nobody, without the log. The rollback gives them their regular turn afterwards.
func (d *Driver) Revive(ctx context.Context, turns []Turn) error {
	for _, t := range turns {
		d.Out.Result(fmt.Sprintf("%s is down, and its cluster has no quorum: %s", t.Name(), strings.Join(t.Command, " ")))
		if err := d.command(ctx, t, false); err != nil {
			return fmt.Errorf("%s: %w", t.Name(), err)
		}
	}
	return nil
}

// Abandon ends the running operation, and the drains that it began. It reports whether there was one.
func (c Commands) Abandon(ctx context.Context, d *Driver) (found bool, err error) {
	for _, cluster := range d.Fleet.Clusters {
		s, err := c.Observe(ctx, cluster.Name)
		switch {
		case err != nil:
			return found, err
		case s.Stale != nil && !s.Operation.Running:
			return found, &Error{What: fmt.Sprintf("cluster %s: %v", s.Cluster, s.Stale), Fix: "start the servers that are down"}
		case !s.Operation.Running:
			continue
		}
		found, d.ID, d.progress = true, s.Operation.ID, newProgress()
		d.read(s, d.ID)
		for i := range s.Members {
			if m, name := &s.Members[i], s.Cluster+"/"+s.Members[i].Name; m.drained() && d.open[name] && !d.wasDrained[name] {
				if err := c.setDrain(ctx, d, s.Cluster, m.Name, false); err != nil {
					return found, fmt.Errorf("end the drain of %s: %w", name, err)
				}
				d.Out.Result(name + ": ended its drain")
			}
		}
		if _, err := c.Operate(ctx, s.Cluster, admin.OperationStep{ID: d.ID, Phase: admin.PhaseEnd, Text: LineAbandoned}); err != nil {
			return found, err
		}
		d.Out.Result(fmt.Sprintf("%s: ended the %s by %s; all servers keep their version", s.Cluster, s.Operation.Kind, s.Operation.By))
	}
	return found, nil
}
