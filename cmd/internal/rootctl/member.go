package rootctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

func newMember(e *env) *cobra.Command {
	return group("server", "Manage the servers of the cluster",
		"SERVER is a name or an ID.", newMemberList(e), newMemberShow(e), newMemberRemove(e), newMemberPromote(e), newMemberDemote(e), newMemberAuto(e),
		newMemberDrain(e), newMemberUndrain(e), newMemberReadmit(e), newMemberWeight(e), newMemberSite(e))
}

func newMemberList(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List the servers with status, role and version",
		Long: "list prints the servers as the answering server sees them.\n\n" +
			"STATUS is joining (admitted but never started), up, suspect (no report for a moment) or down (its devices have moved). " +
			"\"up unreachable\" means that devices cannot reach one of its endpoints. " +
			"\"down without its log\" means that it runs and waits for rootctl server readmit. ROLE is leader, voter or nonvoter. " +
			"LAG is the number of log entries that it has not applied.",
		Example: "  rootctl server list\n  rootctl server list -o json | jq -r '.members[] | select(.status != \"up\").name'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, err := e.rootd().Members(cmd.Context())
			return e.print(m, err, func() { e.printMembers(m) })
		},
	}
}

func (e *env) printMembers(m *admin.Members) {
	for o, row := range rows(e, m.Members, "NAME", "ID", "STATUS", "ROLE", "VERSION", "ADDRESS", "ENDPOINTS", "EPOCH", "APPLIED", "LAG", "LAST REPORT") {
		name, applied, lag := o.Name, "-", "-"
		if o.ID == m.Self {
			name += "*"
		}
		if o.AppliedIndex > 0 {
			applied, lag = count(o.AppliedIndex), count(o.Lag)
		}
		row(name, strconv.Itoa(int(o.ID)), statusText(o), orDash(o.Role), orDash(o.Version), orDash(o.Address), orDash(joinAddrs(o.Endpoints)),
			strconv.Itoa(int(o.Epoch)), applied, lag, ago(e.now(), o.LastReport))
	}
	e.printFailovers(m.Rescues)
	for i := range m.Members {
		if o := &m.Members[i]; len(o.Unreached) > 0 {
			e.note("! %s", admin.UnreachedText(o.Name, o.Unreached))
		}
	}
	for _, text := range m.Notices {
		e.note("! %s", text)
	}
	switch {
	case m.Leader == "":
		e.note("! no leader: nothing can be changed until a majority of voters is back")
	case !m.Quorum:
		e.note("! the leader %s does not hear from a majority of voters", m.Leader)
	}
}

// printFailovers prints the failovers of the last hour.
func (e *env) printFailovers(all []admin.Rescue) {
	for _, r := range all {
		what := r.Member + " stopped"
		if r.Restored {
			what = "restored"
		}
		e.printf("failover: %s %s with %s: %s moved here, %s to other servers, %s on the way, %s not reached\n",
			what, ago(e.now(), r.At), plural(r.Peers, "device", "devices"),
			count(r.Arrived), count(r.Elsewhere), count(r.Waiting), count(r.GivenUp))
	}
}

// statusText returns the status of a member, and whether it is draining.
func statusText(m *admin.Member) string {
	if m.LogGone {
		return m.Status + " without its log"
	}
	if len(m.Unreached) > 0 {
		return m.Status + " unreachable"
	}
	if m.Drain != "" {
		return m.Status + " " + m.Drain
	}
	return m.Status
}

func newMemberShow(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "show SERVER",
		Short:             "Show one server: health, endpoints, reachability",
		Example:           "  rootctl server show ams1\n  rootctl server show 3 -o json",
		RunE:              func(cmd *cobra.Command, args []string) error { return memberShow(cmd.Context(), e, args[0]) },
		ValidArgsFunction: complete(e.memberNames),
	}
}

func memberShow(ctx context.Context, e *env, name string) error {
	all, err := e.rootd().Members(ctx)
	if err != nil {
		return err
	}
	m := findMember(all, name)
	if m == nil {
		for _, f := range all.Removed {
			if f.Name == name || strconv.Itoa(int(f.ID)) == name {
				return &userError{what: fmt.Sprintf("server %s was removed at %s", f.Name, stamp(f.At))}
			}
		}
		return &userError{what: fmt.Sprintf("there is no server %s", name), hint: "see rootctl server list"}
	}
	return e.print(m, nil, func() { e.printMember(m) })
}

func findMember(all *admin.Members, name string) *admin.Member {
	for i := range all.Members {
		if m := &all.Members[i]; m.Name == name || strconv.Itoa(int(m.ID)) == name {
			return m
		}
	}
	return nil
}

func (e *env) printMember(m *admin.Member) {
	up := ""
	if !m.Up.IsZero() {
		up = fmt.Sprintf("%s (epoch %d)", stamp(m.Up), m.Epoch)
	}
	pairs := []string{
		"server", fmt.Sprintf("%s, ID %d", m.Name, m.ID),
		"status", statusText(m) + ", last report " + ago(e.now(), m.LastReport),
		"role", orDash(m.Role) + voteWanted(m),
		"weight", weightText(m),
		"site", m.Site,
		"version", fmt.Sprintf("%s, feature level %d", orDash(m.Version), m.Feature),
		"address", orDash(m.Address),
		"joined", stamp(m.Joined),
		"up since", up,
		"log", fmt.Sprintf("applied %s, lag %s", count(m.AppliedIndex), count(m.Lag)),
		"node key", m.KeyHash,
	}
	if h := m.Health; h != nil {
		pairs = append(pairs,
			"load", fmt.Sprintf("%.0f %%, CPU %.0f %%, %s/s, %s", h.Load*100, h.CPU*100, plural(int(h.PacketsPerSecond), "packet", "packets"), plural(int(h.Sessions), "session", "sessions")),
			"memory", bytesText(h.Memory), "disk free", bytesText(h.DiskFree))
	}
	e.fields(pairs...)
	if len(m.Endpoints) == 0 {
		return
	}
	e.printf("\n")
	for ap, row := range rows(e, m.Endpoints, "ENDPOINT", "IN PLANET", "REACHED BY OTHERS") {
		reached := "unknown"
		for _, r := range m.Reach {
			if r.Endpoint == *ap && r.Asked {
				reached = yesNo(r.OK)
			}
		}
		row(ap.String(), yesNo(slices.Contains(m.Published, *ap)), reached)
	}
}

func newMemberRemove(e *env) *cobra.Command {
	var o admin.RemoveOptions
	var yes bool
	c := &cobra.Command{
		Use:   "remove SERVER",
		Short: "Remove a server from the cluster permanently",
		Long: "remove moves the server's devices to other servers, takes its vote and revokes its certificate. Its ID is never reused. " +
			"To come back, the machine joins with a new token and an empty data directory.\n\n" +
			"A server that is up is removed only with --force, and its rootd then stops by itself. " +
			"Do not stop one of only two voters: the other one cannot remove it alone. " +
			"A removal that would lose the quorum is always refused. --dry-run shows the effect. " +
			"The endpoints stay in the planet until the next one is published.",
		Example:           "  rootctl server remove ams1 --dry-run\n  rootctl server remove ams1\n  rootctl server remove 3 --force --yes",
		RunE:              func(cmd *cobra.Command, args []string) error { return memberRemove(cmd.Context(), e, args[0], o, yes) },
		ValidArgsFunction: complete(e.memberNames),
	}
	c.Flags().BoolVar(&o.Force, "force", false, "remove it even if it is up, or an upgrade is under way")
	outageFlag(c, &o.Alone)
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "show the effect and change nothing")
	c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return c
}

// outageFlag adds the flag to commands that reduce the capacity of a cluster.
func outageFlag(c *cobra.Command, alone *bool) {
	const help = "proceed even if no other root can serve the devices"
	c.Flags().BoolVar(alone, "allow-outage", false, help)
	c.Flags().BoolVar(alone, "alone", false, help) // its former name
	_ = c.Flags().MarkHidden("alone")
}

func memberRemove(ctx context.Context, e *env, name string, o admin.RemoveOptions, yes bool) error {
	if !o.DryRun && !yes && e.terminal() {
		plan, err := e.rootd().RemoveMember(ctx, name, admin.RemoveOptions{DryRun: true})
		if err != nil {
			return err
		}
		e.printRemoval(plan)
		if err := e.confirm("Remove " + plan.Member.Name + " permanently?"); err != nil {
			return err
		}
	}
	r, err := e.removeAfterDrain(ctx, name, o)
	if err := e.print(r, err, func() {
		e.printRemoval(r)
		if r.Done {
			e.printAfterRemoval(ctx, r)
		}
	}); err != nil {
		return err
	}
	if !r.Done && !o.Force && len(r.Problems) > 0 {
		return &userError{what: "remove server " + r.Member.Name + ": would be refused", hint: "use --force to override"}
	}
	return nil
}

// removeAfterDrain sends a removal, and shows the drain that rootd begins it with. --timeout counts from the last progress of that drain.
func (e *env) removeAfterDrain(ctx context.Context, name string, o admin.RemoveOptions) (*admin.Removal, error) {
	if o.DryRun || !o.Force || e.timeout <= 0 { // without --force, only a member that is down is removed
		return e.rootd().RemoveMember(ctx, name, o)
	}
	patient, line := *e.rootd(), e.newStatusLine()
	patient.Timeout = 0
	defer line.done()
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watching.Go(func() {
		progress, first := wait.Progress{Patience: e.timeout}, 0
		left := progress.Await(ctx, drainPoll, func() (int, bool) {
			d, err := e.rootd().Drain(ctx, name, false)
			if err != nil || d.State == admin.DrainNone {
				return -1, true
			}
			first = max(first, d.Active)
			if d.Active > 0 {
				line.set(drainText(d, first))
			}
			return d.Active, true
		})
		if left == 0 {
			wait.For(ctx, e.timeout)
		}
		cancel(context.DeadlineExceeded)
	})
	return patient.RemoveMember(ctx, name, o)
}

func (e *env) printRemoval(r *admin.Removal) {
	verb := "would be removed"
	if r.Done {
		verb = "is removed"
	}
	e.printf("server %s (ID %d, %s) %s; %s attached to it; voters left: %s, a quorum needs %s\n", r.Member.Name, r.Member.ID, r.Member.Status, verb,
		plural(r.Peers, "device was", "devices were"), count(r.VotersLeft), count(r.VotersNeeded))
	e.printStranded(r.Stranded, "without server "+r.Member.Name)
	if r.Done {
		return // --force has overridden the problems
	}
	for _, p := range r.Problems {
		e.printf("! %s\n", p)
	}
}

// printAfterRemoval prints what is left to do.
func (e *env) printAfterRemoval(ctx context.Context, r *admin.Removal) {
	if r.Member.Status == admin.StatusUp || r.Member.Status == admin.StatusSuspect {
		e.printf("its rootd stops by itself; on its machine, run systemctl disable --now rootd and delete the data directory\n")
	}
	if r.Self { // this member gets no more entries of the log
		e.printf("\nplanet: run rootctl planet status on another server\n")
		return
	}
	e.planetHint(ctx, nil)
}

func (e *env) memberNames(ctx context.Context, _ string) (out []string) {
	m, err := e.rootd().Members(ctx)
	for i := 0; err == nil && i < len(m.Members); i++ {
		out = append(out, m.Members[i].Name+"\t"+m.Members[i].Status+" "+m.Members[i].Role)
	}
	return out
}

func newMemberPromote(e *env) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use:   "promote SERVER",
		Short: "Make a server a permanent voter",
		Long: "promote makes a nonvoter a voter until you demote it. If the setting voters allows no more, another server becomes a nonvoter. " +
			"Normally the cluster chooses the voters; server auto returns to that. A server that is not up is promoted only with --force, " +
			"and never if the quorum would need it.",
		Example:           "  rootctl server promote ams1",
		ValidArgsFunction: complete(e.memberNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.printRole(e.rootd().PromoteMember(cmd.Context(), args[0], force))
		},
	}
	c.Flags().BoolVar(&force, "force", false, "promote it even if it is not up")
	return c
}

func newMemberDemote(e *env) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use:   "demote SERVER",
		Short: "Make a server a permanent nonvoter",
		Long: "demote makes a voter a nonvoter until you promote it or use server auto. A leader first transfers its leadership. " +
			"demote is refused if the quorum would be lost, and needs --force if the remaining voters could not survive the loss of one.",
		Example:           "  rootctl server demote ams1",
		ValidArgsFunction: complete(e.memberNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.printRole(e.rootd().DemoteMember(cmd.Context(), args[0], force))
		},
	}
	c.Flags().BoolVar(&force, "force", false, "demote it even if the rest cannot survive the loss of one")
	return c
}

func newMemberAuto(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "auto SERVER",
		Short: "Let the cluster decide whether a server votes",
		Long: "auto undoes server promote and server demote. The cluster promotes stable nonvoters until it has " +
			"the number of voters in the setting voters, and replaces voters that stay down.",
		Example:           "  rootctl server auto ams1",
		ValidArgsFunction: complete(e.memberNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.printRole(e.rootd().LeaveVote(cmd.Context(), args[0]))
		},
	}
}

func newMemberReadmit(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "readmit SERVER",
		Short: "Let a server that lost its log start with an empty one",
		Long: "A server that has lost its log (raft/ in its data directory) must not vote, because it has forgotten its earlier votes. It waits after the start. " +
			"readmit removes its vote, lets it copy the state from the leader, and returns the vote once the server is stable. " +
			"Its name, ID, certificate and endpoints stay the same. readmit is refused if the server is not waiting, or if most other voters are not up.",
		Example:           "  rootctl server list\n  rootctl server readmit ams1",
		ValidArgsFunction: complete(e.memberNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := e.rootd().ReadmitMember(cmd.Context(), args[0])
			return e.print(m, err, func() { e.printf("server %s starts with an empty log; it votes again once it is stable\n", m.Name) })
		},
	}
}

func (e *env) printRole(m *admin.Member, err error) error {
	return e.print(m, err, func() {
		e.printf("server %s is a %s now%s\n", m.Name, orDash(m.Role), voteWanted(m))
	})
}

// voteWanted describes what an operator has set for a member: whether it votes, and its priority as leader.
func voteWanted(m *admin.Member) string {
	var s string
	switch m.Vote {
	case admin.VoteVoter:
		s = ", permanent voter"
	case admin.VoteStandby:
		s = ", permanent nonvoter"
	case admin.VoteAuto:
		s = ", chosen by the cluster"
	}
	if m.Priority > 0 {
		s += fmt.Sprintf(", priority as leader %d", m.Priority)
	}
	return s
}

func newLeader(e *env) *cobra.Command {
	return group("leader", "Transfer the Raft leadership, or set preferred leaders", "", newLeaderTransfer(e), newLeaderPrefer(e))
}

func newLeaderPrefer(e *env) *cobra.Command {
	var none bool
	c := &cobra.Command{
		Use:   "prefer SERVER... | --none",
		Short: "Set the preferred leaders, best first",
		Long: "By default, the server with the shortest round trips to a quorum leads. prefer overrides that. " +
			"The leadership moves to the first of the named servers that has been healthy for ten minutes. " +
			"Other servers lead only while none of these can. The list replaces the former one; --none clears it.",
		Example: "  rootctl leader prefer fra1 ams1\n  rootctl leader prefer --none",
		Args: func(_ *cobra.Command, args []string) error {
			switch {
			case none && len(args) > 0:
				return usageError("--none and servers exclude each other")
			case !none && len(args) == 0:
				return usageError("SERVER is missing")
			}
			return nil
		},
		ValidArgsFunction: func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return complete(e.memberNames)(cmd, nil, typed)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := e.rootd().PreferLeaders(cmd.Context(), args)
			return e.print(all, err, func() {
				if none {
					e.printf("any voter may lead; %s does now\n", orDash(all.Leader))
					return
				}
				e.printf("preferred leaders: %s; %s leads now\n", strings.Join(args, ", "), orDash(all.Leader))
				if all.Leader != args[0] {
					e.note("%s takes over when it has been healthy for ten minutes; rootctl leader transfer does it now", args[0])
				}
			})
		},
	}
	c.Flags().BoolVar(&none, "none", false, "clear the list")
	return c
}

func newLeaderTransfer(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "transfer [SERVER]",
		Short: "Transfer the leadership to another voter",
		Long: "transfer makes another voter the leader. Without SERVER it chooses the most up-to-date one. Devices are not affected. " +
			"A leader does this automatically when it is stopped.",
		Example:           "  rootctl leader transfer\n  rootctl leader transfer ams1",
		ValidArgsFunction: complete(e.memberNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := e.rootd().TransferLeadership(cmd.Context(), strings.Join(args, ""))
			return e.print(m, err, func() { e.printf("server %s is the leader now\n", m.Name) })
		},
	}
}

const (
	drainPoll     = 500 * time.Millisecond
	drainPatience = 5 * time.Minute // an old client may move only when it next sends a keepalive

	untilStuck time.Duration = math.MaxInt64 // in place of the longest wait for a drain
)

var errNotDrained = errors.New("the drain continues in the background")

func newMemberDrain(e *env) *cobra.Command {
	var plan, noWait, alone bool
	var timeout time.Duration
	c := &cobra.Command{
		Use:   "drain SERVER",
		Short: "Move all devices of a server to other servers",
		Long: "drain moves each device to the server that is best for it, as fast as the cluster can, or at the rate of the setting " +
			"steering_moves_per_second if that is set, and sends no new devices here. " +
			"It waits until all active devices have moved, and names the offline devices that know the address of no other server. " +
			"The server stays drained, also after a restart, until rootctl server undrain. " +
			"drain is refused during an upgrade, and while no other root of the planet could serve the devices; --allow-outage overrides the latter.\n\n" +
			"--dry-run changes nothing. It shows how many devices would move where, and how their latency would change.",
		Example:           "  rootctl server drain ams1 --dry-run\n  rootctl server drain ams1 --wait 10m && systemctl restart rootd",
		ValidArgsFunction: complete(e.memberNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if plan {
				return e.drainPlan(cmd.Context(), args[0])
			}
			if !cmd.Flags().Changed("wait") {
				timeout = untilStuck
			}
			return e.drain(cmd.Context(), args[0], timeout, noWait, alone)
		},
	}
	c.Flags().BoolVar(&plan, "plan", false, "show the effect and change nothing") // see renamedFlags
	c.Flags().BoolVar(&noWait, "no-wait", false, "return at once; the drain continues")
	durationVar(c.Flags(), &timeout, "wait", 0,
		"longest wait; after it the command fails and the drain continues. Without it, the command waits as long as devices move")
	outageFlag(c, &alone)
	return c
}

func newMemberUndrain(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "undrain SERVER",
		Short:             "Let a drained server serve devices again",
		Long:              "undrain ends a drain. Devices return as steering finds this server better for them.",
		Example:           "  rootctl server undrain ams1",
		ValidArgsFunction: complete(e.memberNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := e.rootd().SetDrain(cmd.Context(), args[0], false, admin.DrainOptions{})
			return e.print(d, err, func() {
				e.printf("server %s takes devices again; %s attached to it\n", d.Member, plural(d.Attached, "device is", "devices are"))
			})
		},
	}
}

func (e *env) drainPlan(ctx context.Context, name string) error {
	d, err := e.rootd().Drain(ctx, name, true)
	return e.print(d, err, func() {
		e.printf("server %s has %s, %s\n\n", d.Member, plural(d.Attached, "device", "devices"), activeText(d))
		for p, row := range rows(e, d.Plan, "TO", "DEVICES", "ROUND TRIP NOW", "THEN", "LONGEST") {
			before, after, longest := "-", "-", "-"
			if p.Known > 0 {
				before, after, longest = ms(p.BeforeMS), ms(p.AfterMS), ms(p.LongestMS)
			}
			row(cmp.Or(p.Target, "(none: they stay)"), count(p.Peers), before, after, longest)
		}
		e.printStranded(d.Stranded, whileStopped(d))
		if len(d.Open) == 0 {
			e.note("! no other server can take the devices: one must be up, in the planet, and not draining")
		}
		e.note("devices with IPv4 and IPv6 count twice; round trips are medians")
	})
}

func whileStopped(d *admin.Drain) string { return "if you stop server " + d.Member }

func activeText(d *admin.Drain) string {
	if d.Active < 0 {
		return "the number of active devices is unknown"
	}
	return fmt.Sprintf("%s active", count(d.Active))
}

// drainText shows the progress of a drain that began with some active devices.
func drainText(d *admin.Drain, first int) string {
	return fmt.Sprintf("%s: %s to go to %s, %s gone", d.Member, activeText(d), strings.Join(d.Open, ", "), count(max(0, first-d.Active)))
}

func (e *env) drain(ctx context.Context, name string, timeout time.Duration, noWait, alone bool) error {
	d, err := e.rootd().SetDrain(ctx, name, true, admin.DrainOptions{Alone: alone})
	if err != nil {
		return err
	}
	if noWait {
		return e.print(d, nil, func() { e.printf("server %s is draining; %s\n", d.Member, activeText(d)) })
	}
	began, first := e.now(), d.Active
	whole, progress := ctx, wait.Progress{Patience: drainPatience}
	if timeout != untilStuck {
		var cancel context.CancelFunc
		whole, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
		progress.Patience = timeout
	}
	line := e.newStatusLine()
	defer line.done()
	progress.Await(whole, drainPoll, func() (int, bool) {
		next, failure := e.rootd().Drain(whole, fmt.Sprint(d.ID), false)
		if failure == nil {
			d = next
		} else if whole.Err() == nil && !errors.Is(failure, admin.ErrUnavailable) {
			err = failure
		}
		if d.Active != 0 {
			line.set(drainText(d, first))
		}
		return d.Active, err == nil && d.State != admin.DrainNone
	})
	switch {
	case err != nil:
		return err
	case d.State == admin.DrainNone:
		return &userError{what: fmt.Sprintf("the drain of server %s was stopped by another operator", d.Member)}
	case d.Active != 0:
		return &userError{
			what: fmt.Sprintf("server %s is not drained: %s", d.Member, activeText(d)), err: errNotDrained,
			hint: "run the same command again to keep waiting, or stop the drain with rootctl server undrain",
		}
	}
	line.done()
	return e.print(d, nil, func() {
		e.printf("server %s is drained after %s: no active device is left", d.Member, e.now().Sub(began).Round(100*time.Millisecond))
		if d.Attached > 0 {
			e.printf("; %s last attached to it", plural(d.Attached, "offline device was", "offline devices were"))
		}
		e.printf("\n")
		e.printStranded(d.Stranded, whileStopped(d))
	})
}
