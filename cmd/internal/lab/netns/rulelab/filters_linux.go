package rulelab

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/transport/admin"
)

// pair is a sender and a receiver.
type pair [2]*node

// trial is a case with one pair of clients. Each has a new network, because clients keep the tags and capabilities of others.
type trial struct {
	ruleCase
	pair
	network string
	taps    [2]*tap
}

// compareFilters runs each case with each pair, and fails if one of them differs from rootctl.
func (l *lab) compareFilters(ctx context.Context, pairs []pair) error {
	cases := make([]*ruleCase, l.cases)
	for i := range cases {
		cases[i] = randomCase(l.rand)
	}
	trials := make([][]*trial, len(pairs))
	differences := make([]int, len(pairs))
	g, ctx := errgroup.WithContext(ctx)
	for i, p := range pairs {
		for _, c := range cases {
			trials[i] = append(trials[i], &trial{ruleCase: *c, pair: p})
		}
		g.Go(func() (err error) {
			differences[i], err = l.runTrials(ctx, trials[i])
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for i, c := range cases {
		*c = trials[0][i].ruleCase
	}
	for i, p := range pairs {
		fmt.Fprintf(os.Stdout, "version %s: explain differs in %d of %d cases\n", p[0].Version, differences[i], len(cases))
	}
	err := save(l, "verdicts.jsonl", cases)
	if slices.Max(differences) > 0 {
		return errors.Join(err, errors.New("explain differs from the clients"))
	}
	return err
}

func (l *lab) runTrials(ctx context.Context, all []*trial) (differences int, err error) {
	const atOnce = 20 // clients need some seconds to subscribe to ARP, so they join several networks together
	for batch := range slices.Chunk(all, atOnce) {
		for _, t := range batch {
			if err := l.prepare(ctx, t); err != nil {
				return 0, err
			}
		}
		for _, t := range batch {
			if err := t.observe(ctx); err != nil {
				return 0, fmt.Errorf("%+v: %w", t.ruleCase, err)
			}
			first, later, err := l.explain(ctx, t)
			if err = errors.Join(err, t.callBoth(ctx, http.MethodDelete)); err != nil {
				return 0, err
			}
			if first != t.First || later != t.Later {
				differences++
				fmt.Fprintf(os.Stdout, "version %s: %+v\n  explain: first %s, later %s\n", t.pair[0].Version, t.ruleCase, first, later)
			}
		}
	}
	return differences, nil
}

// prepare creates the network of a trial, and makes the clients join it.
func (l *lab) prepare(ctx context.Context, t *trial) error {
	var n admin.Network
	subnet, from, to := "10.9.0.0/24", t.pair[0].Address, t.pair[1].Address
	if t.IPv6 {
		subnet = "fd00::/64"
	}
	if err := l.ctl(ctx, &n, "network", "create", fmt.Sprintf("%p", t), "--subnet", subnet); err != nil {
		return err
	}
	t.network = n.ID.String()
	for side := range t.taps {
		t.taps[side] = newTap(n.ID, t.pair[side].Address, side, t.IPv6)
	}
	rules := strings.NewReplacer("FROMMAC", t.taps[0].mac.String(), "TOMAC", t.taps[1].mac.String(), "FROM", from, "TO", to).Replace(t.Rules)
	file := filepath.Join(l.dir, t.network)
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		return err
	}
	commands := [][]string{
		{"rules", "set", t.network, file},
		{
			"device", "set", t.network, from, "--address", t.taps[0].ip.String(), "--tag", strings.Join(t.FromTags, " "),
			"--capability", strings.Join(t.Capabilities, " "),
		},
		{"device", "set", t.network, to, "--address", t.taps[1].ip.String(), "--tag", strings.Join(t.ToTags, " ")},
		{"device", "authorize", t.network, from, to},
	}
	if t.NoMulticast {
		commands = append(commands, []string{"set", t.network, "--multicast-limit", "0"})
	}
	for _, args := range commands {
		if err := l.ctl(ctx, nil, append([]string{"network"}, args...)...); err != nil {
			return err
		}
	}
	return t.callBoth(ctx, http.MethodPost)
}

func (t *trial) callBoth(ctx context.Context, method string) error {
	return errors.Join(t.pair[0].Call(ctx, method, "/network/"+t.network, "{}", nil), t.pair[1].Call(ctx, method, "/network/"+t.network, "{}", nil))
}

// observe sends the frames of a case before and after the sender has got the tags of the receiver.
func (t *trial) observe(ctx context.Context) (err error) {
	for side, client := range t.pair {
		err := retry(ctx, "join", func() error {
			var n struct{ Status, PortDeviceName string }
			if err := client.Call(ctx, http.MethodGet, "/network/"+t.network, "", &n); err != nil || n.Status != "OK" {
				return errors.Join(err, errors.New(n.Status))
			}
			return t.taps[side].open(n.PortDeviceName)
		})
		if err != nil {
			return err
		}
		defer t.taps[side].file.Close()
	}
	from, to := t.taps[0], t.taps[1]
	if !t.IPv6 && !t.NoMulticast {
		if err := from.reach(ctx, to, "arp"); err != nil {
			return err
		}
	}
	if t.First, err = from.try(ctx, to, t.Frames); err != nil {
		return err
	}
	if err := to.reach(ctx, from, "icmp"); err != nil {
		return err
	}
	t.Later, err = from.try(ctx, to, t.Frames)
	return err
}

// explain returns the verdicts of rootctl, in the form of [ruleCase].
func (l *lab) explain(ctx context.Context, t *trial) (first, later string, err error) {
	var verdicts []admin.RuleVerdict
	err = l.ctl(ctx, &verdicts, append([]string{"network", "rules", "explain", t.network, t.pair[0].Address, t.pair[1].Address}, t.Frames...)...)
	for _, v := range verdicts {
		first, later = first+digit(v.Passes != v.FirstDiffers), later+digit(v.Passes)
	}
	return first, later, err
}

func digit(passes bool) string {
	if passes {
		return "1"
	}
	return "0"
}
