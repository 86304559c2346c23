package faultlab

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

// reactions counts what the clusters have done about trouble, real or supposed.
type reactions struct {
	sweeps  map[string]int // by member: resets of all its devices
	epochs  map[string]int // by member; each new one is a failover
	terms   map[string]int // by cluster; each new one is an election
	resets  map[string]int // by device, as seen in its packets
	detours map[string]int // by device with a direct path: pings and answers that it has sent through a member
}

// countReactions reads the counters of the living members, and those of the internet.
func (l *lab) countReactions(ctx context.Context) (reactions, error) {
	r := reactions{
		sweeps: map[string]int{}, epochs: map[string]int{}, terms: map[string]int{}, resets: map[string]int{}, detours: map[string]int{},
	}
	for _, m := range l.living(l.members) {
		if err := faults.Retry(ctx, 30*time.Second, func() error { return r.addMember(ctx, m) }); err != nil {
			return r, fmt.Errorf("read the counters of %s: %w", m.Name, err)
		}
	}
	for _, cluster := range []string{alice, bob} {
		if err := faults.Retry(ctx, 30*time.Second, func() error { return l.addEpochs(ctx, cluster, r.epochs) }); err != nil {
			return r, fmt.Errorf("list the members of %s: %w", cluster, err)
		}
	}
	l.Lock()
	defer l.Unlock()
	for _, d := range l.devices {
		r.resets[d.Name] = d.traffic.resets
		if !isRelayed(d) {
			r.detours[d.Name] = d.traffic.relayedPings
		}
	}
	return r, nil
}

func (r *reactions) addMember(ctx context.Context, m *member) error {
	values, err := m.metrics(ctx, "rootd_sweeps_total", "rootd_log_term")
	if err != nil {
		return err
	}
	r.sweeps[m.Name] = values[0]
	r.terms[m.Cluster] = max(r.terms[m.Cluster], values[1])
	return nil
}

func (l *lab) addEpochs(ctx context.Context, cluster string, epochs map[string]int) error {
	list, err := l.memberList(ctx, cluster)
	if err != nil {
		return err
	}
	for _, listed := range list.Members {
		epochs[listed.Name] = int(listed.Epoch)
	}
	return nil
}

// since returns the counts that have grown.
func (r reactions) since(before reactions) reactions {
	growth := func(now, then map[string]int) map[string]int {
		grown := map[string]int{}
		for name, count := range now {
			if count > then[name] {
				grown[name] = count - then[name]
			}
		}
		return grown
	}
	return reactions{
		sweeps: growth(r.sweeps, before.sweeps), epochs: growth(r.epochs, before.epochs), terms: growth(r.terms, before.terms),
		resets: growth(r.resets, before.resets), detours: growth(r.detours, before.detours),
	}
}

func total(counts map[string]int) (sum int) {
	for _, count := range counts {
		sum += count
	}
	return sum
}

// String returns "" if there are no reactions.
func (r reactions) String() string {
	var texts []string
	add := func(what string, counts map[string]int) {
		if len(counts) == 0 {
			return
		}
		for _, name := range slices.Sorted(maps.Keys(counts)) {
			what += fmt.Sprintf(" %s:%d", name, counts[name])
		}
		texts = append(texts, what)
	}
	add("resets of all at", r.sweeps)
	add("failovers of", r.epochs)
	add("elections in", r.terms)
	add("resets of", r.resets)
	add("relayed pings of", r.detours)
	return strings.Join(texts, "; ")
}
