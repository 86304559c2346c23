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

// returnWithin is the goal for the time in which devices come back to a member that has returned.
const returnWithin = time.Minute

// killBusiest kills a member, and starts it again. Only the devices that used it may be reset.
func (l *lab) killBusiest(ctx context.Context) error {
	placed := l.placement(ctx)
	m := l.busiest(placed, alice)
	users := placed.users(m)
	l.note("victim, and its devices", fmt.Sprintf("%s, %d of %d", m.Name, len(users), len(l.devices)))
	before, err := l.countReactions(ctx)
	if err != nil {
		return err
	}
	if err := l.playNext(ctx, "kill", story.Say("kill", m.Name), story.Say("watch for 10s")); err != nil {
		return err
	}
	began := time.Now()
	if err := l.playNext(ctx, "kill, repair", story.Say("start", m.Name)); err != nil {
		return err
	}
	if !l.short {
		farBefore, _ := l.farAway(placed)
		if err := l.judgeReturn(ctx, began, len(farBefore)); err != nil {
			return err
		}
	}
	after, err := l.countReactions(ctx)
	if err != nil {
		return err
	}
	r := after.since(before)
	l.Printf("reactions: %v", r)
	var own, others int
	for name := range r.resets {
		if slices.Contains(users, l.device(name)) {
			own++
		} else {
			others++
		}
	}
	l.find(judge.None(l.part, "resets of all devices of another member", total(r.sweeps)-r.sweeps[m.Name]))
	l.find(judge.None(l.part, "devices that were reset, and had not used the victim", others))
	l.note("devices that were reset, and had used it", fmt.Sprint(own))
	return l.awaitWhole(ctx)
}

// judgeReturn waits until no more devices are far from their best member than before a fault.
func (l *lab) judgeReturn(ctx context.Context, began time.Time, farBefore int) error {
	const patience = 2 * returnWithin
	f := judge.Finding{What: "devices are as near as before, after the return", Goal: returnWithin.String()}
	for {
		far, _ := l.farAway(l.placement(ctx))
		elapsed := time.Since(began).Round(time.Second)
		f.Result = elapsed.String()
		f.Missed = elapsed > returnWithin
		if len(far) <= farBefore {
			break
		}
		if elapsed > patience {
			f.Result = "not in " + patience.String()
			l.Printf("far from their best member: %v", far)
			break
		}
		if err := faults.Sleep(ctx, sampleEvery); err != nil {
			return err
		}
	}
	l.find(f)
	return nil
}

// cutOffContinent cuts all cables between Asia and Australia and the rest of the world. The devices on each side must reach each other.
func (l *lab) cutOffContinent(ctx context.Context) error {
	placed := l.placement(ctx)
	farBefore, _ := l.farAway(placed)
	hold := story.Say("continue after", l.length(time.Minute, 20*time.Second))
	if err := l.playNext(ctx, "continent", story.Say("cut", asiaAndAustralia, "from rest"), hold); err != nil {
		return err
	}
	began := time.Now()
	if err := l.playNext(ctx, "continent, repair", story.Say("heal")); err != nil {
		return err
	}
	if !l.short {
		if err := l.judgeReturn(ctx, began, len(farBefore)); err != nil {
			return err
		}
	}
	return l.awaitWhole(ctx)
}
