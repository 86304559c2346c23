package rootctl

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

func newAPIToken(e *env) *cobra.Command {
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the tokens",
		Example: "  rootctl api-token list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			networks, err := e.networksByID(cmd.Context())
			if err != nil {
				return err
			}
			all, err := e.rootd().APITokens(cmd.Context())
			return e.print(all, err, func() {
				for t, row := range rows(e, all, "NAME", "ROLE", "NETWORKS", "UNTIL", "OWNER") {
					row(t.Name, admin.RoleName(t.Role), scopeText(&t.Rights, networks), stamp(t.Expires), orDash(t.Owner))
				}
			})
		},
	}
	return group("api-token", "Make tokens for the web console and the admin API",
		"A token logs in to the web console, and lets scripts use the admin API over HTTPS. It has a role, and may be limited to some networks.",
		newAPITokenCreate(e), list, newAPITokenGive(e), newAPITokenRevoke(e))
}

func (e *env) completeAPITokens() cobra.CompletionFunc {
	return complete(func(ctx context.Context, _ string) (names []string) {
		all, _ := e.rootd().APITokens(ctx)
		for i := range all {
			names = append(names, all[i].Name)
		}
		return names
	})
}

func newAPITokenGive(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "give NAME PERSON|nobody",
		Short:   "Set the owner of a token, so that blocking this person revokes it",
		Example: "  rootctl api-token give ann ann@example.net",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 1 {
				return e.completeOwner(cmd, args, typed)
			}
			return e.completeAPITokens()(cmd, args, typed)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			t, err := e.rootd().GiveAPIToken(cmd.Context(), &admin.APITokenOwner{Name: args[0], Owner: admin.ParseOwner(args[1])})
			return e.print(t, err, func() { e.printf("token %s belongs to %s\n", t.Name, cmp.Or(t.Owner, "nobody")) })
		},
	}
}

// revokedToken is a token in the output of -o json.
type revokedToken struct {
	*admin.APIToken
	Children []admin.Child `json:"children,omitempty"`
}

func newAPITokenRevoke(e *env) *cobra.Command {
	var cascade bool
	c := &cobra.Command{
		Use:               "revoke NAME",
		Short:             "Revoke a token",
		Long:              "revoke ends a token, and the logins to the console that it has made. " + cutOffHelp + cascadeHelp,
		Example:           "  rootctl api-token revoke ci\n  rootctl api-token revoke ci --cascade",
		ValidArgsFunction: e.completeAPITokens(),
		RunE: func(cmd *cobra.Command, args []string) error {
			t, err := e.rootd().RevokeAPIToken(cmd.Context(), args[0])
			children, err := e.childrenOf(cmd.Context(), admin.CredentialName{Kind: admin.CredentialAPIToken, Name: args[0]}, cascade, err)
			e.warnOfAbsentServers(cmd.Context(), err)
			return e.print(revokedToken{t, children}, err, func() {
				e.printf("token %s is revoked\n", args[0])
				e.printChildren(children)
			})
		},
	}
	addCascade(c, &cascade)
	return c
}

func newAPITokenCreate(e *env) *cobra.Command {
	var q admin.APITokenRequest
	var flags rightsFlags
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Make a token",
		Long: "create prints a token, which the cluster cannot show again. While there is one, the portal serves the web console, " +
			"and the admin API below /v1. " +
			"Give a person's token an --owner, so that blocking the person revokes it.\n\n" +
			"An admin who also blocks people and manages servers needs the role everything. " +
			"It includes join tokens, and with them the root's secrets.",
		Example: "  rootctl api-token create ann --owner ann@example.net --role everything --ttl 365d\n  rootctl api-token create monitor\n" +
			"  rootctl api-token create ci --role networks --network builds --ttl 365d",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if err := checkTTL(cmd, q.TTLSeconds); err != nil {
				return err
			}
			if q.Rights, err = flags.resolve(cmd.Context(), e); err != nil {
				return err
			}
			q.Name, q.Owner = args[0], admin.ParseOwner(q.Owner)
			t, err := e.rootd().CreateAPIToken(cmd.Context(), &q)
			if err == nil && t.Owner == "" && q.Owner != "" {
				what := "this rootd is too old for tokens with an owner, and has made token " + t.Name + " without one"
				return &userError{what: what, hint: "revoke that, and upgrade rootd"}
			}
			return e.print(t, err, func() {
				pin, path := "", "/networks"
				if t.Pin != "" {
					pin = "-k --pinnedpubkey " + t.Pin + " "
				}
				if len(t.Networks) > 0 {
					path += "/" + t.Networks[0].String()
				}
				e.fields("token", t.Token, "owner", t.Owner, "role", admin.RoleName(t.Role), "until", stamp(t.Expires))
				e.printf("\nLog in to the web console with it:\n\n  %s/\n", strings.TrimSuffix(t.URL, "/v1"))
				e.printf("\nOr try the API:\n\n  curl %s-H 'Authorization: Bearer %s' %s%s\n", pin, t.Token, t.URL, path)
				if t.Pin != "" {
					e.note("browsers may warn of the portal's certificate; to get a trusted one, run rootctl portal set NAME|ADDRESS")
				}
			})
		},
	}
	flags.add(c, "viewer, networks or everything")
	c.Flags().Var((*secondsFlag)(&q.TTLSeconds), "ttl", "how long it works (default: 90d)")
	c.Flags().StringVar(&q.Owner, "owner", "", "person who uses it; blocking them revokes it")
	e.suggestOwners(c)
	return c
}
