package rootctl

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/upgrade/rollout"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func newFleetPlanet(e *env) *cobra.Command {
	return group("planet", "Compare, prepare and publish the planet of all clusters",
		"Both clusters are roots of one planet. If they hold its signing key, they update the planet automatically (setting planet_auto). "+
			"If the key is offline, use prepare, planet sign and second-cluster planet publish.",
		newFleetPlanetShow(e), newFleetPlanetPrepare(e), newFleetPlanetPublish(e))
}

// wrongPlanets returns what is wrong with the planets of the clusters: differences between clusters, and missing or outdated endpoints.
func wrongPlanets(all []heldPlanet, now time.Time) (wrong []string) {
	for i := range all {
		h := &all[i]
		if first := &all[0]; h.world.ID != first.world.ID || h.world.UpdateKey != first.world.UpdateKey {
			wrong = append(wrong, fmt.Sprintf("%s is in planet %s, %s in planet %s: devices know only one of them", first.cluster, worldID(first.world.ID), h.cluster, worldID(h.world.ID)))
			continue
		} else if h.planet.Fingerprint != first.planet.Fingerprint {
			wrong = append(wrong, fmt.Sprintf("%s hands out version %d, %s version %d: the newer one reaches the other within two minutes", first.cluster, first.world.Timestamp, h.cluster, h.world.Timestamp))
		}
		next, err := admin.Next(h.world, h.root, h.members, now)
		if err != nil {
			wrong = append(wrong, fmt.Sprintf("%s: %v", h.cluster, err))
			continue
		}
		for _, ap := range next.Added {
			wrong = append(wrong, fmt.Sprintf("%s: %s is not in its planet yet", h.cluster, ap))
		}
		for _, ap := range next.Removed {
			wrong = append(wrong, fmt.Sprintf("%s: %s is in its planet, but no server has that endpoint", h.cluster, ap))
		}
		for _, ap := range next.LeftOut {
			wrong = append(wrong, fmt.Sprintf("%s: %s does not fit: a planet holds %d endpoints per root", h.cluster, ap, vl1.MaxEndpoints))
		}
	}
	return wrong
}

type fleetPlanet struct {
	Cluster string      `json:"cluster"`
	Root    vl1.Address `json:"root"`
	admin.PlanetSummary
}

func newFleetPlanetShow(e *env) *cobra.Command {
	var path string
	c := &cobra.Command{
		Use:     "show",
		Short:   "Compare the planets that the clusters hand out",
		Long:    "show compares the planets of the clusters with each other and with the endpoints of their servers. The exit code is 1 if anything differs.",
		Example: "  rootctl second-cluster planet show --inventory clusters.toml",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.withPlanets(cmd.Context(), path, func(_ *rollout.Clients, all []heldPlanet) error {
				wrong := wrongPlanets(all, e.now())
				out := []fleetPlanet{}
				for _, h := range all {
					out = append(out, fleetPlanet{h.cluster, h.root.Address, h.planet.PlanetSummary})
				}
				if err := e.print(struct {
					Same     bool          `json:"same"`
					Wrong    []string      `json:"wrong"`
					Clusters []fleetPlanet `json:"clusters"`
				}{len(wrong) == 0, append([]string{}, wrong...), out}, nil, func() { e.printPlanets(all, wrong) }); err != nil {
					return err
				}
				if len(wrong) > 0 {
					return &userError{what: "the planets of the clusters differ or are out of date", hint: "wait two minutes if servers have just changed; otherwise use rootctl second-cluster planet prepare, planet sign, second-cluster planet publish"}
				}
				return nil
			})
		},
	}
	c.Flags().StringVar(&path, "inventory", "", "file that lists the clusters")
	return c
}

func (e *env) printPlanets(all []heldPlanet, wrong []string) {
	for _, w := range wrong {
		e.printf("! %s\n", w)
	}
	for h, row := range rows(e, all, "CLUSTER", "ROOT", "PLANET", "VERSION", "FINGERPRINT", "ROOTS", "ENDPOINTS") {
		row(h.cluster, h.root.Address.String(), h.planet.WorldID, fmt.Sprint(h.planet.Timestamp), h.planet.Fingerprint, fmt.Sprint(h.planet.Roots), fmt.Sprint(h.planet.Endpoints))
	}
	if len(wrong) == 0 {
		e.printf("\none planet, with all endpoints of all servers\n")
	}
}

// withPlanets opens the fleet, gets its planets, and calls f.
func (e *env) withPlanets(ctx context.Context, path string, f func(*rollout.Clients, []heldPlanet) error) error {
	c, err := openFleet(e, path)
	if err != nil {
		return err
	}
	defer c.Close()
	all := make([]heldPlanet, len(c.Fleet.Clusters))
	for i, o := range c.Fleet.Clusters {
		if all[i], err = rollout.InCluster(ctx, c, o.Name, func(a *admin.Client) (heldPlanet, error) { return planetFrom(ctx, a, o.Name) }); err != nil {
			return err
		}
	}
	return f(c, all)
}

func newFleetPlanetPrepare(e *env) *cobra.Command {
	var path, out string
	c := &cobra.Command{
		Use:   "prepare",
		Short: "Write the next planet, unsigned, from the endpoints of all servers",
		Long: "prepare writes a planet with the current endpoints of all servers, and adds clusters that are missing. A planet holds at most 4 roots with 32 endpoints each. " +
			"Sign it with planet sign where the key is, then publish it with second-cluster planet publish.",
		Example: "  rootctl second-cluster planet prepare --inventory clusters.toml --out planet.new\n  rootctl planet sign planet.new --key planet.key\n  rootctl second-cluster planet publish planet.new --inventory clusters.toml",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.withPlanets(cmd.Context(), path, func(_ *rollout.Clients, all []heldPlanet) error {
				held, next, err := nextFleetPlanet(all, e.now())
				if err != nil {
					return err
				}
				if next == nil {
					e.printf("nothing to do: the planet has all endpoints of all servers\n")
					return nil
				}
				if err := mayReplace(out, next, held); err != nil {
					return err
				}
				j, err := writeNext(out, next)
				return e.print(j, err, func() {
					e.printf("wrote %s, not signed yet\n", out)
					e.note("\nnext: rootctl planet sign %s --key KEY on the machine that has the key; then rootctl second-cluster planet publish %s --inventory %s", out, out, path)
				})
			})
		},
	}
	c.Flags().StringVar(&path, "inventory", "", "file that lists the clusters")
	c.Flags().StringVar(&out, "out", "planet.new", "file to write")
	return c
}

// nextFleetPlanet returns the newest planet of the fleet, and the next one with the endpoints of all members, or nil if nothing
// changes.
func nextFleetPlanet(all []heldPlanet, now time.Time) (held, next *vl1.World, err error) {
	for _, h := range all {
		if held != nil && (h.world.ID != held.ID || h.world.UpdateKey != held.UpdateKey) {
			return nil, nil, &userError{what: wrongPlanets(all, now)[0], hint: "make them roots of one planet first: rootctl planet make --root A --root B"}
		}
		if held == nil || h.world.Timestamp > held.Timestamp {
			held = h.world
		}
	}
	next = held
	changed := false
	for _, h := range all {
		if !hasRoot(next, h.root) {
			w := *next
			w.Roots = append(slices.Clone(next.Roots), vl1.Root{Identity: h.root})
			if len(w.Roots) > vl1.MaxRoots {
				return nil, nil, &userError{what: fmt.Sprintf("the root of %s does not fit: a planet holds %d roots", h.cluster, vl1.MaxRoots), hint: "leave a root out: rootctl planet make --from current"}
			}
			next, changed = &w, true
		}
		n, err := admin.Next(next, h.root, h.members, now)
		if err != nil {
			return nil, nil, fmt.Errorf("cluster %s: %w", h.cluster, err)
		}
		if len(n.LeftOut) > 0 {
			return nil, nil, &userError{
				what: fmt.Sprintf("cluster %s has %d endpoints too many (%s): a planet holds %d per root", h.cluster, len(n.LeftOut), joinAddrs(n.LeftOut), vl1.MaxEndpoints),
				hint: "give its servers fewer endpoints",
			}
		}
		next, changed = n.World, changed || n.Changed()
	}
	if !changed {
		return held, nil, nil
	}
	return held, next, nil
}

func newFleetPlanetPublish(e *env) *cobra.Command {
	var path string
	c := &cobra.Command{
		Use:     "publish FILE|-",
		Short:   "Publish a signed planet in all clusters",
		Long:    "publish first checks that every cluster is a root of the planet and will accept it. You can run it again: clusters that have the planet are skipped.",
		Example: "  rootctl second-cluster planet publish planet.new --inventory clusters.toml",
		RunE: func(cmd *cobra.Command, args []string) error {
			w, raw, err := e.world(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return e.withPlanets(cmd.Context(), path, func(c *rollout.Clients, all []heldPlanet) error {
				return e.publishToFleet(cmd.Context(), c, all, args[0], w, raw)
			})
		},
	}
	c.Flags().StringVar(&path, "inventory", "", "file that lists the clusters")
	return c
}

func (e *env) publishToFleet(ctx context.Context, c *rollout.Clients, all []heldPlanet, name string, w *vl1.World, raw []byte) error {
	if err := requireValid(name, w); err != nil {
		return err
	}
	fingerprint := describe(w, raw).Fingerprint
	for _, h := range all {
		if !hasRoot(w, h.root) {
			return &userError{what: fmt.Sprintf("%s does not name the root %s of cluster %s: its devices would leave it; nothing was published", name, h.root.Address, h.cluster), hint: "rootctl second-cluster planet prepare makes a planet with all clusters"}
		}
		if err := h.world.ReplacedBy(w); err != nil && h.planet.Fingerprint != fingerprint {
			return &userError{what: fmt.Sprintf("cluster %s would not accept %s; nothing was published", h.cluster, name), err: err, hint: "compare rootctl second-cluster planet show with rootctl planet inspect " + name}
		}
	}
	for _, h := range all {
		if h.planet.Fingerprint == fingerprint {
			e.note("%s already has this planet", h.cluster)
			continue
		}
		p, err := rollout.InCluster(ctx, c, h.cluster, func(a *admin.Client) (*admin.Planet, error) {
			p, err := a.PublishPlanet(ctx, raw)
			if now, lookErr := a.Planet(ctx); err != nil && lookErr == nil && now.Fingerprint == fingerprint {
				return now, nil // the cluster got the planet from the other cluster meanwhile
			}
			return p, err
		})
		if err != nil {
			return err
		}
		e.note("%s: published version %d, %s with %s, fingerprint %s", h.cluster, p.Timestamp, plural(p.Roots, "root", "roots"), plural(p.Endpoints, "endpoint", "endpoints"), p.Fingerprint)
	}
	return e.print(describe(w, raw), nil, func() {
		e.printf("every cluster has version %d, fingerprint %s\n", w.Timestamp, fingerprint)
	})
}
