package faultlab

import (
	"context"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// calmDevice is what a device did while nothing was broken.
type calmDevice struct {
	Device  string  `json:"device"`
	Uses    string  `json:"uses,omitempty"` // the cluster that it relayed through at the end; "": it relayed nothing
	Nearer  string  `json:"nearer"`
	Changes int     `json:"changes"`
	Idle    bool    `json:"idle"`
	Packets float64 `json:"packets_from_roots_per_hour"`
}

// stayCalm deals no faults, and counts what the roots do anyway.
func (l *lab) stayCalm(ctx context.Context) error {
	l.Change(func() {
		for _, d := range l.devices {
			d.traffic = traffic{}
		}
	})
	began := time.Now()
	err := l.Play(ctx, 1, "calm", story.Say("continue after", l.calm))
	l.Lock()
	defer l.Unlock()
	for _, d := range l.devices {
		c := calmDevice{Device: d.String(), Uses: d.traffic.root, Nearer: l.nearest(d).Cluster, Changes: d.traffic.changes, Idle: d.Idle}
		c.Packets = float64(d.traffic.fromRoots) / time.Since(began).Hours()
		l.result.Calm = append(l.result.Calm, c)
	}
	return err
}

func (l *lab) nearest(d *device) *member {
	place := d.home.Router.Place4
	nearest := l.members[0]
	for _, m := range l.fleet() {
		if place.Delay(m.Place) < place.Delay(nearest.Place) {
			nearest = m
		}
	}
	return nearest
}

func writeCalm(w io.Writer, results []result) {
	var relaying, nearer, changes int
	var idle []calmDevice
	for _, r := range results {
		for _, d := range r.Calm {
			changes += d.Changes
			if d.Idle {
				idle = append(idle, d)
			}
			if d.Uses != "" {
				relaying++
			}
			if d.Uses == d.Nearer {
				nearer++
			}
		}
	}
	if len(idle) == 0 {
		return
	}
	fmt.Fprintf(w, "\n%d of %d clients relay through the nearer cluster. Changes of the root: %d.\n", nearer, relaying, changes)
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "IDLE CLIENT\tPACKETS FROM ROOTS PER HOUR")
	for _, d := range idle {
		fmt.Fprintf(table, "%s\t%.0f\n", d.Device, d.Packets)
	}
	table.Flush()
}

// restartsPerShutOut keeps the guest's certificate young. Its partner would refuse an old one even without a revocation.
const restartsPerShutOut = 30

// restartBesideGuest restarts a client again and again, while a device that was shut out pings it.
func (l *lab) restartBesideGuest(ctx context.Context) error {
	guest := l.Guest()
	for number := 1; number <= l.restarts; number++ {
		if number%restartsPerShutOut == 1 {
			if err := l.Play(ctx, number, "shut-out, repair", story.Say("repair")); err != nil {
				return err
			}
			if err := l.Play(ctx, number, "shut-out", story.Say("block", guest.Name)); err != nil {
				return err
			}
		}
		if err := l.Play(ctx, number, "restart-beside-shut-out", story.Say("restart", guest.Pings)); err != nil {
			return err
		}
	}
	return nil
}
