package rootctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/doctor"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
)

func newDoctor(e *env) *cobra.Command {
	var ignore []string
	c := &cobra.Command{
		Use:   "doctor [PLANET|current|-]",
		Short: "Find out why a root cannot be reached from here, and how to fix it",
		Long: "doctor sends a HELLO to every endpoint in a planet, as a device on this machine would. It finds blocked UDP, ports that another program uses, " +
			"NATs, proxies, wrong clocks, packets that are too large for the network, and broken IPv6. On a server, or with --address, it also shows each " +
			"problem that rootctl status lists, and what to do about it.\n\n" +
			"Without PLANET it uses the planet of the rootd or ZeroTier client on this machine. It changes nothing.\n\n" +
			"Exit codes for monitoring: 0 healthy or only notes, 3 only warnings, 4 problems. 1: the check could not run.",
		Example: "  sudo rootctl doctor                     # on a server, or on a device with the ZeroTier client\n" +
			"  rootctl doctor planet                   # on any machine, with a copy of the planet file\n" +
			"  rootctl doctor planet -o json --ignore nat,clock",
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := e.doctor(cmd.Context(), args, ignore)
			if err := e.print(r, err, func() { e.printDoctor(r) }); err != nil {
				return err
			}
			return map[doctor.Severity]error{"": nil, doctor.Warning: exitCode(exitWarning), doctor.Problem: exitCode(exitProblem)}[r.Worst()]
		},
	}
	c.Flags().StringSliceVar(&ignore, "ignore", nil, "kinds or codes of findings to skip; each finding shows one in brackets")
	_ = c.RegisterFlagCompletionFunc("ignore", cobra.FixedCompletions(doctor.Ignorable(), cobra.ShellCompDirectiveNoFileComp))
	return c
}

func (e *env) doctor(ctx context.Context, args, ignore []string) (*doctor.Report, error) {
	for _, kind := range ignore {
		if slices.Contains(doctor.Ignorable(), kind) {
			continue
		}
		u := &userError{what: fmt.Sprintf("--ignore %s: there is no such kind of finding", kind), hint: "the kinds are " + strings.Join(doctor.Kinds, ", "), usage: true}
		if s := input.Similar(kind, doctor.Ignorable()); s != "" {
			u.hint = "did you mean " + s + "?"
		}
		return nil, u
	}
	o := doctor.Options{Ignore: ignore}
	_, err := safefs.Stat(filepath.Join(e.dataDir, datadir.FileMeta))
	isMember := e.address != "" || e.socket != "" || !errors.Is(err, fs.ErrNotExist)
	if isMember {
		o.Member = e.rootd()
		e.checkDelegations(ctx)
	} else {
		o.Machine.Client = doctor.ClientHome()
	}
	if e.address == "" && e.socket == "" {
		o.Machine.DataDir = e.dataDir
	}
	if len(args) > 0 {
		if o.Planet, _, err = e.world(ctx, args[0]); err != nil {
			return nil, err
		}
	} else if isMember {
		o.Planet, _, _ = e.currentPlanet(ctx) // if this fails, the report shows what is wrong with rootd
	}
	r, err := doctor.Examine(ctx, o)
	if errors.Is(err, doctor.ErrNothing) {
		err = &userError{err: err, hint: "copy the planet file of a root to this machine, and name it: rootctl doctor planet"}
	}
	return r, err
}

func (e *env) printDoctor(r *doctor.Report) {
	if len(r.Findings) == 0 {
		e.printf("No check has found a problem.\n")
	}
	for _, f := range r.Findings {
		e.printf("%s: %s [%s]\n", strings.ToUpper(string(f.Severity)), f.Text, cmp.Or(f.Code, f.Kind))
		for detail := range strings.Lines(f.Details) {
			e.printf("  also: %s\n", strings.TrimSpace(detail))
		}
		if f.Fix != "" {
			e.printf("  fix: %s\n", f.Fix)
		}
		if f.Page != "" {
			page, _, _ := strings.Cut(f.Page, "#")
			e.printf("  see: rootctl help %s\n", page)
		}
	}
	if r.Prediction != "" {
		e.printf("relay.prediction_ports: %s\n", r.Prediction)
	}
	if r.Express != "" {
		e.printf("relay.express: %s\n", r.Express)
	}
	if u := r.Upstream; u != nil {
		e.printf("upstream: %s\n\n", describeUpstream(u))
		e.printForeignRoots(u.Roots)
	}
	if len(r.Endpoints) == 0 {
		return
	}
	e.printf("\n")
	for at, row := range rows(e, r.Endpoints, "ROOT", "ENDPOINT", "ANSWER", "SERVER", "VERSION", "PLANET") {
		answer, planet := at.Error, ""
		if at.Answers {
			answer = fmt.Sprintf("%.3g ms", at.RTTMillis)
		}
		if at.Planet != 0 {
			planet = stamp(time.UnixMilli(int64(at.Planet)))
		}
		row(at.Root.String(), at.Endpoint.String(), answer, orDash(at.Member), orDash(at.Version), orDash(planet))
	}
}
