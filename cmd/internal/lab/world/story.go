package world

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/judge"
	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// tellStory runs the steps of the story, and judges its expectations.
func (tr *trial) tellStory() {
	for i, step := range tr.plan.Steps {
		a, err := tr.Prepare(tr.ctx, step.Lines...)
		tr.fleet.must(err)
		if len(step.Expectations) > 0 { // a look at the members changes the run, and the story of a seed must repeat it
			a.Expect = tr.observeStep(step.Expectations).unmet
		}
		tr.fleet.must(tr.Step(tr.ctx, i+1, "step", a))
	}
}

// observedStep is a step of a story, with what held when it began.
type observedStep struct {
	tr           *trial
	expectations []scenario.Expectation
	began        time.Time
	leaders      []*faults.Member // of each cluster
	terms        []uint64         // of each cluster
	rootPackets  []int            // of each node
	result       *judge.Step
}

func (tr *trial) observeStep(expectations []scenario.Expectation) *observedStep {
	o := &observedStep{tr: tr, expectations: expectations, began: time.Now()}
	for _, w := range tr.fleet.clusters() {
		o.leaders, o.terms = append(o.leaders, machines{tr}.Leader(w.name)), append(o.terms, w.highestTerm())
	}
	tr.Lock()
	defer tr.Unlock()
	for _, n := range tr.nodes {
		o.rootPackets = append(o.rootPackets, n.rootPackets)
	}
	return o
}

// unmet returns the expectations that do not hold at the end of the step, with what holds instead.
func (o *observedStep) unmet(result *judge.Step) (all []string) {
	o.result = result
	for _, e := range o.expectations {
		if err := o.check(e); err != nil {
			all = append(all, e.Line.Errorf("%v, but %w", e.Line, err).Error())
		}
	}
	return all
}

func (o *observedStep) check(e scenario.Expectation) error {
	args := e.Args
	switch e.Form {
	case scenario.AllServed:
		return o.checkServed(nil, args.Word(0))
	case scenario.Served:
		return o.checkServed(args[0], args.Word(1))
	case scenario.ResetFor:
		return o.checkReset(args.Word(0))
	case scenario.NoReset:
		return unless(len(o.result.Resets) == 0, "the resets were %v", o.result.Resets)
	case scenario.NoResetFor:
		return unless(o.result.Resets[args.Word(0)] == 0, "the resets were %v", o.result.Resets)
	case scenario.MeetsLimit:
		return o.checkLimit(args.Word(0), args.Word(1))
	case scenario.At:
		return o.forNodes(args[0], func(n *node) error { return o.checkServer(n, args[1]) })
	case scenario.Direct, scenario.Relayed:
		return o.forNodes(args[0], func(n *node) error { return checkPath(n, o.tr.node(args.Word(1)), e.Form == scenario.Direct) })
	case scenario.HasProblem:
		return o.checkProblem(args.Word(0))
	case scenario.NewLeader, scenario.LeaderStays:
		return o.checkLeader(args.Word(0), e.Form == scenario.LeaderStays)
	case scenario.Election:
		w := machines{o.tr}.cluster(args.Word(0))
		return unless(w.highestTerm() > o.terms[w.number], "the term is still %d", o.terms[w.number])
	case scenario.FewerPackets:
		return o.forNodes(args[0], func(n *node) error { return o.checkPackets(n, args.Word(1)) })
	}
	return errors.New("the world cannot judge that")
}

// unless returns an error unless something holds.
func unless(holds bool, format string, args ...any) error {
	if holds {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// forNodes returns the first error.
func (o *observedStep) forNodes(names []string, check func(*node) error) error {
	for _, name := range names {
		if err := check(o.tr.node(name)); err != nil {
			return err
		}
	}
	return nil
}

// checkServed checks the figures of some devices, or with nil all figures.
func (o *observedStep) checkServed(devices []string, within string) error {
	limit, _ := story.ParseTime(within) // the plan has checked it
	var judged []string
	var worst *judge.Figure
	for i, f := range o.result.Figures {
		isMeant := devices == nil || slices.ContainsFunc(f.Devices, func(name string) bool { return slices.Contains(devices, name) })
		if f.Kind == judge.Leak || !isMeant {
			continue
		}
		judged = append(judged, f.Devices...)
		if worst == nil || f.Seconds > worst.Seconds {
			worst = &o.result.Figures[i]
		}
	}
	for _, name := range devices {
		if !slices.Contains(judged, name) {
			return fmt.Errorf("no answer was owed to %s", name)
		}
	}
	if worst == nil {
		return errors.New("no answer was owed to any device")
	}
	return unless(worst.Seconds <= limit.Seconds(), "%s had no %s for %s s", worst.Who, worst.Kind, worst.Time())
}

// checkReset passes a reason that is switched off. The story must then fail by what the devices get, or it does not need the reason.
func (o *observedStep) checkReset(reason string) error {
	return unless(o.result.Resets[reason] > 0 || slices.Contains(o.tr.plan.Without, reason), "the resets were %v", o.result.Resets)
}

func (o *observedStep) checkLimit(name, over string) error {
	least, _ := story.ParseTime(over) // the plan has checked it
	longest := 0.0
	for _, f := range o.result.Figures {
		if f.Limit == name {
			longest = max(longest, f.Seconds)
		}
	}
	return unless(longest > least.Seconds(), "its longest outage was %.1f s. If the limit is gone, remove it with this story", longest)
}

func (o *observedStep) checkServer(n *node, words []string) error {
	servers, err := o.tr.Servers(words)
	present := machines{o.tr}.ServerOf(n.Device, "")
	if err != nil || present == nil {
		return cmp.Or(err, fmt.Errorf("%s has no server", n.Name))
	}
	return unless(slices.Contains(servers, present), "%s is at %s", n.Name, present.Name)
}

func checkPath(from, to *node, wantDirect bool) error {
	var at netip.AddrPort
	from.home.Inspect(func(c *client.Client, now int64) { at, _ = c.Route(to.home.Address(), now) })
	if !at.IsValid() {
		return unless(!wantDirect, "%s relays", from.Name)
	}
	return unless(wantDirect, "%s has a path to %v", from.Name, at)
}

func (o *observedStep) checkProblem(code string) error {
	var listed []string
	for _, s := range o.tr.servers {
		if l := s.host.running(); l != nil {
			for _, p := range l.Problems() {
				listed = append(listed, p.Code)
			}
		}
	}
	return unless(slices.Contains(listed, code), "the problems are %v", slices.Compact(slices.Sorted(slices.Values(listed))))
}

func (o *observedStep) checkLeader(cluster string, wantSame bool) error {
	ms := machines{o.tr}
	before, now := o.leaders[ms.cluster(cluster).number], ms.Leader(cluster)
	if now == nil {
		return errors.New("it has none")
	}
	return unless((now == before) == wantSame, "%s leads", now.Name)
}

func (w *world) highestTerm() (term uint64) {
	for _, h := range w.hosts {
		if l := h.running(); l != nil {
			term = max(term, l.Cluster.Replica.Stats().Term)
		}
	}
	return term
}

func (o *observedStep) checkPackets(n *node, under string) error {
	limit, _ := scenario.ParseNumber(under) // the plan has checked it
	o.tr.Lock()
	defer o.tr.Unlock()
	rate := float64(n.rootPackets-o.rootPackets[slices.Index(o.tr.nodes, n)]) / time.Since(o.began).Minutes()
	return unless(rate < limit, "%s has %.1f", n.Name, rate)
}
