package restore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
)

// refusal returns the first reason against a plan, or nil.
func (e *Evidence) refusal(p *Plan) error {
	switch {
	case e.Force:
		return nil
	case e.Way == IntoRunningCluster:
		return refuseVotersDown(e.Members)
	case e.Unattended:
		return e.refuseUnattended(p)
	}
	return cmp.Or(e.refuseOtherEpoch(p.Taken), e.refuseRunning(), e.refuseMemberAhead(p.Taken), e.refuseTooNew(), e.refuseLaterCopy(p))
}

// refuseTooNew refuses to go on without a copy that a later rootctl could read. That copy may have ended an access.
func (e *Evidence) refuseTooNew() error {
	i := slices.IndexFunc(e.Copies, func(c Copy) bool { return c.TooNew })
	if i < 0 {
		return nil
	}
	return &datadir.Error{
		Path: e.Copies[i].Where, Err: fsm.ErrTooNew, Why: "may have later changes that this rootctl cannot read: " + e.Copies[i].Problem,
		Fix: "use the rootctl of the version that the cluster has run; --force goes on without that copy",
	}
}

func refuseVotersDown(members []Other) error {
	var down []string
	for _, m := range members {
		if m.Voter && !m.Alive {
			down = append(down, m.Name)
		}
	}
	if len(down) == 0 {
		return nil
	}
	const hint = "start or remove them; with --force they get the restored state when they are back"
	return admin.Refuse(whatRestore, "voters are down: "+strings.Join(down, ", "), hint)
}

// answersAfter reports whether a member has answered from a later epoch.
func (o Other) answersAfter(epoch pki.Epoch) bool {
	own, err := pki.ParseEpoch(o.Epoch)
	return o.Alive && err == nil && own.Compare(epoch) > 0
}

// epochOf returns the epoch that a restore ends. A member may take a backup from before its own epoch.
func (e *Evidence) epochOf(taken *Copy) pki.Epoch {
	return slices.MaxFunc([]pki.Epoch{taken.epoch(), e.Self.Epoch}, pki.Epoch.Compare)
}

func (e *Evidence) refuseOtherEpoch(taken *Copy) error {
	return cmp.Or(e.refuseNewerEpoch(taken), e.refuseOlderEpoch(taken))
}

// refuseOlderEpoch refuses to replace a cluster that an earlier restore has not stopped. It may have accepted changes since.
func (e *Evidence) refuseOlderEpoch(taken *Copy) error {
	own := e.epochOf(taken).String()
	i := slices.IndexFunc(e.Members, func(m Other) bool { return m.Progress != nil && m.Progress.Quorum && m.Epoch != own })
	if i < 0 {
		return nil
	}
	m := e.Members[i]
	return &datadir.Error{
		Path: "the cluster", Err: ErrAlive, Why: fmt.Sprintf("is running in the earlier epoch %s: %s answers, and reports a quorum", m.Epoch, m.Name),
		Fix: "if that is the real cluster, join it with an empty data directory; " +
			"otherwise stop rootd on its servers, which keep their state, and run this command again",
	}
}

func (e *Evidence) refuseNewerEpoch(taken *Copy) error {
	newer := slices.DeleteFunc(slices.Clone(e.Members), func(m Other) bool { return !m.answersAfter(e.epochOf(taken)) })
	if len(newer) == 0 {
		return nil
	}
	m := newer[0]
	hint := "join that cluster: rootctl token create there, then rootctl join here in an empty directory"
	if !slices.ContainsFunc(newer, func(m Other) bool { return m.Progress == nil || m.Progress.Quorum }) {
		hint = "it has no quorum: start its other servers, or " + recoverThere(m.Name)
	}
	return &datadir.Error{
		Path: m.Name, Err: ErrAlive, Fix: hint + "; --force replaces that cluster, whose servers keep their state",
		Why: fmt.Sprintf("answers at %s with a newer epoch, %s: the cluster has already been restored", m.Address, m.Epoch),
	}
}

func recoverThere(member string) string {
	return fmt.Sprintf("stop rootd on %s and run rootctl restore there", member)
}

// refuseRunning refuses to replace a cluster that has a quorum, or would have one with the member that is recovered.
func (e *Evidence) refuseRunning() error {
	var names []string
	for _, m := range e.Members {
		if m.Alive {
			names = append(names, m.Name)
		}
	}
	votes, voters := e.countVotes(func(m Other) bool { return m.Voter })
	if votes <= voters/2 && !slices.ContainsFunc(e.Members, func(m Other) bool { return m.Progress != nil }) {
		// Older versions do not report who votes, and a backup may be from before a promotion.
		votes, voters = e.countVotes(func(m Other) bool { return !m.Former })
	}
	why := fmt.Sprintf("is running: %v answer, and %d of %d voters are a quorum", names, voters/2+1, voters)
	switch {
	case len(names) > 0 && votes > voters/2:
	case slices.ContainsFunc(e.Members, func(m Other) bool { return m.Progress != nil && m.Progress.Quorum }):
		why = fmt.Sprintf("is running: %v answer, and report a quorum", names)
	default:
		return nil
	}
	hint := "to restore into it, run rootctl restore on a server; to try a restore, use rootctl backup drill; " +
		"--force replaces the cluster anyway"
	if e.Way == OnStoppedMember {
		hint = "start rootd here: the quorum is not lost; --force replaces the other servers anyway"
	}
	return &datadir.Error{Path: "the cluster", Err: ErrAlive, Why: why, Fix: hint}
}

// countVotes returns how many voters can vote now or as soon as the stopped member starts, and how many there are. A stopped member that
// no other voter needs is no reason to refuse, so its vote counts only beside another.
func (e *Evidence) countVotes(isVoter func(Other) bool) (votes, voters int) {
	for _, m := range e.Members {
		if !isVoter(m) {
			continue
		}
		voters++
		if m.Alive && (m.Progress == nil || !m.Progress.Damaged) {
			votes++
		}
	}
	if !e.Self.Voter {
		return votes, voters
	}
	if votes > 0 && !e.Self.Damaged && !e.Self.Superseded {
		votes++
	}
	return votes, voters + 1
}

// isAhead reports whether a member has, or may have, changes that a copy lacks.
func (e *Evidence) isAhead(m Other, taken *Copy) bool {
	p, epoch := m.Progress, e.epochOf(taken)
	switch {
	case p == nil:
		return false
	case p.Epoch != epoch.String():
		return m.answersAfter(epoch)
	case taken.epoch() != epoch:
		return true
	case e.isOutdated(p.Term, epoch):
		return false
	case taken.Term != 0 && p.Term > taken.Term:
		return true
	case p.Index <= taken.Index:
		return false
	}
	// A backup ends with its last change, while a log also grows with the reports of members and devices.
	return e.Way == OnStoppedMember || p.Damaged || p.LastChange.After(cluster.LastChange(taken.State))
}

// isOutdated reports whether another log of an epoch ends in a later term than this one. By the rules of Raft, that log has all committed
// entries of a log that ends in this term, even if it is shorter.
func (e *Evidence) isOutdated(term uint64, epoch pki.Epoch) bool {
	endsLater := func(m Other) bool { return m.Progress != nil && m.Epoch == epoch.String() && m.Progress.Term > term }
	return term != 0 && (e.Source.Term > term || slices.ContainsFunc(e.Members, endsLater))
}

// refuseMemberAhead names the member that has got furthest. Logs that are outdated do not count, and the other members are ordered by
// their index, so the named one never points back.
func (e *Evidence) refuseMemberAhead(taken *Copy) error {
	ahead := slices.DeleteFunc(slices.Clone(e.Members), func(m Other) bool { return !e.isAhead(m, taken) })
	if len(ahead) > 0 {
		best := slices.MaxFunc(ahead, func(a, b Other) int { return cmp.Compare(a.Progress.Index, b.Progress.Index) })
		why := fmt.Sprintf("has got further: it has reached index %d, and %s only index %d", best.Progress.Index, taken.Where, taken.Index)
		if best.Progress.Index <= taken.Index {
			why = fmt.Sprintf("has got further: it has entries of a later leader than %s, whose last entries were never committed", taken.Where)
		}
		hint := recoverThere(best.Name) + "; --force goes on here, and loses its later changes"
		return &datadir.Error{Path: best.Name, Err: ErrNewer, Why: why, Fix: hint}
	}
	cannotCompare := slices.IndexFunc(e.Members, func(m Other) bool { return m.Alive && m.Progress == nil })
	if !e.Self.Damaged || cannotCompare < 0 {
		return nil
	}
	return &datadir.Error{
		Path: e.Members[cannotCompare].Name, Err: ErrAlive, Why: "answers, but its version does not report how far it has got",
		Fix: "start rootd here, which repairs itself; if the others cannot elect a leader, stop them, " +
			"and restore the server with the highest index in rootctl restore --dry-run",
	}
}

// refuseLaterCopy refuses to lose changes if the operator has asked for the latest state.
func (e *Evidence) refuseLaterCopy(p *Plan) error {
	copies := e.laterThan(p.Taken, e.Copies)
	if len(copies) == 0 || e.Moment || e.File {
		return nil
	}
	later := copies[0]
	hint := "to take that state, run on an empty machine: rootctl restore " + later.Arguments + " --recovery-key FILE; "
	if e.Way == OnStoppedMember {
		hint += "--force goes on here, and loses these changes"
	} else {
		hint += "to lose these changes, add --history " + p.Takes.History
	}
	return &datadir.Error{Path: later.Where, Err: ErrNewer, Why: describeLater(later, p.Taken), Fix: hint}
}

func describeLater(later Later, taken *Copy) string {
	until := later.reach().Time.Format(time.RFC3339)
	return fmt.Sprintf("has changes up to %s, in history %s, that %s lacks", until, later.History, taken.Where)
}

// refuseUnattended allows only a restore that gives up nothing, or what its settings name.
func (e *Evidence) refuseUnattended(p *Plan) error {
	needsOperator := func(kind error, path, why, hint string) error {
		return &datadir.Error{Path: path, Err: errors.Join(ErrNeedsOperator, kind), Why: why, Fix: hint}
	}
	if refusal, ok := errors.AsType[*datadir.Error](cmp.Or(e.refuseOtherEpoch(p.Taken), e.refuseRunning())); ok {
		return needsOperator(ErrAlive, refusal.Path, refusal.Why, "")
	}
	if i := slices.IndexFunc(e.Members, func(m Other) bool { return m.Alive }); i >= 0 {
		m := e.Members[i]
		hint := "if its cluster has lost the quorum for good, " + recoverThere(m.Name)
		return needsOperator(ErrAlive, m.Name, "answers at "+m.Address+", and a restore would replace it", hint)
	}
	switch {
	case e.isSpent(p.Taken):
		return needsOperator(nil, e.Source.Where, "was restored with these settings before, and they were not removed", "")
	case len(p.Later) > 0 && !e.Moment:
		return needsOperator(ErrNewer, p.Later[0].Where, describeLater(p.Later[0], p.Taken), "")
	case len(p.ComesBack) > 0:
		return needsOperator(nil, e.Source.Where, "would undo what an operator has ended: "+strings.Join(p.ComesBack, "; "), "")
	case len(p.Unknown) > 0:
		return fmt.Errorf("%w: %s", ErrUnclear, p.Unknown[0])
	}
	return nil
}

// isSpent reports whether the latest word of any history is that a member runs with the settings of this restore.
func (e *Evidence) isSpent(taken *Copy) bool {
	return taken.Spent || slices.ContainsFunc(e.Copies, func(c Copy) bool { return c.Spent && c.mayFollow(taken) })
}
