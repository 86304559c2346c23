package faults

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/story"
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

	began  time.Time
	wasMet bool // by a packet
}

func (i *Impairment) affects(from, to string) bool {
	has := func(names []string, name string) bool { return names == nil || slices.Contains(names, name) }
	return (has(i.From, from) && has(i.To, to)) || (!i.OneWay && has(i.From, to) && has(i.To, from))
}

// Line returns the statement that begins the impairment.
func (i *Impairment) Line() story.Line {
	what := fmt.Sprintf("lose %.0f%%", 100*i.Loss)
	if i.Queue > 0 {
		what = fmt.Sprint("queue ", i.Queue)
	}
	others := i.To
	if others == nil {
		others = []string{everything}
	}
	if i.OneWay {
		return story.Say(what, "from", i.From, "to", others)
	}
	return story.Say(what, "between", i.From, "and", others)
}

// impair returns the probability that a packet is lost, and its time in queues. Of several impairments, the worst counts.
func impair(weather []*Impairment, from, to string, now time.Time) (loss float64, queued time.Duration) {
	for _, w := range weather {
		if w.affects(from, to) {
			w.wasMet = true
			loss = max(loss, w.Loss)
			queued = max(queued, min(w.Queue, time.Duration(queueGrowth*float64(now.Sub(w.began)))))
		}
	}
	return loss, queued
}

// WeatherLines returns the statements that begin some weather, and hold it for a time.
func WeatherLines(hold time.Duration, weather ...Impairment) (lines []story.Line) {
	for _, i := range weather {
		lines = append(lines, i.Line())
	}
	return append(lines, continueAfter(hold))
}

// impairing returns the statement that begins an impairment. Its first word is a share or a time.
func impairing(isOneWay bool) func(context.Context, *Trial, *statement) error {
	return func(_ context.Context, t *Trial, s *statement) (err error) {
		i := &Impairment{From: machineNames(s.these), OneWay: isOneWay, began: time.Now()}
		if !slices.Contains(s.args[2], everything) {
			i.To = machineNames(s.those)
		}
		if s.verb.form.Verb() == "lose" {
			i.Loss, err = parsePercent(s.args.Word(0))
		} else {
			i.Queue, err = story.ParseTime(s.args.Word(0))
		}
		e := &event{machines: s.these, others: s.those, loss: i.Loss, shows: func() bool { return i.wasMet }}
		e.undo = t.changing(func() { t.weather = slices.DeleteFunc(t.weather, func(other *Impairment) bool { return other == i }) })
		t.Change(func() { t.weather = append(t.weather, i) })
		t.record(s, e)
		return err
	}
}

func parsePercent(word string) (share float64, err error) {
	number, hasSign := strings.CutSuffix(word, "%")
	percent, err := strconv.Atoi(number)
	if err != nil || !hasSign || percent < 1 || percent > 100 {
		return 0, fmt.Errorf("%q is not a share: write it as 1%% to 100%%", word)
	}
	return float64(percent) / 100, nil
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

func badWeather(t *Trial) []story.Step {
	return faultAndRepair(WeatherLines(t.Between(20, 40), t.RandomWeather()...), story.Say("clear"))
}
