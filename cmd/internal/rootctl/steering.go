package rootctl

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

func newRTT(e *env) *cobra.Command {
	var f admin.RTTFilter
	c := &cobra.Command{
		Use:   "rtt [PREFIX|IP]",
		Short: "List measured round trips to the networks of devices",
		Long: "rtt prints the round trips between servers and networks of devices: " +
			"IPv4 /24 and IPv6 /48, and the /16 and /32 around them. " +
			"Each row is a server's last measurement of a device in that network.",
		Example: "  rootctl rtt\n  rootctl rtt 203.0.113.7\n  rootctl rtt 203.0.113.0/24 --server ams -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.Limit < 0 {
				return usageError("--limit %d: must not be negative", f.Limit)
			}
			if len(args) > 0 {
				var err error
				if f.Within, err = parseWithin(args[0]); err != nil {
					return err
				}
			}
			r, err := e.rootd().RoundTrips(cmd.Context(), f)
			return e.print(r, err, func() {
				if len(r.Rows) == 0 {
					e.note("no round trips, of %s in the log", count(r.Total))
					return
				}
				for x, row := range rows(e, r.Rows, "AREA", "SERVER", "RTT", "DEVIATION", "SAMPLES", "MEASURED") {
					row(x.Area.String(), x.Member, ms(x.RTT), ms(x.Dev), fmt.Sprint(x.Samples), ago(e.now(), x.At))
				}
				if r.More {
					e.note("the list is cut off: raise --limit or give a prefix")
				}
			})
		},
	}
	c.Flags().StringVar(&f.Member, "server", "", "only measurements of this server")
	c.Flags().IntVar(&f.Limit, "limit", 0, "list at most this many rows; 0: 1000")
	return c
}

func parseWithin(text string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(text); err == nil {
		a = a.Unmap()
		return netip.PrefixFrom(a, a.BitLen()), nil
	}
	p, err := netip.ParsePrefix(text)
	if err != nil {
		return p, usageError("%q is neither a prefix such as 203.0.113.0/24 nor an IP address", text)
	}
	return p, nil
}

func newSteering(e *env) *cobra.Command {
	return group("steering", "Compare the steering rules with other ones", "", newSteeringShadow(e))
}

func newSteeringShadow(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "shadow",
		Short: "Count where other rules would decide differently",
		Long: "shadow counts the decisions of the servers since their start, and what the rules in the setting steering_shadow would have decided instead. " +
			"Use it to test rules before you apply them.\n\nMORE: the other rules would have moved a device that stayed. FEWER: they would have kept a device that was moved. " +
			"ELSEWHERE: they would have chosen another server.",
		Example: "  rootctl config set steering_shadow \"margin=20ms margin_percent=20\"\n  rootctl steering shadow\n  rootctl config set steering_shadow default",
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := e.rootd().SteeringStats(cmd.Context())
			return e.print(s, err, func() {
				e.fields("steering", s.Steering, "other rules", cmp.Or(s.Rules, "none: rootctl config set steering_shadow \"margin=20ms\""))
				e.printf("\n")
				s.Total.Member = "all"
				for d, row := range rows(e, append(s.Members, s.Total), "SERVER", "DECISIONS", "MOVES", "HELD", "SAME", "MORE", "FEWER", "ELSEWHERE") {
					if d.Error != "" {
						row(d.Member, d.Error)
						continue
					}
					row(d.Member, count(d.Decisions), count(d.Moves), count(d.Held), count(d.Same), count(d.More), count(d.Fewer), count(d.Elsewhere))
				}
			})
		},
	}
}

func newExplain(e *env) *cobra.Command {
	var member string
	c := &cobra.Command{
		Use:   "explain DEVICE|IP",
		Short: "Show which server is best for a device, and why",
		Long: "explain prints the calculation that steers a device: the cost of each server, the best one, the gain that a move needs, and the pause after the last move. " +
			"It also names the measurements that are still missing. With an IP address, explain shows it for a new device at that address." +
			"\n\nCOST = (MEASURED, or ACCESS + DISTANCE) * 100 / WEIGHT + LOAD, in ms of round trip.",
		Example: "  rootctl explain 8056c2e21c\n  rootctl explain 203.0.113.7\n  rootctl explain 8056c2e21c --server nyc -o json",
		Args:    wantArgs("DEVICE|IP"),
		RunE: func(cmd *cobra.Command, args []string) error {
			x, err := e.rootd().Explain(cmd.Context(), args[0], member)
			return e.print(x, err, func() {
				for i := range x.Families {
					if i > 0 {
						e.printf("\n")
					}
					explainFamily(e, x, &x.Families[i])
				}
			})
		},
		ValidArgsFunction: complete(e.peerAddresses),
	}
	c.Flags().StringVar(&member, "server", "", "calculate as if the device were attached to this server")
	return c
}

func explainFamily(e *env, x *admin.Explanations, f *admin.Explanation) {
	position := "unknown"
	if f.Position != "" {
		position = fmt.Sprintf("%s, within %d km", f.Position, f.RadiusKm)
	}
	decision := "stay: " + f.Reason
	if f.Target != "" {
		decision = fmt.Sprintf("hand off to %s: %s", f.Target, f.Reason)
	}
	rest := "over"
	if f.Rest > 0 {
		rest = fmt.Sprintf("for %s more", span(seconds(int64(f.Rest))))
	}
	leftOut := ""
	if f.Failed != "" {
		leftOut = fmt.Sprintf("%s for %s more, because a handoff to it failed", f.Failed, span(seconds(int64(f.FailedRest))))
	}
	shadow := ""
	if s := f.Shadow; s != nil && s.Target != "" {
		shadow = fmt.Sprintf("would hand off to %s: %s", s.Target, s.Reason)
	} else if s != nil {
		shadow = "would stay: " + s.Reason
	}
	e.fields(
		"device", x.Who,
		"address", fmt.Sprintf("%s (%s)", f.Address, f.Family),
		"position", position,
		"client", f.Software,
		"server", orDash(f.Member),
		"decision", decision,
		"waits for", awaitedText(e, f),
		"gain", gainText(f),
		"rest", fmt.Sprintf("%s; %s left", rest, plural(f.MovesLeft, "move", "moves")),
		"last handoff", handoffText(e, &f.Handoff),
		"left out", leftOut,
		"steering", x.Steering,
		"shadow", shadow,
		"log index", count(x.Index),
	)
	e.printf("\n")
	for c, row := range rows(e, f.Costs, "SERVER", "COST", "MEASURED", "ACCESS", "DISTANCE", "KM", "WEIGHT", "LOAD", "") {
		km, distance, measured := "-", "-", "-"
		if c.Km >= 0 {
			km = count(c.Km)
		}
		if c.Distance != nil {
			distance = ms(*c.Distance)
		}
		if c.Measured != nil {
			wide := map[bool]string{true: ", wide"}[c.Wide]
			measured = fmt.Sprintf("%s ±%s (%d%s)", ms(*c.Measured), ms(c.Dev), c.Samples, wide)
		}
		var words []string
		if c.Member == f.Member {
			words = append(words, "here")
		}
		if c.Member == f.Best {
			words = append(words, "best")
		}
		if c.Out != "" {
			words = append(words, "out: "+c.Out)
		}
		cost, access := ms(c.Cost), ms(c.Access)
		if c.Unknown {
			cost, access = "unknown", "-"
		}
		row(c.Member, cost, measured, access, distance, km, fmt.Sprintf("%d%%", c.Weight), ms(c.Load), strings.Join(words, ", "))
	}
}

// awaitedText names the measurements that are missing, and when they are taken.
func awaitedText(e *env, f *admin.Explanation) string {
	what := "a measurement"
	if len(f.Awaited) > 0 {
		what += " by " + strings.Join(f.Awaited, ", ")
	}
	switch {
	case f.Measuring:
		return what + ", which is running"
	case !f.Retry.IsZero():
		return fmt.Sprintf("%s; the last one failed, and the next begins in %s", what, span(max(time.Second, f.Retry.Sub(e.now()))))
	case len(f.Awaited) > 0:
		return what + ", which has not begun"
	}
	return ""
}

func gainText(f *admin.Explanation) string {
	if f.Member == "" {
		return ""
	}
	if f.Best == "" || slices.ContainsFunc(f.Costs, func(c admin.Cost) bool { return c.Member == f.Member && c.Unknown }) {
		return "unknown"
	}
	n := &f.Need
	terms := []string{"margin " + ms(n.Margin), "percent " + ms(n.Percent)}
	if n.Deviation > 0 {
		terms = append(terms, "deviation "+ms(n.Deviation))
	}
	if n.Radius > 0 {
		terms = append(terms, "radius "+ms(n.Radius))
	}
	if n.Back > 0 {
		terms = append(terms, "return to the last server "+ms(n.Back))
	}
	return fmt.Sprintf("%s of %s needed: the greatest of %s, and %s to spread devices", ms(f.Gain), ms(n.Total), strings.Join(terms, ", "), ms(n.Spread))
}

func handoffText(e *env, h *admin.HandoffHistory) string {
	if h.At.IsZero() {
		return "never"
	}
	text := ago(e.now(), h.At)
	if h.UnderWay != "" {
		text += fmt.Sprintf(", from %s to %s, under way", orDash(h.From), h.UnderWay)
	}
	if h.Fails > 0 {
		text += fmt.Sprintf(", %d failed in a row", h.Fails)
	}
	if !h.Since.IsZero() {
		text += "; attached since " + ago(e.now(), h.Since)
	}
	return text
}
