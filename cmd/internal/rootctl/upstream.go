package rootctl

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

func newUpstream(e *env) *cobra.Command {
	return group("upstream", "Let devices with the default planet join, through ZeroTier's roots",
		"With an upstream, the cluster is a guest on a foreign planet, such as ZeroTier's own. Its devices join the networks of the cluster "+
			"with zerotier-cli join alone. Those roots are a third party's service, under their terms.",
		newUpstreamSet(e), newUpstreamStatus(e), newUpstreamDevices(e), newUpstreamRelay(e), newUpstreamForward(e),
		newUpstreamMoon(e), newUpstreamOff(e))
}

// upstreamWait is how long the foreign roots may take to answer. A root admits one new identity in two seconds.
const upstreamWait = time.Minute

func newUpstreamSet(e *env) *cobra.Command {
	var q admin.UpstreamChange
	forward, limit, fingerprint := false, upstreamWait, ""
	c := &cobra.Command{
		Use:   "set [FILE|DIR|-]",
		Short: "Use ZeroTier's roots as upstream, which iPhones need",
		Long: "set makes the cluster a guest on the planet of an unmodified client, and waits until a root of that planet answers. " +
			"Later versions come from the roots, and are checked against it.\n\n" +
			"Without an argument, it takes the planet that an invited computer had before, or that of a ZeroTier on this machine. " +
			"It shows where that comes from, and asks unless ZeroTier has signed it. An upstream that is set already stays.\n\n" +
			"FILE is the file planet of a client, and DIR its home directory. " +
			"These are taken on trust: compare the roots with those that zerotier-cli peers lists as PLANET.",
		Example: "  rootctl upstream set --dry-run\n  rootctl upstream set\n" +
			"  ssh laptop cat /var/lib/zerotier-one/planet | rootctl upstream set -",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			switch {
			case len(args) == 0:
				q.Planet, err = e.findPlanet(cmd.Context(), strings.ToLower(fingerprint), q.DryRun)
			case fingerprint != "":
				err = usageError("--fingerprint chooses among the planets at hand, so it takes no file")
			default:
				q.Planet, err = e.planetOfClient(cmd.Context(), args[0])
			}
			if err != nil {
				return err
			}
			if cmd.Flags().Changed("forward") {
				q.Forward = &forward
			}
			u, err := e.setUpstream(cmd.Context(), &q, limit)
			return e.print(u, err, func() {
				if e.printUpstream(u); q.DryRun {
					e.note("nothing was changed")
				} else {
					e.note("next, open an invitation on the phone; or on a device with that planet: zerotier-cli join NETWORK")
				}
			})
		},
	}
	c.Flags().BoolVar(&forward, "forward", false, "also pass the packets of devices for unknown destinations to these roots")
	c.Flags().StringVar(&fingerprint, "fingerprint", "", "take the planet at hand that has this fingerprint, without a question")
	c.Flags().BoolVar(&q.DryRun, "dry-run", false, "only check the planet, and show its roots")
	durationVar(c.Flags(), &limit, "wait", limit, "longest wait for an answer of a root; 0: do not wait")
	return c
}

// planetOfClient reads a planet file, or the one in a home directory.
func (e *env) planetOfClient(ctx context.Context, name string) ([]byte, error) {
	if info, err := safefs.Stat(name); err == nil && info.IsDir() {
		name = filepath.Join(name, datadir.FilePlanet)
	}
	_, raw, err := e.world(ctx, name)
	return raw, err
}

// setUpstream changes the upstream, and waits until devices can join through it.
func (e *env) setUpstream(ctx context.Context, q *admin.UpstreamChange, limit time.Duration) (*admin.Upstream, error) {
	u, err := e.rootd().SetUpstream(ctx, q)
	if err == nil {
		e.warnOfSignature(q.Planet)
	}
	if err != nil || q.DryRun || limit == 0 {
		return u, err
	}
	waiting, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	line := e.newStatusLine()
	defer line.done()
	collides := func() bool {
		return slices.ContainsFunc(u.Roots, func(r admin.ForeignRoot) bool { return r.Upstream && r.State == admin.RootCollision })
	}
	wait.Until(waiting, time.Second/4, func() bool {
		line.count("waiting for an answer of the foreign roots to %s", u.Speaker)
		if now, err := e.rootd().Upstream(waiting); err == nil {
			u = now
		}
		return u.Serves() || collides()
	})
	switch {
	case u.Serves():
		return u, nil
	case collides():
		return nil, &userError{what: "the upstream is set, but " + u.Problems[0], hint: "rootctl upstream off takes it back"}
	}
	return nil, &userError{
		what: fmt.Sprintf("the upstream is set, but no foreign root has answered %s for all identities of the cluster", u.Speaker),
		hint: "let UDP out to the endpoints that rootctl upstream status shows; the cluster goes on trying, until rootctl upstream off",
	}
}

// warnOfSignature is only a warning, because the former key signs a planet whose key was replaced.
func (e *env) warnOfSignature(planet []byte) {
	w, _, err := vl1.DecodeWorld(planet)
	if err == nil && !w.Verify(&w.UpdateKey) {
		e.note("warning: the planet is not signed by the key that it names: the file is damaged, or its owner has replaced the key")
		e.note("hint: copy it from the client again, and compare its roots with those that zerotier-cli peers lists as PLANET")
	}
}

func newUpstreamStatus(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Short:   "Show the foreign roots, and the server that connects to them",
		Example: "  rootctl upstream status\n  rootctl upstream status -o json | jq .roots",
		RunE: func(cmd *cobra.Command, _ []string) error {
			u, err := e.rootd().Upstream(cmd.Context())
			return e.print(u, err, func() { e.printUpstream(u) })
		},
	}
}

func (e *env) printUpstream(u *admin.Upstream) {
	if u.Planet == nil {
		e.fields("planet", "none: rootctl upstream set takes one", "speaker", u.Speaker)
	} else {
		speaker := u.Speaker
		if u.SeenAt.IsValid() {
			speaker += ", seen at " + u.SeenAt.String()
		}
		if u.BehindNAT {
			speaker += ", behind a NAT"
		}
		e.fields(
			"planet", fmt.Sprintf("world %s of %s, fingerprint %s", u.Planet.WorldID, stamp(u.Planet.Time), u.Planet.Fingerprint),
			"relay", describeRelay(u), "forwarding", onOff(u.Forward), "speaker", speaker, "devices", describeUpstreamDevices(u),
		)
	}
	if len(u.Roots) > 0 {
		e.printf("\n")
		e.printForeignRoots(u.Roots)
	}
	for _, p := range u.Problems {
		e.printf("! %s\n", p)
	}
}

func (e *env) printForeignRoots(all []admin.ForeignRoot) {
	for r, row := range rows(e, all, "FOREIGN ROOT", "ENDPOINT", "STATE", "ROUND TRIP", "VERSION") {
		endpoint, rtt := "-", "-"
		if r.Endpoint.IsValid() {
			endpoint = r.Endpoint.String()
		}
		if r.RTTMillis != 0 {
			rtt = fmt.Sprintf("%d ms", r.RTTMillis)
		}
		row(r.Address.String(), endpoint, r.State, rtt, orDash(r.Version))
	}
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

func describeUpstreamDevices(u *admin.Upstream) string {
	return fmt.Sprintf("%s direct, %s relayed", count(u.Direct), count(u.Relayed))
}

// describeUpstream is the line of status, or "".
func describeUpstream(u *admin.Upstream) string {
	if u == nil {
		return ""
	}
	return fmt.Sprintf("%d of %s answer %s; devices: %s", u.Answering(), plural(len(u.Roots), "foreign root", "foreign roots"), u.Speaker,
		describeUpstreamDevices(u))
}

func newUpstreamDevices(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "devices",
		Short:   "Show how each device of the foreign planet is reached",
		Example: "  rootctl upstream devices\n  rootctl upstream devices -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := e.rootd().UpstreamDevices(cmd.Context())
			return e.print(all, err, func() {
				for d, row := range rows(e, all, "ADDRESS", "SERVER", "PATH") {
					row(d.Address.String(), d.Member, d.Path())
				}
			})
		},
	}
}

func parseOnOff(word string) (bool, error) {
	if word != "on" && word != "off" {
		return false, usageError("%q: choose on or off", word)
	}
	return word == "on", nil
}

func describeRelay(u *admin.Upstream) string {
	if u.Relay == 0 {
		return "off"
	}
	return fmt.Sprintf("on, for devices that have used an invitation or zerotier-cli orbit %[1]v %[1]v", u.Relay)
}

func newUpstreamRelay(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "relay on|off",
		Short: "Let devices of the foreign planet relay through this cluster",
		Long: "The relay is on by default. The install command of an invitation then adds the cluster to the device as a moon. " +
			"If the cluster is nearer than the foreign roots, it relays the device's packets that have no direct path, " +
			"also those of other networks. " +
			"After off, invitations add no moon. Devices that have it usually return to the foreign roots within a minute; " +
			"the command does not check that.",
		Example:   "  rootctl upstream relay off",
		ValidArgs: []string{"on", "off"},
		RunE: func(cmd *cobra.Command, args []string) error {
			on, err := parseOnOff(args[0])
			if err != nil {
				return err
			}
			u, err := e.rootd().SetUpstream(cmd.Context(), &admin.UpstreamChange{Relay: &on})
			if err == nil && on && u.Relay == 0 {
				err = &userError{what: "this version of rootd has no relay for the foreign planet", hint: "upgrade the cluster"}
			}
			return e.print(u, err, func() { e.fields("relay", describeRelay(u)) })
		},
	}
}

func newUpstreamForward(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "forward on|off",
		Short: "Let devices of this root reach the foreign planet",
		Long: "With forwarding, the root asks the foreign roots for addresses that it does not know, and passes packets for them on. " +
			"Devices that also have the file of rootctl upstream moon then keep their networks on the foreign planet. " +
			"Access rules and limits apply as to other relayed packets.",
		Example:   "  rootctl upstream forward on",
		ValidArgs: []string{"on", "off"},
		RunE: func(cmd *cobra.Command, args []string) error {
			on, err := parseOnOff(args[0])
			if err != nil {
				return err
			}
			u, err := e.rootd().SetUpstream(cmd.Context(), &admin.UpstreamChange{Forward: &on})
			return e.print(u, err, func() { e.fields("forwarding", onOff(u.Forward)) })
		},
	}
}

func newUpstreamMoon(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "moon DIR",
		Short: "Write the moon that makes a device of this root known on the foreign planet",
		Long: "A device with the default planet finds only devices that its own roots know. moon writes a file that lists these roots. Put it into moons.d in the " +
			"home directory of each device that has the planet of this cluster, and restart ZeroTier there. Later versions arrive by themselves.",
		Example: "  rootctl upstream moon .\n  rootctl upstream moon /var/lib/zerotier-one/moons.d",
		RunE: func(cmd *cobra.Command, args []string) error {
			u, err := e.rootd().Upstream(cmd.Context())
			if err != nil {
				return err
			}
			moon, _, err := vl1.DecodeWorld(u.Moon)
			if err != nil {
				return &userError{what: "there is no foreign planet", hint: "rootctl upstream set takes one"}
			}
			path := filepath.Join(args[0], worldID(moon.ID)+".moon")
			if err = safefs.MkdirAll(args[0], 0o755); err == nil {
				err = datadir.WriteFile(path, u.Moon, 0o644)
			}
			if err == nil && !u.Forward {
				e.note("warning: devices with this moon need forwarding, too: rootctl upstream forward on")
			}
			return e.print(map[string]string{"file": path}, err, func() { e.printf("%s\n", path) })
		},
	}
}

func newUpstreamOff(e *env) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use:     "off",
		Short:   "Leave the foreign planet",
		Long:    "After off, the cluster sends nothing to the foreign roots. Their devices cannot find it any more, and lose their networks.",
		Example: "  rootctl upstream off",
		RunE: func(cmd *cobra.Command, _ []string) error {
			u, err := e.rootd().Upstream(cmd.Context())
			if err != nil {
				return err
			}
			if devices := u.Direct + u.Relayed; devices > 0 && !yes {
				if err := e.confirm(plural(devices, "device", "devices") + " of the foreign planet will lose their networks. Go on?"); err != nil {
					return err
				}
			}
			u, err = e.rootd().RemoveUpstream(cmd.Context())
			return e.print(u, err, func() { e.printf("the cluster is on no foreign planet\n") })
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	return c
}
