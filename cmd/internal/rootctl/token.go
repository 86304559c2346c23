package rootctl

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
)

func newToken(e *env) *cobra.Command {
	return group("token", "Create, list and revoke join tokens",
		"A join token lets one machine join the cluster, or several with --uses. It expires. The cluster stores only a hash of its secret.",
		newTokenCreate(e), newTokenList(e), newTokenRevoke(e))
}

func newTokenCreate(e *env) *cobra.Command {
	ttl := secondsFlag(24 * 60 * 60)
	var q admin.TokenRequest
	c := &cobra.Command{
		Use:   "create",
		Short: "Create a join token and print the command for the new machine",
		Long: "create prints the one line that makes a machine a server. Anybody who has it can become one, and receives the root's identity. " +
			"Send it over a channel that you trust, and revoke it if it leaks.\n\n" +
			"With --second-cluster, the machine founds an independent cluster on the same planet. It gets the planet's signing key, but no other secret.",
		Example: "  rootctl token create\n  rootctl token create --uses 5 --ttl 1h --note ansible\n" +
			"  rootctl token create --second-cluster\n" +
			"  rootctl token create -o json | jq -r .token | ssh ams1 rootctl join -",
		RunE: func(cmd *cobra.Command, _ []string) error {
			life := seconds(int64(ttl))
			switch {
			case life < time.Minute || life > 30*24*time.Hour:
				return usageError("--ttl %s: between 1m and 720h", life)
			case len(q.Note) > 64:
				return usageError("--note: at most 64 bytes")
			case q.Uses < 1 || q.Uses > fsm.MaxTokenUses:
				return usageError("--uses %d: between 1 and %d", q.Uses, fsm.MaxTokenUses)
			}
			q.Life = int64(life / time.Second)
			t, err := e.createToken(cmd.Context(), q)
			return e.print(t, err, func() { e.printToken(t) })
		},
	}
	f := c.Flags()
	f.Var(&ttl, "expires", "how long the token is valid, such as 30m or 7d") // see renamedFlags
	f.StringVar(&q.Note, "note", "", "a note for rootctl token list; up to 64 bytes")
	f.IntVar(&q.Uses, "uses", 1, "how many machines may join with it")
	f.BoolVar(&q.SecondCluster, "second-cluster", false, "for the first server of a second, independent cluster")
	c.MarkFlagsMutuallyExclusive("uses", "second-cluster")
	return c
}

// createToken refuses the answer of an older rootd, which makes a token for one member whatever was asked.
func (e *env) createToken(ctx context.Context, q admin.TokenRequest) (*admin.NewToken, error) {
	if q.Uses == 1 {
		q.Uses = 0
	}
	t, err := e.rootd().CreateToken(ctx, q)
	if err == nil && (t.SecondCluster != q.SecondCluster || t.Uses < q.Uses) {
		_, _ = e.rootd().RevokeToken(ctx, t.ID) // nobody has seen its secret
		return nil, &userError{what: "this rootd knows neither --uses nor --second-cluster", hint: "upgrade the cluster first"}
	}
	return t, err
}

func (e *env) printToken(t *admin.NewToken) {
	uses, where := "", "the new machine (anybody who has this command can become a server)"
	switch {
	case t.SecondCluster:
		where = "the first machine of the second cluster (anybody who has this command gets the planet's signing key)"
	case t.Uses > 1:
		uses, where = count(t.Uses), "each new machine (anybody who has this command can become a server)"
	}
	e.fields(
		"token", t.ID,
		"expires", stamp(t.Expires)+", in "+span(t.Expires.Sub(e.now())),
		"uses", uses,
		"note", t.Note,
		"servers", strings.Join(t.Addresses, " "),
		"trusts", t.CA,
	)
	if onlyPrivate(t.Addresses) {
		e.printf("! only machines in the same private network can join with this token. For others, set cluster.address in " +
			"rootd.toml to the public address of this server, and restart rootd\n")
	}
	e.printf("\nOn %s:\n\n  sudo rootctl join %s\n\n", where, t.Text)
}

// onlyPrivate reports whether all addresses are IP addresses of a private network.
func onlyPrivate(addresses []string) bool {
	for _, address := range addresses {
		at, err := netip.ParseAddrPort(address)
		if err != nil || !at.Addr().IsGlobalUnicast() || datadir.IsPublic(at.Addr()) {
			return false
		}
	}
	return len(addresses) > 0
}

func newTokenList(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List join tokens",
		Long:    "list prints the join tokens without their secrets. Used and expired ones are deleted after a week.",
		Example: "  rootctl token list\n  rootctl token list -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := e.rootd().Tokens(cmd.Context())
			return e.print(append([]admin.Token{}, list...), err, func() {
				if len(list) == 0 {
					e.note("no tokens")
					return
				}
				for k, row := range rows(e, list, "ID", "STATE", "EXPIRES", "SERVER", "NOTE") {
					expires := "-"
					if k.State == admin.TokenOpen {
						expires = "in " + span(k.Expires.Sub(e.now()))
					}
					state, member := k.State, orDash(k.Member)
					if k.Uses > 1 && k.State == admin.TokenOpen {
						state = fmt.Sprintf("%s (%d of %d left)", state, k.UsesLeft, k.Uses)
					}
					if k.SecondCluster {
						member = "(second cluster)"
					}
					row(k.ID, state, expires, member, orDash(k.Note))
				}
			})
		},
	}
}

func newTokenRevoke(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "revoke ID",
		Short:   "Revoke a join token",
		Long:    "revoke makes a token unusable. A server that has already joined with it stays: see rootctl server remove.",
		Example: "  rootctl token revoke 44061b4921ac9027",
		ValidArgsFunction: complete(func(ctx context.Context, _ string) (out []string) {
			list, _ := e.rootd().Tokens(ctx)
			for _, t := range list {
				out = append(out, t.ID+"\t"+t.State+" "+t.Note)
			}
			return out
		}),
		RunE: func(cmd *cobra.Command, args []string) error {
			if strings.HasPrefix(args[0], "rootd-join-") {
				return usageError("this is the token itself; give its ID, see rootctl token list")
			}
			t, err := e.rootd().RevokeToken(cmd.Context(), args[0])
			return e.print(t, err, func() {
				e.printf("token %s is revoked\n", t.ID)
				if t.Member != "" {
					e.printf("server %s joined with it and stays; see rootctl server remove\n", t.Member)
				}
			})
		},
	}
}
