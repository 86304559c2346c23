package rootctl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func newPlanetPrepare(e *env) *cobra.Command {
	var out string
	c := &cobra.Command{
		Use:   "prepare",
		Short: "Write the next planet from the servers' endpoints, unsigned",
		Long: "prepare writes a planet with the current endpoints of the servers. New servers are included once they have been up, and removed servers " +
			"are dropped. The file is not signed: run planet sign on the machine that has the key, then planet publish. " +
			"prepare shows the changes, and writes no file if there are none.",
		Example: "  rootctl planet prepare\n  rootctl planet prepare --out planet.new && rootctl planet sign planet.new --key planet.key && rootctl planet publish planet.new",
		RunE:    func(cmd *cobra.Command, _ []string) error { return planetPrepare(cmd.Context(), e, out) },
	}
	c.Flags().StringVar(&out, "out", "planet.new", "file to write")
	return c
}

// heldPlanet is the planet that a cluster hands out, with the members that should be in it.
type heldPlanet struct {
	cluster string // name in the fleet file; "" without a fleet
	root    vl1.Identity
	world   *vl1.World
	planet  *admin.Planet
	members []admin.Member
}

func planetFrom(ctx context.Context, a *admin.Client, cluster string) (h heldPlanet, err error) {
	h.cluster = cluster
	s, err := a.Status(ctx)
	if err != nil {
		return h, err
	}
	if h.root, err = vl1.ParseIdentity(s.Identity); err != nil {
		return h, err
	}
	m, err := a.Members(ctx)
	if err != nil {
		return h, err
	}
	h.members = m.Members
	if h.planet, err = a.Planet(ctx); err != nil {
		return h, err
	}
	h.world, _, err = decodeWorld(strings.TrimSpace("the current planet "+cluster), bytes.NewReader(h.planet.Raw))
	return h, err
}

// nextPlanet returns the current planet, and the next one with the endpoints of all members.
func (e *env) nextPlanet(ctx context.Context) (heldPlanet, *admin.NextPlanet, error) {
	h, err := planetFrom(ctx, e.rootd(), "")
	if err != nil {
		return h, nil, err
	}
	next, err := admin.Next(h.world, h.root, h.members, e.now())
	return h, next, err
}

func planetPrepare(ctx context.Context, e *env, out string) error {
	p, next, err := e.nextPlanet(ctx)
	if err != nil {
		return err
	}
	if !next.Changed() {
		return e.print(prepareJSON{}, nil, func() {
			e.printf("the planet has the endpoints of all servers: nothing to prepare\n")
			e.printDelta(next)
		})
	}
	if err := mayReplace(out, next.World, p.world); err != nil {
		return err
	}
	stranded, err := e.strandedByDelta(ctx, next)
	if err != nil {
		return err
	}
	w, err := writeNext(out, next.World)
	return e.print(prepareJSON{worldJSON: w, Changed: true, Delta: next, Stranded: stranded}, err, func() {
		e.printDelta(next)
		e.printStranded(stranded, withoutText(next.Removed))
		e.printf("\nwrote %s, not signed yet\n", out)
		if p.planet.Auto {
			e.note("\nnote: the cluster keeps the signing key, and publishes this automatically within seconds (planet_auto is on)")
		} else {
			e.note("\nnext: rootctl planet sign %s --key KEY on the machine that has the key; then rootctl planet publish %s", out, out)
		}
	})
}

type prepareJSON struct {
	worldJSON
	Changed  bool              `json:"changed"`
	Delta    *admin.NextPlanet `json:"delta,omitempty"`
	Stranded *admin.Stranded   `json:"stranded,omitempty"`
}

func (e *env) printDelta(n *admin.NextPlanet) {
	for _, ap := range n.Added {
		e.printf("  + %s\n", ap)
	}
	for _, ap := range n.Removed {
		e.printf("  - %s\n", ap)
	}
	for _, ap := range n.LeftOut {
		e.printf("  ! %s does not fit: a planet holds %d endpoints per root\n", ap, vl1.MaxEndpoints)
	}
	for _, name := range n.Unserved {
		e.printf("  ! server %s has no endpoint in it: it was never up, or has no endpoints\n", name)
	}
}

// planetHint describes the planet after a change of members, and the remaining steps.
func (e *env) planetHint(ctx context.Context, before *vl1.World) {
	p, next, err := e.nextPlanet(ctx)
	if err != nil {
		e.note("note: cannot compute the next planet: %v", err)
		return
	}
	if before != nil && before.Timestamp < p.world.Timestamp {
		e.printf("\nplanet: version %d was published meanwhile; rootctl planet status counts the devices that have it\n", p.world.Timestamp)
		e.printDelta(deltaOf(before, p.world, p.root))
	}
	switch {
	case !next.Changed() && before == nil:
		e.printf("\nplanet: it has the endpoints of all servers\n")
	case next.Changed() && p.planet.Auto:
		e.printf("\nplanet: the next one is signed and published by the cluster within seconds\n")
		e.printDelta(next)
	case next.Changed():
		e.printf("\nplanet: the next one differs from what devices have\n")
		e.printDelta(next)
		e.note("next: rootctl planet prepare; planet sign; planet publish")
	case before.Timestamp == p.world.Timestamp:
		e.printf("\nplanet: version %d has the endpoints of all servers, including this one\n", p.world.Timestamp)
	}
}

// deltaOf returns how the endpoints of a root differ between two planets.
func deltaOf(before, after *vl1.World, root vl1.Identity) *admin.NextPlanet {
	without := func(a, b []netip.AddrPort) []netip.AddrPort {
		return slices.DeleteFunc(slices.Clone(a), func(ap netip.AddrPort) bool { return slices.Contains(b, ap) })
	}
	old, now := rootEndpoints(before, root), rootEndpoints(after, root)
	return &admin.NextPlanet{Added: without(now, old), Removed: without(old, now)}
}

func newPlanetStatus(e *env) *cobra.Command {
	var without []string
	c := &cobra.Command{
		Use:   "status",
		Short: "Show how many devices carry which planet",
		Long: "status counts the devices in the log by the version of their planet, and names those that may know no working address of the root. " +
			"A device gets the current planet when it reaches a server.\n\n" +
			"Before you give up an address, ask with --without which devices would be lost.",
		Example: "  rootctl planet status\n  rootctl planet status --without 203.0.113.1\n  rootctl planet status -o json | jq '.adopted / .peers'",
		RunE:    func(cmd *cobra.Command, _ []string) error { return planetStatus(cmd.Context(), e, without) },
	}
	c.Flags().StringSliceVar(&without, "without", nil, "name the devices that would be lost without this `ADDRESS` or endpoint; may be repeated")
	return c
}

func planetStatus(ctx context.Context, e *env, without []string) error {
	dropped, err := parseDropped(without)
	if err != nil {
		return err
	}
	var status struct {
		*admin.Adoption
		Stranded *admin.Stranded `json:"stranded,omitempty"`
	}
	status.Adoption, err = e.rootd().Adoption(ctx)
	if err != nil {
		return err
	}
	status.Stranded, err = e.strandedWithout(ctx, dropped)
	if err == nil && status.Stranded == nil && len(dropped) > 0 {
		return &userError{what: "this rootd is too old for --without", hint: "upgrade it, or ask a server that is upgraded"}
	}
	return e.print(status, err, func() {
		e.printAdoption(status.Adoption)
		e.printStranded(status.Stranded, withoutText(dropped))
		if len(dropped) > 0 && status.Stranded.Count == 0 {
			e.printf("%s, each device whose planet is known still has a working address\n", withoutText(dropped))
		}
	})
}

func (e *env) printAdoption(a *admin.Adoption) {
	e.fields(
		"planet", fmt.Sprintf("world %s, version %d (%s), %s, fingerprint %s", a.Planet.WorldID, a.Planet.Timestamp, stamp(a.Planet.Time),
			plural(a.Planet.Endpoints, "endpoint", "endpoints"), a.Planet.Fingerprint),
		"published", map[bool]string{true: "by the cluster itself (planet_auto)", false: "by hand"}[a.Auto],
		"adopted", fmt.Sprintf("%s of %s (%s)", count(a.Adopted), plural(a.Peers, "device", "devices"), share(a.Adopted, a.Peers)),
	)
	if len(a.Versions)+a.Unknown > 0 {
		e.printf("\n")
		t := newTable(e.stdout, "PLANET", "OF", "DEVICES", "SHARE")
		for _, v := range a.Versions {
			name := fmt.Sprint(v.Timestamp)
			if v.Timestamp == a.Planet.Timestamp {
				name += " (current)"
			}
			t.row(name, stamp(v.Time), count(v.Peers), share(v.Peers, a.Peers))
		}
		if a.Unknown > 0 {
			t.row("unknown", "-", count(a.Unknown), share(a.Unknown, a.Peers))
		}
		t.flush()
	}
	if len(a.Curve) > 1 {
		e.printf("\nsince %s  %s\n", stamp(a.Curve[0].Time), curve(a.Curve))
	}
}

func share(n, of int) string {
	if of == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f %%", 100*float64(n)/float64(of))
}

// curve draws the share of adopted peers over time, one character per point.
func curve(points []admin.AdoptionPoint) string {
	const levels = "▁▂▃▄▅▆▇█"
	steps := []rune(levels)
	var b strings.Builder
	for _, p := range points {
		i := 0
		if p.Peers > 0 {
			i = min(p.Adopted*len(steps)/p.Peers, len(steps)-1)
		}
		b.WriteRune(steps[i])
	}
	return b.String()
}

func newPlanetPublish(e *env) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use:   "publish FILE|-",
		Short: "Publish a signed planet to all devices",
		Long: "publish puts a newer version of the planet into the log. Devices that are online get it, and store it. " +
			"If it drops endpoints, publish first names the devices that know no other, and asks on a terminal. " +
			"These endpoints must answer until rootctl planet status names no device.",
		Example: "  rootctl planet make --from current --add 198.51.100.7:9993 --out planet.new\n  rootctl planet verify planet.new --replaces current\n  rootctl planet publish planet.new",
		RunE:    func(cmd *cobra.Command, args []string) error { return planetPublish(cmd.Context(), e, args[0], yes) },
	}
	c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return c
}

// previewPlanet names the devices that know none of the endpoints that a planet keeps, and lets the operator confirm that.
func (e *env) previewPlanet(ctx context.Context, next *vl1.World, ask bool) (*admin.Stranded, error) {
	held, err := planetFrom(ctx, e.rootd(), "")
	if errors.Is(err, admin.ErrNotFound) || (err == nil && held.world.ReplacedBy(next) != nil) {
		return nil, nil // it is the first planet, or the current one, or one that rootd refuses
	}
	if err != nil {
		return nil, err
	}
	delta := deltaOf(held.world, next, held.root)
	stranded, err := e.strandedByDelta(ctx, delta)
	if err != nil || stranded == nil || e.output == "json" {
		return stranded, err
	}
	e.printStranded(stranded, withoutText(delta.Removed))
	if ask && stranded.Count > 0 {
		err = e.confirm("Publish the planet?")
	}
	return stranded, err
}

func planetPublish(ctx context.Context, e *env, name string, yes bool) error {
	if name == current {
		return usageError("the current planet is already published")
	}
	w, raw, err := e.world(ctx, name)
	if err != nil {
		return err
	}
	if w.Type != vl1.WorldPlanet {
		return &userError{what: name + " is a moon", hint: "moons are not published: put the file into moons.d of each device"}
	}
	if err := requireValid(name, w); err != nil {
		return err
	}
	stranded, err := e.previewPlanet(ctx, w, !yes && name != "-" && e.terminal())
	if err != nil {
		return err
	}
	p, err := e.rootd().PublishPlanet(ctx, raw)
	if errors.Is(err, admin.ErrRefused) && hintOf(err) == "" {
		return &userError{err: err, hint: "see rootctl planet verify " + name + " --replaces current"}
	}
	if err != nil {
		return err
	}
	published := struct {
		admin.PlanetSummary
		Stranded *admin.Stranded `json:"stranded,omitempty"`
	}{p.PlanetSummary, stranded}
	return e.print(published, nil, func() {
		e.printf("published world %s, version %d, %s with %s, fingerprint %s\n", p.WorldID, p.Timestamp,
			plural(p.Roots, "root", "roots"), plural(p.Endpoints, "endpoint", "endpoints"), p.Fingerprint)
	})
}

func newPlanetKey(e *env) *cobra.Command {
	return group("key", "Manage the key that signs the planet",
		"If the key that signs the planet is lost, every device needs a new planet file. Keep it on the servers or offline, and in a backup.",
		newPlanetKeyStatus(e))
}

func newPlanetKeyStatus(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show whether any backup holds the planet's signing key",
		Long: "status shows whether the planet's signing key is in this data directory, and which recorded backup holds it. It warns until a verified backup " +
			"holds the key of the current planet. The exit code is 0 either way.",
		Example: "  rootctl planet key status",
		RunE:    func(cmd *cobra.Command, _ []string) error { return planetKeyStatus(cmd.Context(), e) },
	}
}

type keyStatus struct {
	Key    string        `json:"planet_key"` // SHA-256 of its public half; "" = no planet is published
	Here   bool          `json:"here"`       // in this data directory
	Safe   bool          `json:"safe"`       // a backup holds it
	Backup *admin.Backup `json:"backup"`     // the newest with a planet key
	Last   *admin.Backup `json:"last"`       // the newest of all
}

func planetKeyStatus(ctx context.Context, e *env) error {
	b, err := e.rootd().Backups(ctx)
	if err != nil {
		return err
	}
	st := keyStatus{Key: b.PlanetKey, Safe: b.KeySafe, Backup: b.Key, Last: b.Last}
	k, err := datadir.ReadKey(e.defaultKey())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		e.note("warning: %v", err)
	}
	st.Here = err == nil && snapshot.KeyFingerprint(k.Public()) == st.Key
	err = e.print(st, nil, func() {
		here := "no"
		if st.Here {
			here = e.defaultKey()
		}
		e.fields("Planet key", fmt.Sprintf("%.16s…", orDash(st.Key)), "In this directory", here, "In a backup", e.backupText(st.Backup), "Last backup", e.backupText(st.Last))
	})
	switch {
	case st.Safe || st.Key == "":
	case st.Backup != nil:
		e.note("warning: that backup holds the key of another planet, not of the current one")
		fallthrough
	default:
		e.note("warning: no recorded backup holds the key that signs the planet: if it is lost, every device needs a new planet file")
		e.note("hint: rootctl backup save FILE -r age1...%s", map[bool]string{false: " --key KEY, on the machine that has the key"}[st.Here])
	}
	return err
}

func (e *env) backupText(b *admin.Backup) string {
	if b == nil {
		return "none"
	}
	return fmt.Sprintf("%s  %s (%s), index %d", b.Where, stamp(b.Taken), ago(e.now(), b.Taken), b.Index)
}
