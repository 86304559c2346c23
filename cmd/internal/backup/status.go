package backup

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
)

// callCopies asks a member for the copies that it writes.
const callCopies cluster.Call[cluster.None, []admin.BackupCopy] = "backups/1"

const (
	askWithin    = time.Second
	lateAfter    = 10 * time.Second // a change that has waited longer is reported
	overdueBy    = 3                // intervals
	byHandWithin = 2 * day          // a cluster without a schedule is not warned for so long after rootctl snapshot save
)

func (s *Service) handleCopies(context.Context, pki.Peer, cluster.None) ([]admin.BackupCopy, error) {
	return s.Copies(), nil
}

// Copies returns the copies that this member writes now.
func (s *Service) Copies() (all []admin.BackupCopy) {
	for _, c := range *s.copies.Load() {
		if !c.leads() {
			continue
		}
		archives := c.archiver.Status()
		behind, problem := c.status()
		if archives.Problem != "" {
			problem = archives.Problem
		}
		all = append(all, admin.BackupCopy{
			Kind: c.kind, Where: c.label, Member: s.o.Cluster.Name(), Archive: archives.Newest, Behind: behind.Seconds(), Problem: problem,
			Survives: c.kind != admin.CopyDisk && !sameDisk(c.label, s.o.Dir.Path),
		})
	}
	return all
}

// Counters returns the sums over the archives that this member writes, and the size and the duration of the newest.
func (s *Service) Counters() agent.Status {
	sum := s.o.Server.Status()
	for _, c := range *s.copies.Load() {
		if c.archiver == s.o.Server.Agent() {
			continue
		}
		one := c.archiver.Status()
		sum.Backups, sum.Failures, sum.Removed = sum.Backups+one.Backups, sum.Failures+one.Failures, sum.Removed+one.Removed
		if one.Backups > 0 && one.Newest.After(sum.Newest) {
			sum.Newest, sum.Bytes, sum.Took = one.Newest, one.Bytes, one.Took
		}
	}
	return sum
}

// Scheduled reports whether backups go to a store or to the other cluster.
func (s *Service) Scheduled() bool {
	return slices.ContainsFunc(*s.copies.Load(), func(c *copier) bool { return c.kind != admin.CopyDisk })
}

// Overdue returns a sentence if the newest backup outside the members is too old, else "".
func (s *Service) Overdue(now time.Time) string {
	if s.o.File != nil {
		return s.o.Server.Overdue(now)
	}
	state := s.o.Cluster.View().State()
	limit, taken := overdueBy*PolicyOf(state).Every, state.Backups.Last.Taken
	switch age := now.Sub(time.UnixMilli(taken)); {
	case !s.Scheduled() || age <= limit:
	case taken != 0:
		return fmt.Sprintf("the newest backup is %v old, the limit is %v", age.Round(max(time.Second, limit/100)), limit)
	case time.Since(s.started) > limit:
		return "no backup was ever made"
	}
	return ""
}

// allCopies returns the copies that this member and the leader write. With all set, it asks every member that is up.
func (s *Service) allCopies(ctx context.Context, state *fsm.State, all bool) (copies []admin.BackupCopy, leaderKnown bool) {
	c := s.o.Cluster
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	leader := fsm.ServerMember(c.Replica.Stats().LeaderID)
	answers, failures := make([][]admin.BackupCopy, len(state.Members)), make([]error, len(state.Members))
	var wg sync.WaitGroup
	for i := range state.Members {
		switch m := &state.Members[i]; {
		case m.ID == c.ID():
			answers[i] = s.Copies()
		case m.ID == leader || all && m.Status == fsm.StatusUp:
			wg.Go(func() { answers[i], failures[i] = callCopies.Ask(ctx, c.Calls, m.ID, cluster.None{}) })
		}
	}
	wg.Wait()
	at := slices.IndexFunc(state.Members, func(m fsm.Member) bool { return m.ID == leader })
	return slices.Concat(answers...), at >= 0 && failures[at] == nil
}

// Warnings returns what is wrong with the backups, one sentence each.
func (s *Service) Warnings(ctx context.Context) []string {
	state := s.o.Cluster.View().State()
	if !s.Scheduled() {
		return s.warnings(state, s.Copies(), true)
	}
	copies, leaderKnown := s.allCopies(ctx, state, false)
	return s.warnings(state, copies, leaderKnown)
}

func (s *Service) warnings(state *fsm.State, copies []admin.BackupCopy, leaderKnown bool) (all []string) {
	now := s.o.Cluster.View().Clock().Now()
	survives := slices.ContainsFunc(copies, func(c admin.BackupCopy) bool { return c.Survives && !c.Archive.IsZero() })
	switch policy := PolicyOf(state); {
	case !policy.On && s.o.File == nil:
		all = append(all, whyOff(state, &policy, now)...)
	case survives || !leaderKnown:
	case slices.ContainsFunc(copies, func(c admin.BackupCopy) bool { return c.Survives }):
		all = append(all, "no backup would survive this cluster yet: the first archive has not arrived; see rootctl backup status")
	default:
		all = append(all, "no backup would survive this cluster: all are on the disks of its members; "+
			"add a second cluster (rootctl token create --second-cluster) or a store (rootctl backup set --store)")
	}
	if why := s.Overdue(now); why != "" && s.o.File == nil { // with a file, it is among the problems of the member
		all = append(all, why+"; see rootctl backup status")
	}
	return append(all, failures(state, copies)...)
}

// Health is how the backups outside the members are. With neither failures nor Working, they are off or have not begun.
type Health struct {
	Failures []string // like [Service.Warnings], but only what has gone wrong, and not what is not set up
	Working  bool     // nothing fails, a copy outside the members is known, and each copy has an archive
}

// Health asks the leader for its copies.
func (s *Service) Health(ctx context.Context) Health {
	if !s.Scheduled() {
		return Health{}
	}
	state := s.o.Cluster.View().State()
	copies, _ := s.allCopies(ctx, state, false)
	return healthOf(state, copies, s.Overdue(s.o.Cluster.View().Clock().Now()))
}

func healthOf(state *fsm.State, copies []admin.BackupCopy, overdue string) (h Health) {
	if overdue != "" {
		h.Failures = append(h.Failures, overdue)
	}
	h.Failures = append(h.Failures, failures(state, copies)...)
	// Only a leader reports the copies outside the members, and one that is stepping down reports none.
	outside := func(c admin.BackupCopy) bool { return c.Kind != admin.CopyDisk }
	unproven := func(c admin.BackupCopy) bool { return c.Archive.IsZero() || c.Problem != "" }
	h.Working = len(h.Failures) == 0 && slices.ContainsFunc(copies, outside) && !slices.ContainsFunc(copies, unproven)
	return h
}

func failures(state *fsm.State, copies []admin.BackupCopy) (all []string) {
	for _, c := range copies {
		switch behind := time.Duration(c.Behind * float64(time.Second)); {
		case c.Problem != "" && (behind == 0 || behind > lateAfter):
			all = append(all, fmt.Sprintf("backups from %s to %s fail: %s", c.Member, c.Where, c.Problem))
		case behind > lateAfter:
			all = append(all, fmt.Sprintf("changes have been waiting for %v to reach the backup in %s", behind.Round(time.Second), c.Where))
		}
	}
	if d := lastDrill(state); d != nil && d.Failure != "" {
		all = append(all, fmt.Sprintf("the drill of %s has failed: %s", d.At.Format(time.DateOnly), d.Failure))
	}
	return all
}

// whyOff returns the warning for a cluster that makes no backups, unless somebody saves them by hand.
func whyOff(state *fsm.State, policy *Policy, now time.Time) []string {
	taken := state.Backups.Last.Taken
	age, newest := now.Sub(time.UnixMilli(taken)), "there is none"
	if taken != 0 {
		newest = fmt.Sprintf("the newest is %d days old", age/day)
	}
	fix := "rootctl backup set"
	if len(policy.Recipients) == 0 {
		fix += " --new-key recovery.key"
	}
	if state.Feature() < fsm.KindDocument.Level() {
		fix = "rootctl upgrade finalize, then " + fix
	}
	if age < byHandWithin && taken > state.Cluster.Restored {
		return nil
	}
	return []string{fmt.Sprintf("backups are off, and %s; to turn them on: %s", newest, fix)}
}

func lastDrill(state *fsm.State) *admin.Drill { return records.LastDrill.Get(records.In(state), "") }

// BackupStatus implements [admin.BackupEditor].
func (s *Service) BackupStatus(ctx context.Context) (*admin.BackupStatus, error) {
	state := s.o.Cluster.View().State()
	p := PolicyOf(state)
	copies, leaderKnown := s.allCopies(ctx, state, true)
	out := &admin.BackupStatus{
		On: p.On, Every: int64(p.Every.Seconds()), History: int64(p.History.Seconds()), Keep: p.Keep, Drill: lastDrill(state),
		Recipients: append([]string{}, p.Recipients...), Copies: append([]admin.BackupCopy{}, copies...),
		Warnings: append([]string{}, s.warnings(state, copies, leaderKnown)...),
	}
	if why := s.Overdue(s.o.Cluster.View().Clock().Now()); why != "" && s.o.File != nil {
		out.Warnings = append(out.Warnings, why)
	}
	if !leaderKnown {
		out.Warnings = append(out.Warnings, "no leader has answered: the copies outside the members are unknown")
	}
	if p.Store != nil {
		out.Store = &admin.BackupStore{Where: p.Store.Where, Endpoint: p.Store.Endpoint, Region: p.Store.Region}
	}
	return out, nil
}
