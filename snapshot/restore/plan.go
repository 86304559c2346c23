package restore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
)

// Plan is what a restore does, and what it costs.
type Plan struct {
	Takes      Reach   `json:"takes"`
	TakesOther bool    `json:"takes_other,omitempty"` // not the source, but a copy that continues it
	Newer      []Reach `json:"newer,omitzero"`        // copies with changes that the restored cluster lacks
	// Lost has the first of these changes, and LostCount is their number.
	Lost      []Change `json:"lost,omitzero"`
	LostCount int      `json:"lost_count"`
	// StaysEnded is what the state allows but a newer copy has ended. The restore ends it again.
	StaysEnded []Ending `json:"stays_ended,omitzero"`
	// ComesBack has a sentence for each thing that a newer copy has ended, and that is in force again.
	ComesBack []string `json:"comes_back,omitzero"`
	// Unknown has a sentence for each copy or member that may have further changes.
	Unknown []string `json:"unknown,omitzero"`

	// Refusal is why the restore must not be done, or nil.
	Refusal error `json:"-"`
	// Taken is the copy of Takes, and Later has those of Newer.
	Taken *Copy   `json:"-"`
	Later []Later `json:"-"`

	commands []fsm.Command // that end devices again
	ca       caChoice
}

// Reach is how far a copy has got.
type Reach struct {
	Where   string    `json:"where"`
	History string    `json:"history,omitempty"`
	Epoch   string    `json:"epoch"`
	Index   uint64    `json:"index"`
	Time    time.Time `json:"time"`
}

// Later is a copy with changes that the state of a restore lacks.
type Later struct {
	*Copy
	// Continues is true if it also has all changes of that state. Otherwise the two went different ways.
	Continues bool
}

// maxLost is the number of lost changes that a plan lists.
const maxLost = 1000

// Errors that a refusal wraps.
var (
	// ErrAlive: the restore would replace members that can go on.
	ErrAlive = errors.New("the cluster is running")
	// ErrNewer: a member or a copy has later changes, and the operator has not asked to lose them.
	ErrNewer = errors.New("there is a later state")
	// ErrUnclear: an unattended restore could not read a copy. The next try may succeed.
	ErrUnclear = errors.New("the evidence is not clear")
	// ErrNeedsOperator: an unattended restore must not be tried again, because its evidence may be gone at the next try.
	ErrNeedsOperator = errors.New("an operator must decide")
)

// Decide returns the plan for a restore. It depends on nothing but the evidence, and changes nothing.
func Decide(e *Evidence) *Plan {
	p := &Plan{Taken: e.choose()}
	p.Takes, p.TakesOther, p.Later = p.Taken.reach(), p.Taken != &e.Source, e.laterThan(p.Taken, slices.Concat(e.Copies, e.States))
	for _, later := range p.Later {
		p.Newer = append(p.Newer, later.reach())
		p.Lost = append(p.Lost, later.changesMissingIn(p.Taken)...)
	}
	slices.SortFunc(p.Lost, func(a, b Change) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.What, b.What), cmp.Compare(a.By, b.By))
	})
	p.Lost = slices.Compact(p.Lost)
	p.Lost, p.LostCount = p.Lost[:min(len(p.Lost), maxLost)], len(p.Lost)
	p.keepEnded(e)
	p.Unknown = e.unknown(p.Taken)
	p.Refusal = e.refusal(p)
	return p
}

func (c *Copy) reach() Reach {
	return Reach{Where: c.Where, History: c.History, Epoch: c.epoch().String(), Index: c.Index, Time: time.UnixMilli(c.State.Time).UTC()}
}

// choose returns the source, or the copy that has all its changes and more if the operator has asked for the latest state.
func (e *Evidence) choose() *Copy {
	later := e.laterThan(&e.Source, e.Copies)
	if e.Moment || e.File || len(later) != 1 || !later[0].Continues || later[0].Content == nil {
		return &e.Source
	}
	if e.Way == OnStoppedMember && later[0].epoch() != e.Self.Epoch { // this member is not part of that cluster
		return &e.Source
	}
	return later[0].Copy
}

// laterThan returns those of some copies that have changes which a state lacks, except those that another of them continues.
func (e *Evidence) laterThan(base *Copy, copies []Copy) (all []Later) {
	if e.Way == IntoRunningCluster { // the cluster's state counts, whichever history the backup is from
		return []Later{{Copy: &e.Copies[0], Continues: true}}
	}
	for i := range copies {
		c := &copies[i]
		if !c.mayFollow(base) || !c.hasChangesBeyond(base) {
			continue
		}
		isCovered := slices.ContainsFunc(all, func(known Later) bool { return !c.hasChangesBeyond(known.Copy) })
		if !isCovered {
			all = slices.DeleteFunc(all, func(known Later) bool { return !known.hasChangesBeyond(c) })
			all = append(all, Later{Copy: c, Continues: c.epoch().Compare(base.epoch()) >= 0 && !base.hasChangesBeyond(c)})
		}
	}
	return all
}

// mayFollow reports whether a copy counts as evidence of what came after another. The restore that ended an earlier epoch has dealt
// with its changes, unless that epoch has made more of them afterwards.
func (c *Copy) mayFollow(base *Copy) bool {
	if c.State == nil || c.Ended {
		return false
	}
	restored := time.UnixMilli(base.epoch().Began()).Add(time.Second) // an epoch has only the second in which it began
	return c.epoch().Compare(base.epoch()) >= 0 || cluster.LastChange(c.State).After(restored)
}

// unknown names what may have changes that no copy shows.
func (e *Evidence) unknown(taken *Copy) (all []string) {
	for i := range e.Copies {
		if c := &e.Copies[i]; c.Problem != "" {
			all = append(all, fmt.Sprintf("%s may have later changes: %s", c.Where, c.Problem))
		}
	}
	for _, m := range e.Members {
		if e.isAhead(m, taken) && !e.hasStateOf(m) {
			const text = "server %s has got further, to index %d of epoch %s, and its last changes could not be read"
			all = append(all, fmt.Sprintf(text, m.Name, m.Progress.Index, m.Epoch))
		}
	}
	if e.Self.Superseded && !slices.ContainsFunc(e.Members, func(m Other) bool { return m.answersAfter(e.Self.Epoch) }) {
		all = append(all, "the cluster that has replaced this server does not answer: if it runs at another address, stop it there")
	}
	return all
}

// hasStateOf reports whether a state that was read has all changes of a member. The member must have reported its progress.
func (e *Evidence) hasStateOf(m Other) bool {
	return slices.ContainsFunc(e.States, func(c Copy) bool {
		confirmed := m.Progress.Quorum && !m.Progress.LastChange.After(cluster.LastChange(c.State))
		return c.epoch().String() == m.Epoch && (confirmed || c.Index >= m.Progress.Index)
	})
}
