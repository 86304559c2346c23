package faultlab

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/judge"
	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// part is one measurement on the globe.
type part struct {
	name  string
	about string
	run   func(*lab, context.Context) error
}

// parts run in this order, whatever the order on the command line.
var parts = []part{
	{"joins", "twelve members join one after the other, under pings", (*lab).joinUnderPings},
	{"steering", "how near devices get to their best members, a relayed ping, and the leaders", (*lab).watchSteering},
	{"idle", "bytes, wake-ups and CPU time of members while no device has traffic", (*lab).watchIdle},
	{"loss", "30 % loss between one member and the other cluster", (*lab).lossToOtherCluster},
	{"one-way", "30 % loss of what a leader sends to its cluster", (*lab).lossOneWay},
	{"queue", "a queue of 2 s between a leader and its nearest member", (*lab).longQueue},
	{"weather", "random loss up to 30 %, queues, and single links that are down", (*lab).randomWeather},
	{"kill", "the member with the most devices is killed, and returns", (*lab).killBusiest},
	{"continent", "Asia and Australia are cut off", (*lab).cutOffContinent},
	{"upgrade", "Alice is upgraded to -next, and Bob follows", (*lab).upgradeBoth},
	{"restore", "all machines of Alice are lost, and she is restored from Bob", (*lab).restoreAlice},
}

// partGroups are names for several parts.
var partGroups = map[string]string{"goals": "steering,idle,loss,kill", "jobs": "joins,upgrade,restore"}

// chooseParts returns the names of the parts that a list of parts and groups stands for, in the order in which they run.
func chooseParts(list string) (chosen []string, err error) {
	var names []string
	for name := range strings.SplitSeq(list, ",") {
		if group, found := partGroups[name]; found {
			names = append(names, strings.Split(group, ",")...)
			continue
		}
		if !slices.ContainsFunc(parts, func(p part) bool { return p.name == name }) {
			return nil, fmt.Errorf("the globe has no part %q", name)
		}
		names = append(names, name)
	}
	for _, p := range parts {
		if slices.Contains(names, p.name) {
			chosen = append(chosen, p.name)
		}
	}
	return chosen, nil
}

func (o *options) onGlobe() bool         { return len(o.parts) > 0 }
func (o *options) runs(part string) bool { return slices.Contains(o.parts, part) }

// length returns how long a part lasts.
func (o *options) length(full, short time.Duration) time.Duration {
	if o.short {
		return short
	}
	return full
}

// runGlobe starts the clusters and the devices, and runs the chosen parts.
func (l *lab) runGlobe(ctx context.Context) error {
	if err := l.startGlobe(ctx); err != nil {
		return fmt.Errorf("set-up: %w", err)
	}
	for _, p := range parts {
		if !l.runs(p.name) {
			continue
		}
		l.part = p.name
		if err := p.run(l, ctx); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		l.note("load of the machine at the end", loadAverage())
	}
	return nil
}

func (l *lab) startGlobe(ctx context.Context) (err error) {
	if l.runs("joins") {
		err = l.addToCluster(ctx, l.members[0])
	} else {
		err = l.foundClusters(ctx)
	}
	if err != nil {
		return err
	}
	if err := l.createNetworks(ctx); err != nil {
		return err
	}
	if err := l.startDevices(ctx); err != nil {
		return err
	}
	if l.parts[0] == "steering" {
		return nil // it measures from the first second
	}
	return l.awaitDevices(ctx)
}

// find records a finding of the present part.
func (l *lab) find(f judge.Finding) {
	f.Part = l.part
	l.result.Findings = append(l.result.Findings, f)
	l.Printf("%s: %s: %s", f.Part, f.What, f.Result)
}

// note records a figure that has no goal.
func (l *lab) note(what, result string) { l.find(judge.Finding{What: what, Result: result}) }

// nextStep runs an action as a step with a number of its own.
func (l *lab) nextStep(ctx context.Context, name string, a faults.Action) error {
	return l.Step(ctx, len(l.Steps)+1, name, a)
}

// loadAverage returns the load of the last minute, with which all times have to be read.
func loadAverage() string {
	text, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "unknown"
	}
	load, _, _ := strings.Cut(string(text), " ")
	return load
}

func writeFindings(w io.Writer, results []result) {
	for _, r := range results {
		if len(r.Findings) > 0 {
			fmt.Fprintf(w, "\nseed %d, positions: %s\n", r.Seed, r.Positions)
			judge.WriteFindings(w, r.Findings)
		}
	}
}

// playNext runs some statements as the next step.
func (l *lab) playNext(ctx context.Context, name string, lines ...story.Line) error {
	return l.Play(ctx, len(l.Steps)+1, name, lines...)
}
