package rollout

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// Kinds of operations.
const (
	Upgrade  = "upgrade"
	Rollback = "rollback"
	Restart  = "restart"
)

// Prefixes of lines in the history. Later runs and other versions parse them, so they must not change.
const (
	lineBegin      = "begin "               // CLUSTER/MEMBER VERSION
	lineDone       = "done "                // the same
	lineBack       = "taken back "          // the same
	lineWasDrained = "was drained "         // CLUSTER/MEMBER, before its turn
	lineRuns       = "command of "          // CLUSTER/MEMBER: process ID on HOST
	lineOf         = "takes back "          // ID of the finished upgrade that this rollback undoes
	lineOptions    = admin.OperationOptions // as in the query of a URL
	lineLevel      = ", feature level "

	// LineStop is followed by CLUSTER/MEMBER: REASON.
	LineStop = "stopped at "
	// LineBecause is followed by the failure for which a cluster has begun a rollback by itself.
	LineBecause = "because "
	// LineRollback turns a running upgrade into its rollback.
	LineRollback = "rollback begins"
	// LineComplete follows the kind, in the last line of an operation.
	LineComplete = " is complete"
	// LineAbandoned is the last line of an operation that has left the members as they were.
	LineAbandoned = "abandoned"
	// LineFailed is the last line of an operation that the leader has given up.
	LineFailed = "failed"
)

// progress is what the history says about an operation. Members are named CLUSTER/MEMBER.
type progress struct {
	begun      []string          // members that it has started with and not taken back, in order
	open       map[string]bool   // members whose last turn has not ended
	done       map[string]bool   // members that have the new version
	back       map[string]bool   // members that were taken back
	from       map[string]string // versions before the first turn
	installed  []string          // versions to which a turn has changed a member
	wasDrained map[string]bool   // members of open that an operator had drained
	runs       map[string]string // processes of members' commands that an interrupted run left behind
	levels     map[string]int    // feature levels of the clusters at the start
	options    url.Values
	rollsBack  bool
	lastDone   time.Time // by this machine's clock; zero: no turn is done
}

func newProgress() progress {
	return progress{
		open: map[string]bool{}, done: map[string]bool{}, back: map[string]bool{}, from: map[string]string{}, wasDrained: map[string]bool{},
		runs: map[string]string{}, levels: map[string]int{},
	}
}

// read adds the history of an operation in one cluster.
func (p *progress) read(s *Observation, id string) {
	history := s.Operation.History
	for _, l := range history {
		if l.ID != id {
			continue
		}
		if of, ok := strings.CutPrefix(l.Text, lineOf); ok && of != id { // a rollback continues from the state of its upgrade
			p.read(s, of)
			p.options = nil
		}
		if _, text, ok := strings.Cut(l.Text, lineLevel); ok && p.levels[s.Cluster] == 0 {
			p.levels[s.Cluster], _ = strconv.Atoi(text)
		}
		before := p.lastDone
		if p.take(l.Text) {
			// The clock of this machine may differ from the cluster's. The last line is about as old as this run.
			if p.lastDone = time.Now().Add(l.At.Sub(history[len(history)-1].At)); before.After(p.lastDone) {
				p.lastDone = before
			}
		}
	}
}

// take adds one line, and reports whether it ends a turn forward.
func (p *progress) take(line string) (done bool) {
	if line == LineRollback {
		p.rollsBack, p.options = true, nil
	}
	if query, ok := strings.CutPrefix(line, lineOptions); ok {
		p.options, _ = url.ParseQuery(query)
	}
	for _, event := range []string{lineBegin, lineDone, lineBack, lineWasDrained, lineRuns, LineStop} {
		if text, ok := strings.CutPrefix(line, event); ok {
			name, rest, _ := strings.Cut(text, " ")
			p.event(event, strings.TrimSuffix(name, ":"), rest)
			return event == lineDone
		}
	}
	return false
}

func (p *progress) event(event, name, rest string) {
	switch event {
	case lineBegin:
		p.begun, p.open[name] = append(p.begun, name), true
		delete(p.done, name)
		if _, ok := p.from[name]; !ok {
			p.from[name] = rest
		}
		return
	case lineWasDrained:
		p.wasDrained[name] = true
		return
	case lineRuns:
		p.runs[name] = rest
		return
	case lineDone:
		p.done[name] = true
		if rest != p.from[name] {
			p.installed = append(p.installed, rest)
		}
	case lineBack: // counts as untouched
		p.back[name], p.rollsBack = true, true
		p.begun = slices.DeleteFunc(p.begun, func(b string) bool { return b == name })
		delete(p.done, name)
	}
	delete(p.runs, name) // the command has ended
	if event != LineStop {
		delete(p.open, name)
		delete(p.wasDrained, name)
	}
}

// Lines returns the steps of an operation that people want to read: all but those of the lease.
func Lines(o *admin.Operation, id string) (lines []admin.OperationLine) {
	for _, l := range o.History {
		if l.ID == id && !strings.HasPrefix(l.Text, lineDriver) {
			lines = append(lines, l)
		}
	}
	return lines
}

// RollsBack reports whether the latest operation is a rollback, or has become one.
func RollsBack(o *admin.Operation) bool {
	return o.Kind == Rollback || slices.ContainsFunc(Lines(o, o.ID), func(l admin.OperationLine) bool { return l.Text == LineRollback })
}

// Failure returns why an operation that has ended did not reach its goal. It returns "" for any other operation.
func Failure(o *admin.Operation, id string) string {
	lines := Lines(o, id)
	if len(lines) == 0 {
		return ""
	}
	kind, _, _ := strings.Cut(lines[0].Text, lineLevel)
	why := "an operator has asked for that"
	if i := slices.IndexFunc(lines, func(l admin.OperationLine) bool { return strings.HasPrefix(l.Text, LineStop) }); i >= 0 {
		why = lines[i].Text
	}
	cause := slices.IndexFunc(lines, func(l admin.OperationLine) bool { return strings.HasPrefix(l.Text, LineBecause) })
	switch last := lines[len(lines)-1].Text; {
	case last == LineFailed:
		return "the " + kind + " has failed: " + why
	case last == Rollback+LineComplete && cause >= 0:
		return "the upgrade was taken back: " + strings.TrimPrefix(lines[cause].Text, LineBecause)
	case last == Rollback+LineComplete && kind != Rollback:
		return "the upgrade was taken back: " + why
	}
	return ""
}

// HasTurn reports whether the running operation is in the turn of a member.
func HasTurn(o *admin.Operation, member string) bool {
	p := newProgress()
	for _, l := range Lines(o, o.ID) {
		p.take(l.Text)
	}
	for name := range p.open {
		if o.Running && strings.HasSuffix(name, "/"+member) {
			return true
		}
	}
	return false
}

// Started reports whether a member has had a turn.
func (p *progress) Started() bool { return len(p.from) > 0 }

// HasBegun reports whether a member has had a turn, and was not taken back.
func (p *progress) HasBegun(name string) bool { return slices.Contains(p.begun, name) }

// AnyDone reports whether a member has passed its turn.
func (p *progress) AnyDone() bool { return len(p.done) > 0 }
