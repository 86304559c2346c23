package main

import (
	"context"
	"net/netip"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
)

func newToken(e *env) *cobra.Command {
	return group("token", "Create, list and revoke join tokens",
		"A join token lets one machine join the cluster. It works once and expires. The cluster stores only a hash of its secret.",
		newTokenCreate(e), newTokenList(e), newTokenRevoke(e))
}

func newTokenCreate(e *env) *cobra.Command {
	var life time.Duration
	var note string
	c := &cobra.Command{
		Use:   "create",
		Short: "Create a join token and print the command for the new machine",
		Long: "create prints a token for one machine. Anybody who has it can become a member and receives the root's identity. " +
			"Send it over a channel that you trust, and revoke it if it leaks.",
		Example: "  rootctl token create\n  rootctl token create --expires 1h --note ams1\n  rootctl token create -o json | jq -r .token | ssh ams1 rootctl join -",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if life < time.Minute || life > 30*24*time.Hour {
				return usageError("--expires %s: between 1m and 720h", life)
			}
			if len(note) > 64 {
				return usageError("--note: at most 64 bytes")
			}
			t, err := e.rootd().CreateToken(cmd.Context(), admin.TokenRequest{Life: int64(life / time.Second), Note: note})
			return e.print(t, err, func() {
				e.fields(
					"token", t.ID,
					"expires", stamp(t.Expires)+", in "+span(t.Expires.Sub(e.now())),
					"note", t.Note,
					"dials", strings.Join(t.Addresses, " "),
					"trusts", t.CA,
				)
				if onlyPrivate(t.Addresses) {
					e.printf("! only machines in the same private network can join with this token. For others, set cluster.address in " +
						"rootd.toml to the public address of this member, and restart rootd\n")
				}
				name := "NAME"
				if join.ValidName(note) {
					name = note
				}
				e.printf("\nOn the new machine, with its public address (anybody who has this line can become a member):\n\n"+
					"  sudo rootctl join %s --name %s --endpoint PUBLIC-IP:9993\n\n", t.Text, name)
			})
		},
	}
	c.Flags().DurationVar(&life, "expires", 24*time.Hour, "how long the token is valid")
	c.Flags().StringVar(&note, "note", "", "a note for rootctl token list, such as the name of the new member; up to 64 bytes")
	return c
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
				for k, row := range rows(e, list, "ID", "STATE", "EXPIRES", "MEMBER", "NOTE") {
					expires := "-"
					if k.State == admin.TokenOpen {
						expires = "in " + span(k.Expires.Sub(e.now()))
					}
					row(k.ID, k.State, expires, orDash(k.Member), orDash(k.Note))
				}
			})
		},
	}
}

func newTokenRevoke(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "revoke ID",
		Short:   "Revoke a join token",
		Long:    "revoke makes a token unusable. A member that has already joined with it stays: see rootctl member remove.",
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
					e.printf("member %s joined with it and stays; see rootctl member remove\n", t.Member)
				}
			})
		},
	}
}
