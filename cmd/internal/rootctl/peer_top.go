package rootctl

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
)

func newPeerTop(e *env) *cobra.Command {
	var q admin.RelayTrafficQuery
	var lasts time.Duration
	c := &cobra.Command{
		Use:   "top",
		Short: "Show which devices cause the relayed traffic",
		Long: "top counts for some seconds what all servers relay, and lists the busiest pairs of devices. " +
			"Direct traffic passes no server, and is not counted. rootctl network why shows why two devices are relayed.",
		Example: "  rootctl device top\n  rootctl device top --for 10s --limit 5 -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if lasts < time.Second || q.Limit < 1 {
				return usageError("--for must be at least 1s, and --limit at least 1")
			}
			q.Seconds = int(lasts / time.Second)
			line := e.newStatusLine()
			line.count("counting for %s", span(lasts))
			traffic, err := e.rootd().RelayTraffic(cmd.Context(), &q)
			line.done()
			return e.print(traffic, err, func() { e.printRelayTraffic(traffic) })
		},
	}
	durationVar(c.Flags(), &lasts, "for", 3*time.Second, "how long to count, at most 20s")
	c.Flags().IntVar(&q.Limit, "limit", 20, "list at most this many pairs")
	return c
}

func (e *env) printRelayTraffic(t *admin.RelayTraffic) {
	lasted := time.Duration(t.Seconds) * time.Second
	if len(t.Pairs) > 0 {
		for p, row := range rows(e, t.Pairs, "FROM", "TO", "NETWORK", "SERVER", "RATE", "SHARE") {
			row(cmp.Or(p.FromName, p.From.String()), cmp.Or(p.ToName, p.To.String()), orDash(p.Network), p.Member,
				throughput(int64(p.Bytes), lasted), fmt.Sprintf("%d %%", 100*p.Bytes/t.Bytes))
		}
	}
	e.printf("relayed in all: %s\n", throughput(int64(t.Bytes), lasted))
	if len(t.Unasked) > 0 {
		e.note("warning: not counted, because they do not answer or run an older version: %s", human.ListOf(t.Unasked, len(t.Unasked)))
	}
}
