package faults

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// The worst weather.
const (
	WorstLoss    = 0.3
	LongestQueue = 2 * time.Second
	// queueGrowth is the delay that a queue gains in each second, until it is full.
	queueGrowth = 0.25
)

// Impairment makes the links from some machines to others worse. No machine fails by it.
type Impairment struct {
	From, To []string // nil: all machines
	OneWay   bool
	Loss     float64
	Queue    time.Duration
	began    time.Time
}

func (i *Impairment) affects(from, to string) bool {
	has := func(names []string, name string) bool { return names == nil || slices.Contains(names, name) }
	return (has(i.From, from) && has(i.To, to)) || (!i.OneWay && has(i.From, to) && has(i.To, from))
}

func (i *Impairment) String() string {
	what := fmt.Sprintf("%.0f %% loss", 100*i.Loss)
	if i.Queue > 0 {
		what = fmt.Sprintf("a queue of %v", i.Queue)
	}
	others := "all"
	if i.To != nil {
		others = strings.Join(i.To, ", ")
	}
	if i.OneWay {
		return fmt.Sprintf("%s from %s to %s", what, strings.Join(i.From, ", "), others)
	}
	return fmt.Sprintf("%s between %s and %s", what, strings.Join(i.From, ", "), others)
}

// impair returns the probability that a packet is lost, and its time in queues. Of several impairments, the worst counts.
func impair(weather []Impairment, from, to string, now time.Time) (loss float64, queued time.Duration) {
	for i := range weather {
		if w := &weather[i]; w.affects(from, to) {
			loss = max(loss, w.Loss)
			queued = max(queued, min(w.Queue, time.Duration(queueGrowth*float64(now.Sub(w.began)))))
		}
	}
	return loss, queued
}

// SetWeather returns the action that replaces the weather, and holds it for a time.
func (t *Trial) SetWeather(hold time.Duration, weather ...Impairment) Action {
	var texts []string
	for i := range weather {
		texts = append(texts, weather[i].String())
	}
	what := "clear"
	if len(texts) > 0 {
		what = fmt.Sprintf("%s, for %v", strings.Join(texts, "; "), hold)
	}
	return Action{What: what, Hold: hold, Timed: len(weather) > 0, Do: func() error {
		for i := range weather {
			weather[i].began = time.Now()
		}
		t.Change(func() { t.weather = weather })
		return nil
	}}
}

// Weather returns the probability that a packet from one machine to another is lost, and its time in queues. The caller holds the lock.
func (t *Trial) Weather(from, to *Machine) (loss float64, queued time.Duration) {
	if len(t.weather) == 0 {
		return 0, 0
	}
	return impair(t.weather, from.name, to.name, time.Now())
}

// RandomWeather returns up to three impairments, of which one may be a link that is down.
func (t *Trial) RandomWeather() (weather []Impairment) {
	for i := range 1 + t.random.IntN(3) {
		weather = append(weather, t.randomImpairment(i == 0))
	}
	return weather
}

func (t *Trial) randomImpairment(mayBeDown bool) Impairment {
	m := pick(t, t.fleet())
	others := slices.DeleteFunc(t.fleet(), func(other *Member) bool { return other == m })
	i := Impairment{From: names(m), To: names(pick(t, others)), OneWay: t.random.IntN(2) == 0}
	i.Loss = WorstLoss * float64(1+t.random.IntN(6)) / 6
	switch t.random.IntN(6) {
	case 0: // loss on one link
	case 1:
		i.To = names(slices.DeleteFunc(others, func(other *Member) bool { return other.Cluster == m.Cluster })...)
	case 2: // the member's uplink, so also its devices
		i.To = nil
	case 3:
		i.Loss = 0
		i.Queue = LongestQueue * time.Duration(1+t.random.IntN(8)) / 8
	default:
		if mayBeDown {
			i.Loss = 1
		}
	}
	return i
}

func badWeather(_ context.Context, t *Trial) (damage, repair Action) {
	return t.SetWeather(t.Between(20, 40), t.RandomWeather()...), t.SetWeather(0)
}
