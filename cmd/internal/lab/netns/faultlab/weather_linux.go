package faultlab

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/judge"
	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// endure runs the steps that next returns until it has no more, and then clears the weather. The clusters must not react to any of it.
func (l *lab) endure(ctx context.Context, next func() (weather []story.Line, more bool)) error {
	first, err := l.countReactions(ctx)
	if err != nil {
		return err
	}
	last := first
	defer func() { l.judgeCalm(last.since(first)) }() // also for a run that is interrupted
	for more := true; more; {
		var weather []story.Line
		weather, more = next()
		if !more {
			weather = []story.Line{story.Say("watch for", faults.Noticed)}
		}
		if err := l.playNext(ctx, l.part, append([]story.Line{story.Say("repair")}, weather...)...); err != nil {
			return err
		}
		now, err := l.countReactions(ctx)
		if err != nil {
			return err
		}
		if text := now.since(last).String(); text != "" {
			l.Printf("reactions: %s", text)
		}
		last = now
	}
	return nil
}

func (l *lab) judgeCalm(r reactions) {
	l.find(judge.None(l.part, "resets of all devices of a member", total(r.sweeps)))
	l.find(judge.None(l.part, "failovers", total(r.epochs)))
	l.find(judge.None(l.part, "elections", total(r.terms)))
	l.find(judge.None(l.part, "pings of direct pairs through a member", total(r.detours)))
	l.note("resets that reached a device", fmt.Sprint(total(r.resets)))
}

// endureOne holds one impairment for two minutes.
func (l *lab) endureOne(ctx context.Context, i faults.Impairment) error {
	l.note("weather", i.Line().String())
	done := false
	return l.endure(ctx, func() ([]story.Line, bool) {
		more := !done
		done = true
		return faults.WeatherLines(l.length(2*time.Minute, 30*time.Second), i), more
	})
}

func names(members ...*member) (all []string) {
	for _, m := range members {
		all = append(all, m.Name)
	}
	return all
}

// mates returns the other members of a member's cluster.
func (l *lab) mates(m *member) []*member {
	return slices.DeleteFunc(l.cluster(m.Cluster), func(other *member) bool { return other == m })
}

func (l *lab) lossToOtherCluster(ctx context.Context) error {
	m := l.busiest(l.placement(ctx), alice)
	return l.endureOne(ctx, faults.Impairment{From: names(m), To: names(l.cluster(bob)...), Loss: faults.WorstLoss})
}

func (l *lab) lossOneWay(ctx context.Context) error {
	leader, _, err := l.voters(ctx, alice)
	if err != nil {
		return err
	}
	return l.endureOne(ctx, faults.Impairment{From: names(leader), To: names(l.mates(leader)...), OneWay: true, Loss: faults.WorstLoss})
}

func (l *lab) longQueue(ctx context.Context) error {
	leader, others, err := l.voters(ctx, alice)
	if err != nil {
		return err
	}
	nearest := l.distances.byDistance(leader.Name, others)[0]
	return l.endureOne(ctx, faults.Impairment{From: names(leader), To: names(nearest), OneWay: true, Queue: faults.LongestQueue})
}

// randomWeather changes the weather every 20 to 90 s. It has up to three impairments at once, of which one may be a link that is down.
func (l *lab) randomWeather(ctx context.Context) error {
	l.awaitLeaders(ctx)
	began := time.Now()
	length := l.length(l.weatherFor, 2*time.Minute)
	defer func() { l.note("length", time.Since(began).Round(time.Second).String()) }()
	return l.endure(ctx, func() ([]story.Line, bool) {
		weather := l.RandomWeather()
		left := (length - time.Since(began)).Round(time.Second)
		return faults.WeatherLines(min(l.Between(20, 90), left), weather...), left > 0
	})
}
