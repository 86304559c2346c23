package faultlab

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/judge"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
)

// usualTimerSlack is the default of Linux. The lab's longer one would hide wake-ups.
const usualTimerSlack = 50 * time.Microsecond

// cost is what a member has used since its start.
type cost struct {
	bytes   float64 // of IP packets, sent and received
	wakeUps float64
	cpu     float64 // seconds
}

func (l *lab) costs() (all []cost, err error) {
	for _, m := range l.members {
		cpu, err := procs.CPU(m.process.PID())
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.Name, err)
		}
		l.Lock()
		bytes := m.bytes
		l.Unlock()
		all = append(all, cost{bytes: float64(bytes), wakeUps: float64(procs.WakeUps(m.process.PID())), cpu: cpu.Seconds()})
	}
	return all, nil
}

// watchIdle stops all pings and queries, and measures the members. The clients go on running.
func (l *lab) watchIdle(ctx context.Context) error {
	// A log counts as idle after a minute. Members report every 15 s then, so the window is a multiple of that.
	calmDown, window := l.length(65*time.Second, 5*time.Second), l.length(time.Minute, 15*time.Second)
	l.setQuiet(time.Now().Add(calmDown+window), true)
	if err := faults.Sleep(ctx, calmDown); err != nil {
		return err
	}
	if err := l.setTimerSlack(usualTimerSlack); err != nil {
		return err
	}
	began := time.Now()
	before, err := l.costs()
	if err != nil {
		return err
	}
	if err := faults.Sleep(ctx, window); err != nil {
		return err
	}
	after, err := l.costs()
	if err != nil {
		return err
	}
	elapsed := time.Since(began).Seconds()
	if err := l.setTimerSlack(internet.TimerSlack); err != nil {
		return err
	}
	report := func(what, format string, goal float64, of func(cost) float64) {
		var rates []float64
		for i := range after {
			rates = append(rates, (of(after[i])-of(before[i]))/elapsed)
		}
		slices.Sort(rates)
		highest := rates[len(rates)-1]
		result := fmt.Sprintf(format+" to "+format+", median "+format, rates[0], highest, rates[len(rates)/2])
		l.find(judge.Finding{What: what, Result: result, Goal: fmt.Sprint(goal), Missed: highest > goal})
	}
	const secondsInMonth = 30 * 24 * 3600
	report("GB a month, sent and received", "%.1f", 10, func(c cost) float64 { return c.bytes * secondsInMonth / 1e9 })
	report("wake-ups a second", "%.0f", 300, func(c cost) float64 { return c.wakeUps })
	report("CPU, % of a core", "%.2f", 1, func(c cost) float64 { return 100 * c.cpu })
	l.setQuiet(time.Time{}, false)
	return l.nextStep(ctx, "idle, end", faults.Action{What: "the pings go on", Do: func() error { return nil }})
}

// setQuiet stops the questions of all devices until a time. While they are off, no answers are owed.
func (l *lab) setQuiet(until time.Time, off bool) {
	l.Change(func() {
		for _, d := range l.devices {
			d.QuietUntil = until
			d.State.Down = off
		}
	})
}

// setTimerSlack changes all threads of all members.
func (l *lab) setTimerSlack(slack time.Duration) error {
	for _, m := range l.members {
		threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", m.process.PID()))
		if err != nil {
			return fmt.Errorf("list the threads of %s: %w", m.Name, err)
		}
		for _, thread := range threads {
			err := os.WriteFile("/proc/"+thread.Name()+"/timerslack_ns", strconv.AppendInt(nil, slack.Nanoseconds(), 10), 0o600)
			if err != nil && !os.IsNotExist(err) {
				return fmt.Errorf("set the timer slack of %s: %w", m.Name, err)
			}
		}
	}
	return nil
}
