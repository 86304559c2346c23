package rootctl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func newPeer(e *env) *cobra.Command {
	return group("device", "List and show the devices that use the root",
		"These are all devices that the root knows, in a network or not. For those of one network, use rootctl network device.",
		newPeerList(e), newPeerShow(e), newPeerTop(e), newPeerImport(e))
}

func newPeerList(e *env) *cobra.Command {
	var f admin.PeerFilter
	c := &cobra.Command{
		Use:   "list",
		Short: "List devices",
		Long: "list prints all devices in the log, in no particular order.\n\n" +
			"PLANET is current, old or unknown, by the device's last HELLO. STATE is confirmed (it answered a challenge on its path), " +
			"elsewhere (another server serves it), unconfirmed (it has not answered yet), silent (it has stopped answering), " +
			"unknown (its server does not answer) or log (it has not been seen lately). " +
			"It adds cloned if two machines use the identity. " +
			"The addresses are the present ones, from the server that serves the device. With -o json, the output is one array.",
		Example: "  rootctl device list\n  rootctl device list --prefix 8a --limit 20\n" +
			"  rootctl device list --server ams -o json | jq length",
		RunE: func(cmd *cobra.Command, _ []string) error { return peerList(cmd.Context(), e, f) },
	}
	c.Flags().StringVar(&f.Prefix, "prefix", "", "only addresses that begin with these hexadecimal digits")
	c.Flags().StringVar(&f.Member, "server", "", "only devices attached to this server")
	c.Flags().IntVar(&f.Limit, "limit", 0, "list at most this many devices; 0: all")
	c.Flags().BoolVar(&f.Unconfirmed, "unconfirmed", false, "only devices that no server serves on a confirmed path")
	return c
}

func peerList(ctx context.Context, e *env, f admin.PeerFilter) error {
	if f.Limit < 0 {
		return usageError("--limit %d: must not be negative", f.Limit)
	}
	if e.output == "json" { // one array, printed as it arrives
		separator, end := "[", "[]\n"
		err := e.rootd().Peers(ctx, f, func(p *admin.Peer) error {
			b, err := json.Marshal(p)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(e.stdout, "%s\n  %s", separator, b)
			separator, end = ",", "\n]\n"
			return err
		})
		if err == nil {
			e.printf("%s", end)
		}
		return err
	}
	n, t := 0, newTable(e.stdout, "ADDRESS", "VERSION", "SERVER", "IPV4", "IPV6", "LAST SEEN", "PLANET", "STATE")
	var clones cloneNotes
	defer clones.print(e)
	err := e.rootd().Peers(ctx, f, func(p *admin.Peer) error {
		n++
		clones.add(p.Address, p.CloneSources)
		t.row(p.Address.String(), orDash(p.Version), orDash(members(p)), endpointOf(p, "v4"), endpointOf(p, "v6"),
			ago(e.now(), p.LastSeen), planetWord(p), withClones(stateWord(p), p.CloneSources))
		return nil
	})
	if n > 0 {
		t.flush()
	} else if err == nil {
		e.note("no devices")
	}
	return err
}

func newPeerShow(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "show ADDRESS",
		Short:             "Show one device: identity, paths, planet, last resets",
		Example:           "  rootctl device show 8056c2e21c\n  rootctl device show 8056c2e21c -o json",
		RunE:              func(cmd *cobra.Command, args []string) error { return peerShow(cmd.Context(), e, args[0]) },
		ValidArgsFunction: complete(e.peerAddresses),
	}
}

func (e *env) peerAddresses(ctx context.Context, typed string) (out []string) {
	_ = e.rootd().Peers(ctx, admin.PeerFilter{Prefix: typed, Limit: 50}, func(p *admin.Peer) error {
		out = append(out, p.Address.String())
		return nil
	})
	return out
}

func peerShow(ctx context.Context, e *env, text string) error {
	text, _, _ = strings.Cut(text, ":") // accepts a whole identity, too
	a, err := vl1.ParseAddress(text)
	if err != nil {
		return &userError{err: err, usage: true}
	}
	p, err := e.rootd().Peer(ctx, a)
	if errors.Is(err, admin.ErrNotFound) && hintOf(err) == "" {
		return &userError{err: err, hint: "it has not contacted this root: check its planet file, and run rootctl doctor on the device"}
	}
	return e.print(p, err, func() {
		planet := planetWord(p)
		if p.Planet != 0 {
			planet += ", of " + stamp(time.UnixMilli(int64(p.Planet)))
		}
		e.fields(
			"address", p.Address.String(),
			"identity", p.Identity,
			"version", fmt.Sprintf("%s, protocol %d", orDash(p.Version), p.Protocol),
			"last seen", ago(e.now(), p.LastSeen),
			"planet", planet,
			"state", withClones(stateWord(p), p.CloneSources),
			"NAT", natText(p.NAT),
		)
		defer e.printResets(p.Resets)
		defer e.printPredictions(p.NAT)
		var clones cloneNotes
		clones.add(p.Address, p.CloneSources)
		defer clones.print(e)
		if len(p.Paths) == 0 {
			e.printf("no paths\n")
			return
		}
		e.printf("\n")
		for path, row := range rows(e, p.Paths, "FAMILY", "ENDPOINT", "SERVER", "ATTACHED", "CONFIRMED", "LIVE", "LAST RECEIVED", "RTT") {
			endpoint, last, rtt := "-", "-", "-"
			if path.Endpoint.IsValid() {
				endpoint = path.Endpoint.String()
			}
			if path.TCP {
				endpoint += " (TCP)"
			}
			if !path.LastReceived.IsZero() {
				last = ago(e.now(), path.LastReceived)
			}
			if path.RTTMillis > 0 {
				rtt = fmt.Sprintf("%.1f ms", path.RTTMillis)
			}
			row(path.Family, endpoint, orDash(path.Member), yesNo(path.Attached), yesNo(path.Confirmed), yesNo(path.Live), last, rtt)
		}
	})
}

func natText(n *admin.NAT) string {
	if n == nil {
		return ""
	}
	return n.Text()
}

func (e *env) printPredictions(n *admin.NAT) {
	if n == nil || len(n.Predictions) == 0 {
		return
	}
	e.printf("\n")
	for p, row := range rows(e, n.Predictions, "PEER", "OUTCOME", "DETAIL") {
		row(p.Partner.String(), p.Outcome, p.Text())
	}
}

func (e *env) printResets(resets []admin.Reset) {
	if len(resets) == 0 {
		return
	}
	e.printf("\n")
	for r, row := range rows(e, resets, "RESET", "SERVER", "SENT", "REASON", "DETAIL") {
		row(ago(e.now(), r.At), r.Member, yesNo(r.Sent), r.Reason, r.Detail)
	}
}

func members(p *admin.Peer) string {
	var names []string
	for _, path := range p.Paths {
		if path.Attached && path.Member != "" && !slices.Contains(names, path.Member) {
			names = append(names, path.Member)
		}
	}
	return strings.Join(names, "/")
}

// endpointOf returns the endpoint in a family. rootd lists the present path first.
func endpointOf(p *admin.Peer, family string) string {
	for _, path := range p.Paths {
		if path.Family == family && path.Endpoint.IsValid() {
			return path.Endpoint.String()
		}
	}
	return "-"
}

func planetWord(p *admin.Peer) string {
	switch {
	case p.OnPlanet:
		return "current"
	case p.Planet != 0:
		return "old"
	}
	return "unknown"
}

func stateWord(p *admin.Peer) string {
	switch {
	case p.State != "": // older members do not send it
		return p.State
	case p.Confirmed:
		return admin.PeerConfirmed
	case p.Session:
		return admin.PeerUnconfirmed
	}
	return admin.PeerInLog
}
