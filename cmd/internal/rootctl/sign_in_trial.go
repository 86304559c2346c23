package rootctl

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/wait"
)

func newSignInTest(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "test",
		Short: "Test a sign-in: show the claims, and which rules match",
		Long: "test prints a link, and waits up to ten minutes. Open it in a browser, or send it to a person who cannot get in. The sign-in " +
			"grants nothing. The exit code is 1 if the provider confirms nobody, or if there are rules and none lets the person in.",
		Example: "  rootctl sign-in test",
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx := cmd.Context()
			trial, err := e.rootd().BeginSignInTrial(ctx)
			if err != nil {
				return err
			}
			e.note("Open this link in a browser, and sign in:\n\n  %s\n", trial.Link)
			report, err := e.awaitReport(ctx, trial.ID)
			if err != nil {
				return err
			}
			if report.Failure != "" {
				return &userError{what: "the provider has confirmed nobody: " + report.Failure, hint: "see rootctl help sign-in.md"}
			}
			if err := e.printReport(ctx, report); err != nil {
				return err
			}
			if len(report.Verdicts) > 0 && !slices.ContainsFunc(report.Verdicts, func(v admin.SignInVerdict) bool { return v.Admits }) {
				return &userError{what: "no rule lets " + report.Person + " in"}
			}
			return nil
		},
	}
}

func (e *env) awaitReport(ctx context.Context, id string) (*admin.SignInReport, error) {
	for wait.For(ctx, time.Second/2) {
		trial, err := e.rootd().SignInTrial(ctx, id)
		if err != nil {
			return nil, err
		}
		if trial.Report != nil {
			return trial.Report, nil
		}
	}
	return nil, errors.New("nobody has signed in")
}

func (e *env) printReport(ctx context.Context, r *admin.SignInReport) error {
	networks, err := e.networksByID(ctx)
	return e.print(r, err, func() {
		e.fields("person", r.Person, "groups", input.Escape(strings.Join(r.Groups, ", "), false))
		e.printf("\n")
		for name, row := range rows(e, slices.Sorted(maps.Keys(r.Claims)), "CLAIM", "VALUE") {
			value, _ := json.Marshal(r.Claims[*name]) // it came as JSON
			row(*name, string(value))
		}
		if e.printf("\n"); len(r.Verdicts) == 0 {
			e.note("there are no rules yet: see rootctl sign-in network --help")
		} else {
			for v, row := range rows(e, r.Verdicts, "FOR", "RULE", "MATCHES", "WHY NOT") {
				place := "the console"
				if n := networks[v.Network]; n != nil {
					place = nameOf(n)
				}
				row(place, v.Rule, yesNo(v.Matches), orDash(v.Why))
			}
		}
		for _, note := range r.Notes {
			e.note("note: %s", note)
		}
	})
}
