package rootctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/upgrade/rollout"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
)

func newUpgrade(e *env) *cobra.Command {
	o, own := rollOptions{Kind: rollout.Upgrade}, clusterOptions{}
	back := false
	c := group("upgrade [FILE...]", "Upgrade all servers, and then the second cluster",
		"upgrade gives the cluster a new rootd: the program itself, or the .tar.gz of a release, one for each platform. It shows the plan and asks. "+
			"The cluster does the rest, also if you close the terminal. One server after the other hands its sockets to the new program, which is then "+
			"checked. If it fails, all servers go back. Another cluster of the planet follows by itself.\n\n"+
			"Servers run only signed files: see rootctl upgrade trust. upgrade takes the signature from FILE.minisig, or signs with the key of this machine.\n\n"+
			"With --inventory, the commands of an inventory file install and restart instead. That is for containers, and for servers that cannot replace themselves.\n\n"+
			"While servers run two versions, the cluster uses the feature level of the older one. finalize raises the level; "+
			"after that you cannot go back to the older version.",
		newUpgradeStatus(e), newUpgradeFinalize(e), newUpgradeHistory(e), newUpgradeTrust(e), newUpgradeSign(e))
	c.Example = "  rootctl upgrade rootd-VERSION-linux-amd64.tar.gz\n  rootctl upgrade --rollback\n  rootctl upgrade status\n" +
		"  rootctl upgrade --inventory clusters.toml --dry-run\n" +
		"  rootctl upgrade --inventory clusters.toml --canary ams-1\n  rootctl upgrade --inventory clusters.toml --resume"
	c.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		if _, err := safefs.Stat(args[0]); err != nil && !strings.ContainsAny(args[0], "./") && args[0] != "rootd" {
			return noArgs(cmd, args) // a mistyped command
		}
		return nil
	}
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().NFlag()+len(args) == 0 {
			return cmd.Help()
		}
		if own.files = args; back {
			o.Kind = rollout.Rollback
		}
		switch needsFile := o.fleet == "" && !back && !o.Resume && !o.abandon; {
		case needsFile && len(args) == 0:
			return usageError("FILE or --inventory is missing")
		case !needsFile && len(args) > 0:
			return usageError("FILE cannot be used with --inventory, --rollback, --resume or --abandon")
		}
		return e.rollOrOperate(cmd, &o, &own)
	}
	rollFlags(c, &o, &own)
	f := c.Flags()
	f.BoolVar(&back, "rollback", false, "undo an upgrade, broken servers first")
	f.StringVar(&o.save, "save", ".", "directory for a backup of each cluster, saved before the first server is upgraded, without secrets; "+
		"\"\": none. Without --inventory, only if it is given")
	f.StringVar(&o.To, "to", "", "with --inventory: version that each server must report afterwards")
	f.StringVar(&own.key, "key", "", "sign FILE with the secret key in this file")
	durationVar(f, &own.watch, "watch", 2*time.Minute, "how long the first server is checked")
	durationVar(f, &own.bake, "bake", 10*time.Minute, "how long this cluster must be healthy before another one follows")
	c.MarkFlagsMutuallyExclusive("resume", "rollback", "abandon")
	return c
}

func newRestart(e *env) *cobra.Command {
	o, own := rollOptions{Kind: rollout.Restart}, clusterOptions{}
	c := &cobra.Command{
		Use:   "restart",
		Short: "Restart all servers, to apply a new configuration",
		Long: "restart works like upgrade, but with the program that each server has. Each one first tests its configuration, and then hands its " +
			"sockets to a new process. For one server, use systemctl reload rootd there.\n\nWith --inventory, it runs the restart command of the inventory file.",
		Example: "  rootctl restart\n  rootctl restart --inventory clusters.toml --dry-run\n" +
			"  rootctl restart --inventory clusters.toml --only alice",
		RunE: func(cmd *cobra.Command, _ []string) error { return e.rollOrOperate(cmd, &o, &own) },
	}
	rollFlags(c, &o, &own)
	c.Flags().Bool("rolling", true, "restart one server after the other (always on)")
	c.MarkFlagsMutuallyExclusive("resume", "abandon")
	return c
}

func rollFlags(c *cobra.Command, o *rollOptions, own *clusterOptions) {
	f := c.Flags()
	f.StringVar(&o.fleet, "inventory", "", "use the commands of this inventory file")
	f.StringVar(&o.Only, "only", "", "only this cluster")
	f.StringVar(&o.Canary, "canary", "", "begin with this server; with --inventory, [CLUSTER/]SERVER, and stop until --resume")
	durationVar(f, &own.settle, "settle", 20*time.Second, "how long each further server is checked")
	f.BoolVar(&o.plan, "plan", false, "print the steps and every reason for a refusal")
	f.BoolVar(&o.Force, "force", false, "go on although servers or another root have problems")
	f.BoolVar(&o.Resume, "resume", false, "watch the operation under way; with --inventory, continue one that was interrupted or stopped")
	f.BoolVar(&o.abandon, "abandon", false, "end the operation, and leave all servers at their version")
	f.BoolVar(&o.yes, "yes", false, "skip the confirmation prompt")
}

// rollOrOperate refuses flags that would have no effect.
func (e *env) rollOrOperate(cmd *cobra.Command, o *rollOptions, own *clusterOptions) error {
	given := cmd.Flags().Changed
	switch {
	case o.fleet != "" && slices.ContainsFunc([]string{"key", "watch", "settle", "bake"}, given):
		return usageError("--key, --watch, --settle and --bake cannot be used with --inventory: its file has the times")
	case o.fleet != "":
		return e.roll(cmd.Context(), *o)
	case given("to"):
		return usageError("--to needs --inventory")
	case own.settle <= 0 || given("watch") && own.watch <= 0 || given("bake") && own.bake <= 0:
		return usageError("--watch, --settle and --bake must be longer than 0s")
	case !given("save"):
		o.save = ""
	}
	return e.operate(cmd.Context(), o, own)
}

func newUpgradeHistory(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "history",
		Short:   "Show the steps of upgrades and restarts",
		Long:    "history prints the last 256 steps of upgrades, rollbacks and restarts.",
		Example: "  rootctl upgrade history\n  rootctl upgrade history -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			o, err := e.rootd().Operation(cmd.Context())
			return e.print(o, err, func() {
				steps := slices.DeleteFunc(slices.Clone(o.History), admin.OperationLine.IsBookkeeping)
				for l, row := range rows(e, steps, "TIME", "OPERATION", "STEP") {
					row(l.At.Local().Format(time.DateTime), l.ID, l.Text)
				}
				if o.Running && !o.ByLeader {
					e.note("\n%s by %s is under way, or was interrupted: its last step was %s", o.Kind, o.By, ago(e.now(), o.Last))
				}
			})
		},
	}
}

type versions struct {
	Used       int             `json:"feature_level"` // used by the cluster
	Understood int             `json:"understood"`    // understood by all members
	Members    []versionMember `json:"members"`
	Roots      []string        `json:"other_roots,omitempty"`
}

type versionMember struct {
	Name    string `json:"name"`
	Status  string `json:"status"`
	Version string `json:"version"`
	Feature int    `json:"feature"`

	Program *admin.MemberProgram `json:"program,omitempty"` // nil: its version reports none
}

func (e *env) versions(ctx context.Context) (*versions, error) {
	all, err := e.rootd().Members(ctx)
	if err != nil {
		return nil, err
	}
	settings, err := e.rootd().Settings(ctx)
	if err != nil {
		return nil, err
	}
	v := new(versions)
	if v.Used, err = rollout.FeatureLevel(settings); err != nil {
		return nil, err
	}
	for i, m := range all.Members {
		if i == 0 || int(m.Feature) < v.Understood {
			v.Understood = int(m.Feature)
		}
		v.Members = append(v.Members, versionMember{Name: m.Name, Status: m.Status, Version: m.Version, Feature: int(m.Feature)})
	}
	v.Understood = max(v.Understood, v.Used)
	return v, nil
}

// addPrograms adds what the members report about their programs.
func (e *env) addPrograms(ctx context.Context, v *versions) error {
	s, err := e.rootd().UpgradeStatus(ctx)
	if errors.Is(err, admin.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	v.Roots = s.Roots
	for i := range v.Members {
		if at := slices.IndexFunc(s.Members, func(p admin.MemberProgram) bool { return p.Name == v.Members[i].Name && p.Silent == "" }); at >= 0 {
			v.Members[i].Program = &s.Members[at]
		}
	}
	return nil
}

func (e *env) printVersions(v *versions) {
	e.fields("feature level", strconv.Itoa(v.Used), "understood", fmt.Sprintf("%d by all servers", v.Understood))
	e.printf("\n")
	var remarks []string
	for m, row := range rows(e, v.Members, "NAME", "STATUS", "VERSION", "FEATURE LEVEL", "FORMER", "LAST TURN", "KEYS") {
		p, turn := cmp.Or(m.Program, new(admin.MemberProgram)), ""
		if t := p.Turn; t != nil {
			if turn = t.Outcome; t.Reason != "" {
				remarks = append(remarks, fmt.Sprintf("! rootd %s failed on server %s: %s", t.Version, m.Name, t.Reason))
			}
		}
		if p.Refuses != "" {
			remarks = append(remarks, fmt.Sprintf("server %s takes no FILE: %s", m.Name, p.Refuses))
		}
		if p.Follows != "" {
			remarks = append(remarks, p.Follows)
		}
		row(m.Name, m.Status, orDash(m.Version), strconv.Itoa(m.Feature), orDash(p.Former), orDash(turn), orDash(strings.Join(p.Keys, " ")))
	}
	for _, line := range slices.Concat(remarks, v.Roots) {
		e.printf("%s\n", line)
	}
}

// behind returns the members that support a lower feature level than others.
func (v *versions) behind() (names []string) {
	highest := 0
	for _, m := range v.Members {
		highest = max(highest, m.Feature)
	}
	for _, m := range v.Members {
		if m.Feature < highest {
			names = append(names, m.Name)
		}
	}
	return names
}

func newUpgradeStatus(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Short:   "Show the servers' versions, their last turn, and the feature level",
		Example: "  rootctl upgrade status\n  rootctl upgrade status -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			v, err := e.versions(cmd.Context())
			if err == nil {
				err = e.addPrograms(cmd.Context(), v)
			}
			return e.print(v, err, func() {
				e.printVersions(v)
				if v.Understood > v.Used {
					e.note("\nall servers understand level %d: rootctl upgrade finalize switches to it; you cannot go back to an older version afterwards", v.Understood)
				}
			})
		},
	}
}

// lastingRoutesLevel is the feature level from which all devices get next hops.
const lastingRoutesLevel = 7

func newUpgradeFinalize(e *env) *cobra.Command {
	yes := false
	c := &cobra.Command{
		Use:     "finalize",
		Short:   "Raise the feature level to what all servers understand",
		Long:    "finalize raises the cluster's feature level to the highest that every server understands. You cannot go back to the previous version afterwards.",
		Example: "  rootctl upgrade status\n  rootctl upgrade finalize",
		RunE: func(cmd *cobra.Command, _ []string) error {
			v, err := e.versions(cmd.Context())
			if err != nil {
				return err
			}
			if behind := v.behind(); v.Understood == v.Used && len(behind) > 0 {
				return &userError{
					what: fmt.Sprintf("the feature level stays at %d: no higher level is supported by %s", v.Used, strings.Join(behind, ", ")),
					hint: "upgrade them, then run this again",
				}
			}
			if v.Used < lastingRoutesLevel && v.Understood >= lastingRoutesLevel {
				e.note("Devices that use a gateway may replace that route once in the next minute, and send directly for a few seconds meanwhile.")
			}
			if v.Understood > v.Used && !yes && e.terminal() {
				if err := e.confirm(fmt.Sprintf("After this, no server can go back to a version below feature level %d. Finalize?", v.Understood)); err != nil {
					return err
				}
			}
			if v.Understood > v.Used {
				if _, err := e.rootd().SetSetting(cmd.Context(), rollout.FeatureKey, strconv.Itoa(v.Understood)); err != nil {
					return err
				}
			}
			now := struct {
				Before int `json:"before"`
				*versions
			}{v.Used, v}
			v.Used = v.Understood
			return e.print(now, nil, func() {
				if now.Before == v.Used {
					e.printf("nothing to do: the cluster already uses feature level %d\n", v.Used)
					return
				}
				e.printf("feature level %d -> %d\n", now.Before, v.Used)
			})
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt, which only a terminal gets")
	return c
}
