package rootctl

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

func newCA(e *env) *cobra.Command {
	return group("ca", "Show and replace the cluster's certificate authority",
		"The certificate authority (CA) signs the certificates with which servers prove their identity to each other.", newCAStatus(e), newCARotate(e))
}

func newCAStatus(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show which CAs the servers trust and use, and when certificates expire",
		Long: "status shows for each server which CAs it trusts, which one signed its certificate, and which one it signs with, if its data directory has the key. Normally there is one CA; " +
			"during a rotation there are two. Each is named by the first digits of its fingerprint.",
		Example: "  rootctl ca status\n  rootctl ca status -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			st, err := e.rootd().CAStatus(cmd.Context())
			return e.print(st, err, func() { e.printCA(st) })
		},
	}
}

func (e *env) printCA(st *admin.CAStatus) {
	for ca, row := range rows(e, st.CAs, "CA", "MADE", "EXPIRES", "") {
		note := ""
		if ca.Fingerprint == st.Next {
			note = "next"
		}
		row(shortCA(ca.Fingerprint), stamp(ca.Made), stamp(ca.Expires), note)
	}
	e.printf("\n")
	for m, row := range rows(e, st.Members, "SERVER", "CERTIFICATE BY", "EXPIRES", "TRUSTS", "SIGNS WITH") {
		if m.Error != "" {
			row(m.Name, "-", "-", "-", "-")
			continue
		}
		var trusts []string
		for _, f := range m.Trusts {
			trusts = append(trusts, shortCA(f))
		}
		row(m.Name, shortCA(m.Certificate), stamp(m.Expires), strings.Join(trusts, " "), orDash(shortCA(m.Signs)))
	}
	for _, m := range st.Members {
		if m.Error != "" {
			e.note("! %s", m.Error)
		}
	}
	if st.Step != admin.CAStepNone {
		e.note("! a rotation is not complete: %s; rootctl ca rotate continues it", caStepText(st.Step))
	}
}

// shortCA shortens the fingerprint of a CA for display.
func shortCA(fingerprint string) string {
	digits := strings.TrimPrefix(fingerprint, "sha256:")
	return digits[:min(16, len(digits))]
}

func caStepText(step string) string {
	switch step {
	case admin.CAStepTrust:
		return "some servers do not trust the new CA yet"
	case admin.CAStepRenew:
		return "some servers do not have a certificate of the new CA yet"
	case admin.CAStepForget:
		return "some servers still trust the old CA"
	}
	return "done"
}

func newCARotate(e *env) *cobra.Command {
	var force, yes bool
	c := &cobra.Command{
		Use:   "rotate",
		Short: "Replace the CA, step by step",
		Long: "rotate replaces the CA in three steps: all servers trust both CAs, all get a certificate of the new one, all stop trusting the old one. Each step waits until all servers have " +
			"completed the one before. Connections stay open, and devices are not affected. All servers must run: one that misses a step has to join again.\n\n" +
			"You can interrupt rotate and run it again on the same server. Afterwards make new join tokens and operators' certificates, because the old ones are invalid, and save a new " +
			"backup: old ones contain the key of the old CA.",
		Example: "  rootctl ca rotate\n  rootctl ca status",
		RunE:    func(cmd *cobra.Command, _ []string) error { return caRotate(cmd.Context(), e, force, yes) },
	}
	c.Flags().BoolVar(&force, "force", false, "replace the CA even if it is less than a day old")
	c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return c
}

func caRotate(ctx context.Context, e *env, force, yes bool) error {
	c := e.rootd()
	c.Timeout = max(e.timeout, 2*time.Minute) // a step waits for all members
	st, err := c.CAStatus(ctx)
	if err != nil {
		return err
	}
	switch {
	case st.Step != admin.CAStepNone:
		e.note("continuing a rotation: %s", caStepText(st.Step))
	case !yes && e.terminal():
		e.printCA(st)
		if err := e.confirm("Replace this CA with a new one?"); err != nil {
			return err
		}
	}
	const steps = 3 // the loop allows twice as many, in case members change meanwhile
	for i := range 2*steps + 1 {
		if st, err = c.RotateCA(ctx, admin.RotateOptions{Begin: i == 0, Force: force}); err != nil {
			return err
		}
		if st.Step == admin.CAStepNone {
			break
		}
		e.note("%s", map[string]string{admin.CAStepRenew: "all servers trust the new CA", admin.CAStepForget: "all servers have certificates of the new CA"}[st.Step])
	}
	if st.Step != admin.CAStepNone {
		return &userError{what: "the rotation is not complete", err: errors.New(caStepText(st.Step)), hint: "check rootctl ca status, then run this command again"}
	}
	return e.print(st, nil, func() {
		e.printCA(st)
		e.note("next: new join tokens (rootctl token create), new operators' certificates, and a new backup (rootctl backup save)")
	})
}
