package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

const (
	worstLoss    = 0.3
	longestQueue = 2 * time.Second
	// queueGrowth is the delay that a queue gains in each second, until it is full.
	queueGrowth = 0.25
)

// impairment makes the links from some machines to others worse. No machine fails by it.
type impairment struct {
	from, to []string // nil: all machines
	oneWay   bool
	loss     float64
	queue    time.Duration
	began    time.Time
}

func (i *impairment) affects(from, to string) bool {
	has := func(names []string, name string) bool { return names == nil || slices.Contains(names, name) }
	return has(i.from, from) && has(i.to, to) || !i.oneWay && has(i.from, to) && has(i.to, from)
}

func (i *impairment) String() string {
	what := fmt.Sprintf("%.0f %% loss", 100*i.loss)
	if i.queue > 0 {
		what = fmt.Sprintf("a queue of %v", i.queue)
	}
	others := "all"
	if i.to != nil {
		others = strings.Join(i.to, ", ")
	}
	if i.oneWay {
		return fmt.Sprintf("%s from %s to %s", what, strings.Join(i.from, ", "), others)
	}
	return fmt.Sprintf("%s between %s and %s", what, strings.Join(i.from, ", "), others)
}

// impair returns the probability that a packet is lost, and its time in queues. Of several impairments, the worst counts.
func impair(weather []impairment, from, to string, now time.Time) (loss float64, queued time.Duration) {
	for i := range weather {
		if w := &weather[i]; w.affects(from, to) {
			loss = max(loss, w.loss)
			queued = max(queued, min(w.queue, time.Duration(queueGrowth*float64(now.Sub(w.began)))))
		}
	}
	return loss, queued
}

// crossGlobe adds the distance and the weather to a packet, and reports whether it arrives. The caller holds l.mu.
func (l *lab) crossGlobe(p *internet.Packet) bool {
	loss, queued := impair(l.weather, p.From.Name, p.To.Name, time.Now())
	p.Delay += l.distances.roundTrip(p.From.Name, p.To.Name)/2 + queued
	return loss == 0 || l.losses.Float64() >= loss
}

// setWeather returns the action that replaces the weather, and holds it for a time.
func (l *lab) setWeather(hold time.Duration, weather ...impairment) action {
	var texts []string
	for i := range weather {
		texts = append(texts, weather[i].String())
	}
	what := "clear"
	if len(texts) > 0 {
		what = fmt.Sprintf("%s, for %v", strings.Join(texts, "; "), hold)
	}
	return action{what: what, hold: hold, timed: len(weather) > 0, do: func() error {
		for i := range weather {
			weather[i].began = time.Now()
		}
		l.change(func() { l.weather = weather })
		return nil
	}}
}

// endure runs the actions that next returns until it has no more, and then clears the weather. The clusters must not react to any of it.
func (l *lab) endure(ctx context.Context, next func() (a action, more bool)) error {
	first, err := l.countReactions(ctx)
	if err != nil {
		return err
	}
	last := first
	defer func() { l.judgeCalm(last.since(first)) }() // also for a run that is interrupted
	for more := true; more; {
		var a action
		a, more = next()
		if !more {
			a = l.setWeather(noticed)
		}
		if err := l.nextStep(ctx, l.part, a); err != nil {
			return err
		}
		now, err := l.countReactions(ctx)
		if err != nil {
			return err
		}
		if text := now.since(last).String(); text != "" {
			l.printf("reactions: %s", text)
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
func (l *lab) endureOne(ctx context.Context, i impairment) error {
	l.note("weather", i.String())
	done := false
	return l.endure(ctx, func() (action, bool) {
		more := !done
		done = true
		return l.setWeather(l.length(2*time.Minute, 30*time.Second), i), more
	})
}

func names(members ...*member) (all []string) {
	for _, m := range members {
		all = append(all, m.name)
	}
	return all
}

func otherCluster(m *member) string {
	if m.cluster == alice {
		return bob
	}
	return alice
}

// mates returns the other members of a member's cluster.
func (l *lab) mates(m *member) []*member {
	return slices.DeleteFunc(l.cluster(m.cluster), func(other *member) bool { return other == m })
}

func (l *lab) lossToOtherCluster(ctx context.Context) error {
	m := l.busiest(l.placement(ctx), alice)
	return l.endureOne(ctx, impairment{from: names(m), to: names(l.cluster(bob)...), loss: worstLoss})
}

func (l *lab) lossOneWay(ctx context.Context) error {
	leader, _, err := l.voters(ctx, alice)
	if err != nil {
		return err
	}
	return l.endureOne(ctx, impairment{from: names(leader), to: names(l.mates(leader)...), oneWay: true, loss: worstLoss})
}

func (l *lab) longQueue(ctx context.Context) error {
	leader, others, err := l.voters(ctx, alice)
	if err != nil {
		return err
	}
	nearest := l.distances.byDistance(leader.name, others)[0]
	return l.endureOne(ctx, impairment{from: names(leader), to: names(nearest), oneWay: true, queue: longestQueue})
}

// randomWeather changes the weather every 20 to 90 s. It has up to three impairments at once, of which one may be a link that is down.
func (l *lab) randomWeather(ctx context.Context) error {
	l.awaitLeaders(ctx)
	began := time.Now()
	length := l.length(l.weatherFor, 2*time.Minute)
	defer func() { l.note("length", time.Since(began).Round(time.Second).String()) }()
	return l.endure(ctx, func() (action, bool) {
		var weather []impairment
		for i := range 1 + l.random.IntN(3) {
			weather = append(weather, l.randomImpairment(i == 0))
		}
		left := (length - time.Since(began)).Round(time.Second)
		return l.setWeather(min(l.between(20, 90), left), weather...), left > 0
	})
}

func (l *lab) randomImpairment(mayBeDown bool) impairment {
	m := pick(l, l.members)
	others := slices.DeleteFunc(slices.Clone(l.members), func(other *member) bool { return other == m })
	i := impairment{from: names(m), to: names(pick(l, others)), oneWay: l.random.IntN(2) == 0}
	i.loss = worstLoss * float64(1+l.random.IntN(6)) / 6
	switch l.random.IntN(6) {
	case 0: // loss on one link
	case 1:
		i.to = names(l.cluster(otherCluster(m))...)
	case 2: // the member's uplink, so also its devices
		i.to = nil
	case 3:
		i.loss = 0
		i.queue = longestQueue * time.Duration(1+l.random.IntN(8)) / 8
	default:
		if mayBeDown {
			i.loss = 1
		}
	}
	return i
}
