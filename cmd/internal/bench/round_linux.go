package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/procs"
)

// round runs a scenario against each server, and adds the figures to its result.
func (l *lab) round(r *result) error {
	n := len(l.servers)
	r.NS, r.Back, r.P50, r.P99 = grown(r.NS, n), grown(r.Back, n), grown(r.P50, n), grown(r.P99, n)
	r.Lost = append(r.Lost, make([]int, n-len(r.Lost))...)
	for k := range l.servers {
		s := &l.servers[k]
		time.Sleep(r.scenario.rest) //nolint:forbidigo // a fixed pause, not a wait for a state
		l.load.at(s.at)
		if err := l.warmUp(s); err != nil {
			return err
		}
		before, err := s.cpu()
		if err != nil {
			return err
		}
		asked := l.load.asked
		o, err := r.scenario.run(l, s)
		if err != nil {
			return err
		}
		after, err := s.cpu()
		if err != nil {
			return err
		}
		if o.back <= o.sent/10 {
			return fmt.Errorf("%d of %d packets came back from %s: the machine is too busy, or -clients is too small%s", o.back, o.sent, s.name, s.said())
		}
		// The root's own keep-alive requests count as one packet each way, like a relay.
		r.NS[k] = append(r.NS[k], float64(after-before)/float64(o.back+l.load.asked-asked))
		r.Back[k] = append(r.Back[k], float64(o.back))
		r.Lost[k] += o.sent - o.back
		if len(o.late) > 0 {
			slices.Sort(o.late)
			r.P50[k] = append(r.P50[k], float64(o.late[len(o.late)/2])/1e3)
			r.P99[k] = append(r.P99[k], float64(o.late[len(o.late)*99/100])/1e3)
		}
	}
	return nil
}

// warmUp finds the maximum of a server on a wire. It also brings back the conversations that left the driver while other servers had their turn.
func (l *lab) warmUp(s *server) error {
	if l.wires == nil {
		return nil
	}
	if err := l.wires.aim(l.load, s); err != nil {
		return err
	}
	o, err := l.generate(s, 1, 0)
	s.most = float64(o.back) / l.c.length.Seconds()
	return err
}

// generate loads a server on a wire for the time of a run.
func (l *lab) generate(s *server, row int, perSecond float64) (outcome, error) {
	return l.wires.run(l.load, s, l.c.length, row, perSecond)
}

// cpu returns the CPU time of a server. On a wire, it includes that of the kernel for arriving packets.
func (s *server) cpu() (sum time.Duration, err error) {
	if s.wire.thread != 0 {
		if sum, err = procs.CPU(s.wire.thread); err != nil {
			return 0, err
		}
	}
	if s.proc == nil {
		return sum, nil
	}
	own, err := procs.CPU(s.proc.PID())
	return sum + own, err
}
