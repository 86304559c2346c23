package replica

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/wait"
)

// SupervisorOptions are what a supervisor needs.
type SupervisorOptions struct {
	View   *fsm.View
	Log    Log
	Logger *slog.Logger // nil: none

	// Self returns the report about this member, false if there is none yet.
	Self func() (fsm.HealthReport, bool)
}

const (
	// healthInterval is the time between two health entries. Members should report at least twice as often.
	healthInterval = 5 * time.Second
	reportOverdue  = 3 * time.Second

	// Each entry costs every member a write to its disk. So there are fewer while they would tell nothing new.
	idleInterval  = 15 * time.Second
	aloneInterval = time.Minute
	idleAfter     = time.Minute // without another entry
)

// Supervisor watches the members, at the leader. It puts their reports into the log, many in one entry. It declares members down that have
// been silent for the setting member_down_after, by the time in the log.
//
// Members need a while to find a new leader. So it declares no member down before it has led for member_down_after.
//
// Any goroutine may call Report. Run belongs to one.
type Supervisor struct {
	opts SupervisorOptions
	log  *slog.Logger

	mu      sync.Mutex
	reports map[table.MemberID]received // since the last entry; guarded by mu
}

// received is a report, and when it came.
type received struct {
	report fsm.HealthReport
	at     time.Time
}

// NewSupervisor returns a supervisor.
func NewSupervisor(o SupervisorOptions) *Supervisor {
	return &Supervisor{opts: o, log: orDiscard(o.Logger), reports: make(map[table.MemberID]received)}
}

// Report takes a member's report about itself. The latest one counts. It has no effect at a member that does not lead.
func (s *Supervisor) Report(h fsm.HealthReport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.reports) < fsm.MaxReports || s.reports[h.Member].report.Member != 0 {
		s.reports[h.Member] = received{h, time.Now()}
	}
}

// Run supervises whenever this member leads, until ctx ends. It returns nil.
func (s *Supervisor) Run(ctx context.Context) error {
	var leads, last time.Time
	var activity activity
	for wait.Tick(ctx, time.Second) {
		now := time.Now()
		isIdle := activity.isIdle(s.opts.View, now)
		switch {
		case !s.opts.Log.IsLeader():
			leads = time.Time{}
			continue
		case leads.IsZero():
			leads, last = now, time.Time{}
		}
		const early = time.Second / 2 // ticks are not exact
		if now.Sub(leads) < reportOverdue-early || now.Sub(last) < s.interval(isIdle)-early {
			continue
		}
		last = now
		if err := s.collect(ctx); err != nil {
			if ctx.Err() == nil && !errors.Is(err, ErrDisk) { // disk errors are logged elsewhere
				s.log.Warn("health of the members not logged", "error", err)
			}
			continue
		}
		if now.Sub(leads) >= s.opts.View.State().Settings.MemberDownAfter {
			s.declare(ctx)
		}
	}
	return nil
}

// activity notices when the log has an entry other than one of health.
type activity struct {
	lastChange uint64
	changed    time.Time
}

func (a *activity) isIdle(view *fsm.View, now time.Time) bool {
	if index := view.LastChange(); index != a.lastChange {
		a.lastChange, a.changed = index, now
	}
	return now.Sub(a.changed) >= idleAfter
}

// interval returns the time between the last health entry and the next.
func (s *Supervisor) interval(isIdle bool) time.Duration {
	state := s.opts.View.State()
	switch {
	case len(state.Members) < 2:
		return aloneInterval
	case isIdle && !s.hasNews(state):
		return idleInterval
	}
	return healthInterval
}

// hasNews reports whether the report of a member is overdue, or differs from the one in the log. The last report of a member that falls
// silent is so logged within seconds, and its silence counts from then.
func (s *Supervisor) hasNews(state *fsm.State) bool {
	if h, ok := s.opts.Self(); ok {
		s.Report(h)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range state.Members {
		m := &state.Members[i]
		r := s.reports[m.ID]
		if m.Status == fsm.StatusUp && (time.Since(r.at) > reportOverdue || m.Health == nil || differs(m.Health, &r.report)) {
			return true
		}
	}
	return false
}

// differs reports whether two reports differ by more than noise in something that members act on.
func differs(a, b *fsm.HealthReport) bool {
	const loadNoise, rttNoise = 50, 2000 // ‰, µs
	distance := func(x, y uint32) uint32 { return max(x, y) - min(x, y) }
	sameProbe := func(p, q fsm.Probe) bool {
		return p.Member == q.Member && p.Asked == q.Asked && p.Answered == q.Answered && distance(p.RTT, q.RTT) <= rttNoise+p.RTT/10
	}
	sameLoad := distance(uint32(a.Load), uint32(b.Load)) <= loadNoise && a.Sessions == b.Sessions
	return a.Epoch != b.Epoch || a.Geo != b.Geo || !sameLoad || !slices.EqualFunc(a.Probes, b.Probes, sameProbe)
}

func (s *Supervisor) collect(ctx context.Context) error {
	if h, ok := s.opts.Self(); ok {
		s.Report(h)
	}
	taken := s.take()
	st := s.opts.View.State()
	c := new(fsm.Health)
	for id, r := range taken {
		if m, ok := st.Member(id); ok && m.Epoch == r.report.Epoch {
			c.Reports = append(c.Reports, r.report)
		}
	}
	slices.SortFunc(c.Reports, func(a, b fsm.HealthReport) int { return int(a.Member) - int(b.Member) })
	if err := proposeOnce(ctx, s.opts.Log, c); err != nil {
		s.giveBack(taken)
		return err
	}
	return nil
}

// take returns the new reports, without those that came while another member led.
func (s *Supervisor) take() map[table.MemberID]received {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.reports
	s.reports = make(map[table.MemberID]received)
	for id, r := range taken {
		if time.Since(r.at) > 2*healthInterval && len(s.opts.View.State().Members) > 1 {
			delete(taken, id)
		}
	}
	return taken
}

// giveBack keeps reports that did not get into the log, unless newer ones have come.
func (s *Supervisor) giveBack(taken map[table.MemberID]received) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, r := range taken {
		if _, ok := s.reports[id]; !ok {
			s.reports[id] = r
		}
	}
}

// declare declares members down that have been silent for too long.
func (s *Supervisor) declare(ctx context.Context) {
	st := s.opts.View.State()
	for i := range st.Members {
		m := &st.Members[i]
		silence := st.Silence(m)
		if m.Status != fsm.StatusUp || silence < st.Settings.MemberDownAfter {
			continue
		}
		if err := proposeOnce(ctx, s.opts.Log, &fsm.MemberDown{ID: m.ID, Epoch: m.Epoch}); err != nil {
			s.log.Warn("silent member not declared down", "member", m.Name, "error", err)
			continue
		}
		s.log.Warn("member is down", "member", m.Name, "silence", silence)
	}
}
