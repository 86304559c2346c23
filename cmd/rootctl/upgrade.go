package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/spf13/cobra"
)

const featureKey = "feature_level"

func newUpgrade(e *env) *cobra.Command {
	o := rollOptions{kind: "upgrade"}
	back := false
	c := group("upgrade", "Upgrade a fleet member by member",
		"With --fleet, upgrade installs the next version on all members of a fleet, one at a time, one cluster after the other, each leader last. "+
			"It starts only while every cluster is healthy. After each member it checks that the member is back, up to date and reachable, and that the peers are back. "+
			"If a check fails, it stops and names the reason; all other members continue to serve. Every step is logged (upgrade history), so --resume continues where it stopped.\n\n"+
			"While members run two versions, the cluster uses the feature level of the older one. finalize raises the level; after that you cannot go back to the older version.",
		newUpgradeStatus(e), newUpgradeFinalize(e), newUpgradeHistory(e))
	c.Example = "  rootctl upgrade --fleet fleet.toml --plan\n  rootctl upgrade --fleet fleet.toml --canary ams-1\n  rootctl upgrade --fleet fleet.toml --resume\n  rootctl upgrade --fleet fleet.toml --rollback\n  rootctl upgrade status"
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().NFlag() == 0 {
			return cmd.Help()
		}
		if back {
			o.kind = "rollback"
		}
		return e.roll(cmd.Context(), o)
	}
	rollFlags(c, &o)
	c.Flags().BoolVar(&back, "rollback", false, "undo an upgrade, last member first, with the rollback command of the fleet file")
	c.Flags().StringVar(&o.save, "save", ".", "directory for an archive of each cluster, saved before the first member is upgraded, without secrets; \"\": none")
	c.Flags().StringVar(&o.to, "to", "", "version that each member must report afterwards")
	c.MarkFlagsMutuallyExclusive("resume", "rollback", "abandon")
	return c
}

func newRestart(e *env) *cobra.Command {
	o := rollOptions{kind: "restart"}
	c := &cobra.Command{
		Use:     "restart",
		Short:   "Restart a fleet member by member",
		Long:    "restart works like upgrade, but runs the restart command of the fleet file. Use it to apply a new configuration.",
		Example: "  rootctl restart --fleet fleet.toml --plan\n  rootctl restart --fleet fleet.toml --only alice",
		RunE:    func(cmd *cobra.Command, _ []string) error { return e.roll(cmd.Context(), o) },
	}
	rollFlags(c, &o)
	c.Flags().Bool("rolling", true, "restart one member after the other (always on)")
	c.MarkFlagsMutuallyExclusive("resume", "abandon")
	return c
}

func rollFlags(c *cobra.Command, o *rollOptions) {
	f := c.Flags()
	f.StringVar(&o.fleet, "fleet", "", "file that describes the fleet")
	f.StringVar(&o.only, "only", "", "only this cluster")
	f.StringVar(&o.canary, "canary", "", "only this member, [CLUSTER/]MEMBER; continue with --resume")
	f.BoolVar(&o.plan, "plan", false, "print the steps and every reason for a refusal")
	f.BoolVar(&o.resume, "resume", false, "continue an operation that was interrupted or stopped")
	f.BoolVar(&o.abandon, "abandon", false, "end an interrupted operation and leave all members as they are")
	f.BoolVar(&o.yes, "yes", false, "skip the confirmation prompt")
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
				for l, row := range rows(e, o.History, "TIME", "OPERATION", "STEP") {
					row(l.At.Local().Format(time.DateTime), l.ID, l.Text)
				}
				if o.Running {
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
}

type versionMember struct {
	Name    string `json:"name"`
	Status  string `json:"status"`
	Version string `json:"version"`
	Feature int    `json:"feature"`
}

func featureLevel(settings []admin.Setting) (int, error) {
	i := slices.IndexFunc(settings, func(s admin.Setting) bool { return s.Key == featureKey })
	if i < 0 {
		return 1, nil
	}
	level, err := strconv.Atoi(settings[i].Value)
	if err != nil {
		return 0, fmt.Errorf("setting %s: %w", featureKey, err)
	}
	return level, nil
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
	if v.Used, err = featureLevel(settings); err != nil {
		return nil, err
	}
	for i, m := range all.Members {
		if i == 0 || int(m.Feature) < v.Understood {
			v.Understood = int(m.Feature)
		}
		v.Members = append(v.Members, versionMember{m.Name, m.Status, m.Version, int(m.Feature)})
	}
	v.Understood = max(v.Understood, v.Used)
	return v, nil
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
		Short:   "Show the members' versions and the feature level",
		Example: "  rootctl upgrade status\n  rootctl upgrade status -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			v, err := e.versions(cmd.Context())
			return e.print(v, err, func() {
				e.fields("feature level", strconv.Itoa(v.Used), "understood", fmt.Sprintf("%d by all members", v.Understood))
				e.printf("\n")
				for m, row := range rows(e, v.Members, "NAME", "STATUS", "VERSION", "UNDERSTANDS") {
					row(m.Name, m.Status, orDash(m.Version), strconv.Itoa(m.Feature))
				}
				if v.Understood > v.Used {
					e.note("\nall members understand level %d: rootctl upgrade finalize switches to it; you cannot go back to an older version afterwards", v.Understood)
				}
			})
		},
	}
}

func newUpgradeFinalize(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "finalize",
		Short:   "Raise the feature level to what all members understand",
		Long:    "finalize raises the cluster's feature level to the highest that every member understands. You cannot go back to the previous version afterwards.",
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
			if v.Understood > v.Used {
				if _, err := e.rootd().SetSetting(cmd.Context(), featureKey, strconv.Itoa(v.Understood)); err != nil {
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
}
