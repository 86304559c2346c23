package world

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/snapshot/restore"
)

// dialogue is the input and the output of one command.
type dialogue struct {
	input  io.Reader       // nil: the operator answers the prompts
	screen strings.Builder // the standard output since the last answer

	d         *disasters
	meanwhile func()       // happens while the first prompt waits
	plans     []string     // that the operator has agreed to
	running   []*container // the members that ran at the last answer
}

const mostPrompts = 10

// Read agrees to the plan on the screen, after the time that it takes to read it.
func (w *dialogue) Read(b []byte) (int, error) {
	if w.input != nil {
		return w.input.Read(b)
	}
	w.plans = append(w.plans, w.screen.String())
	w.screen.Reset()
	switch len(w.plans) {
	case 1:
		w.d.count("prompts")
		w.meanwhile()
	case 2:
		w.d.count("prompts that were repeated for a new plan")
	case mostPrompts:
		w.d.Errorf("the command asks again and again:\n%s", w.plans[mostPrompts-1])
		return 0, io.EOF
	}
	time.Sleep(3 * time.Second)
	w.running = w.d.those(func(c *container) bool { return c.running() != nil })
	return copy(b, w.d.name+"\n"), nil
}

// wantShown checks that the last plan that the operator has agreed to names something.
func (w *dialogue) wantShown(text string) {
	if len(w.plans) == 0 {
		return
	}
	last := w.plans[len(w.plans)-1]
	if !strings.Contains(last, text) {
		w.d.Errorf("the plan that was agreed to does not name %q:\n%s", text, last)
	}
}

// runAndAgree runs a command that asks. Half of the time the operator adds --yes. Otherwise meanwhile happens while the prompt waits.
func (d *disasters) runAndAgree(c *container, args commandLine, meanwhile func()) (commandResult, *dialogue) {
	with := &dialogue{d: d, meanwhile: meanwhile}
	if d.IntN(2) == 0 {
		with.input, args = strings.NewReader(""), slices.Concat(args, []string{"--yes"})
	}
	return c.converse(d.Context(), &incarnation{host: c.host}, with, args), with
}

// changeWhileAsked lets the machines that were off come back, and makes changes if another cluster serves.
func (d *disasters) changeWhileAsked(asking *container) {
	if len(d.unreachable) > 0 && !d.unreachable[asking] && d.IntN(2) == 0 {
		d.logEvent("the machines that were off come back while the prompt waits")
		d.count("prompts during which machines came back")
		d.switchAllOn(asking)
		d.until("there is time for an election", time.Minute, elapsed(6*time.Second, d.hasLeader))
	}
	if at, _ := d.serving(); at != nil && at != asking {
		d.count("prompts during which a cluster made changes")
		d.work(at)
	}
}

// checkAgreed checks that a restore has carried out the plan that was on the screen, and that this was true at the time of the answer.
func (d *disasters) checkAgreed(with *dialogue, p *restore.Plan, others []restore.Other) {
	if with.input != nil {
		return
	}
	if len(with.plans) == 0 {
		d.Error("a new epoch has begun without a question")
		return
	}
	if len(p.Lost) > 0 {
		const listed = 20 // the screen counts the rest
		with.wantShown(p.Lost[min(len(p.Lost), listed)-1].What)
		if p.LostCount > listed {
			with.wantShown(fmt.Sprintf("and %d more", p.LostCount-listed))
		}
	}
	for _, c := range with.running {
		isMissed := func(o restore.Other) bool { return o.Address == c.address() && !o.Alive }
		if c.running() != nil && slices.ContainsFunc(others, isMissed) {
			d.Errorf("%s ran at the time of the answer, but the plan takes it for lost", c.name)
		}
	}
}
