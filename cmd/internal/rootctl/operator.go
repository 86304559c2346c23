package rootctl

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/safefs"
)

func newOperator(e *env) *cobra.Command {
	return group("operator", "Manage remote access with rootctl",
		"An operator has a short-lived certificate, with which rootctl --address HOST:PORT --cert FILE controls any server over its cluster port.",
		newOperatorCreate(e), newOperatorList(e), newOperatorRevoke(e))
}

type operatorOptions struct {
	life     time.Duration
	readOnly bool
	out      string
}

func newOperatorCreate(e *env) *cobra.Command {
	var o operatorOptions
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Make a certificate for an operator",
		Long: "create writes a new key and its certificate to one file: keep it secret. The certificate gives access to the admin API of all servers until it expires or is revoked. Run create on a " +
			"server, as root or as the user of rootd.\n\n" +
			"With --read-only, the certificate allows no changes.",
		Example: "  rootctl operator create ann --out ann.pem\n  rootctl operator create watch --read-only --ttl 720h\n" +
			"  rootctl server list --address ams1.example.net:9995 --cert ann.pem",
		RunE: func(cmd *cobra.Command, args []string) error { return operatorCreate(cmd.Context(), e, args[0], &o) },
	}
	f := c.Flags()
	durationVar(f, &o.life, "ttl", pki.OperatorLife, "time until the certificate expires, up to "+human.Duration(pki.OperatorLifeMax))
	durationVar(f, &o.life, "life", pki.OperatorLife, "") // its former name
	_ = f.MarkHidden("life")
	f.BoolVar(&o.readOnly, "read-only", false, "allow no changes")
	f.StringVar(&o.out, "out", "", "file to create (default: NAME.pem)")
	return c
}

func operatorCreate(ctx context.Context, e *env, name string, o *operatorOptions) (err error) {
	if err := pki.CheckOperatorName(name); err != nil {
		return &userError{err: err, usage: true}
	}
	if o.life < time.Minute || o.life > pki.OperatorLifeMax {
		return usageError("--ttl %s: want 1m to %s", o.life, pki.OperatorLifeMax)
	}
	out := cmp.Or(o.out, name+".pem")
	file, err := safefs.OpenFile(out, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return &userError{what: out + " already exists", hint: "name another file: --out"}
	}
	if err != nil {
		return err
	}
	defer func() {
		if err = errors.Join(err, file.Close()); err != nil {
			_ = safefs.Remove(out)
		}
	}()
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	request, err := pki.NewRequest(key)
	if err != nil {
		return err
	}
	made, err := e.rootd().CreateOperator(ctx, admin.OperatorRequest{Name: name, Request: request, Life: int64(o.life / time.Second), ReadOnly: o.readOnly})
	if err != nil {
		return err
	}
	cas, err := pki.ParseBundle(made.CAs)
	if err != nil {
		return err
	}
	pass, err := pki.NewPass(key, made.Chain, cas)
	if err != nil {
		return err
	}
	b, err := pass.PEM()
	if err != nil {
		return err
	}
	if _, err := file.Write(b); err != nil {
		return err
	}
	if err := file.Sync(); err != nil {
		return err
	}
	return e.print(operatorJSON{made.Operator, out, made.Addresses}, nil, func() {
		e.printf("wrote %s: operator %s, %s, until %s\n", out, name, mayText(made.ReadOnly), stamp(made.Expires))
		if len(made.Addresses) > 0 {
			public := slices.IndexFunc(made.Addresses, func(a string) bool { return !onlyPrivate([]string{a}) })
			address := made.Addresses[max(public, 0)]
			e.note("next: copy it to the operator's machine, and try  rootctl status --address %s --cert %s", address, out)
		}
	})
}

// operatorJSON is a new operator in the output of -o json. It never contains the key.
type operatorJSON struct {
	admin.Operator
	File      string   `json:"file"`
	Addresses []string `json:"addresses"`
}

func mayText(readOnly bool) string {
	if readOnly {
		return "may read"
	}
	return "may do everything"
}

func newOperatorList(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List operators",
		Example: "  rootctl operator list\n  rootctl operator list -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := e.rootd().Operators(cmd.Context())
			return e.print(list, err, func() {
				if len(list) == 0 {
					e.note("no operators")
					return
				}
				for o, row := range rows(e, list, "NAME", "MAY", "EXPIRES", "KEY") {
					expires := "expired"
					if left := o.Expires.Sub(e.now()); left > 0 {
						expires = "in " + span(left)
					}
					row(o.Name, strings.TrimPrefix(mayText(o.ReadOnly), "may "), expires, o.Key[:min(16, len(o.Key))])
				}
			})
		},
	}
}

func newOperatorRevoke(e *env) *cobra.Command {
	var cascade bool
	c := &cobra.Command{
		Use:     "revoke NAME",
		Short:   "Revoke an operator's certificates",
		Long:    "revoke invalidates all certificates of an operator, and ends their connections and logins. " + cutOffHelp + cascadeHelp,
		Example: "  rootctl operator revoke ann",
		ValidArgsFunction: complete(func(ctx context.Context, _ string) (out []string) {
			list, _ := e.rootd().Operators(ctx)
			for _, o := range list {
				out = append(out, o.Name)
			}
			return out
		}),
		RunE: func(cmd *cobra.Command, args []string) error {
			gone, err := e.rootd().RevokeOperator(cmd.Context(), args[0])
			children, err := e.childrenOf(cmd.Context(), admin.CredentialName{Kind: admin.CredentialOperator, Name: args[0]}, cascade, err)
			if errors.Is(err, admin.ErrNotFound) {
				return &userError{what: "there is no operator " + args[0], hint: "see rootctl operator list"}
			}
			e.warnOfAbsentServers(cmd.Context(), err)
			if e.output == "json" && len(children) > 0 && !cascade { // the output is a list, and has no room for them
				e.note("warning: what this operator has made still works; see GET /v1/credentials/operator/%s/children, or add --cascade", args[0])
			}
			return e.print(append([]admin.Operator{}, gone...), err, func() {
				e.printf("operator %s is revoked (%s)\n", args[0], plural(len(gone), "certificate", "certificates"))
				e.printChildren(children)
			})
		},
	}
	addCascade(c, &cascade)
	return c
}
