package replica

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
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
	// Reached reports whether another member reaches one whose reports are missing. nil: none is asked.
	Reached func(context.Context, table.MemberID) bool
}

const (
	// healthInterval is the time between two health entries. Members should report more often.
	healthInterval = 5 * time.Second
	reportOverdue  = 4500 * time.Millisecond // members report at least every four seconds
	firstEntry     = 3 * time.Second         // after an election; members report to a new leader within two seconds

	// excusedFactor times member_down_after is how long a member may stay up while only others reach it.
	excusedFactor = 10

	// Each entry costs every member a write to its disk. So there are fewer while they would tell nothing new.
	idleInterval  = 15 * time.Second
	aloneInterval = time.Minute
	idleAfter     = time.Minute // see activity
)

// Supervisor watches the members, at the leader. It puts their reports into the log, many in one entry. It declares members down that have
// been silent for the setting member_down_after, by the time in the log.
//
// If only the link between a member and the leader is down, the member still serves its devices, and a failover would do more harm than
// the wait. So it stays up for some minutes while another member reaches it, unless it misses a change of who has access.
//
// Members need a while to find a new leader. So it declares no member down before it has led for member_down_after.
//
// Any goroutine may call Report. Run belongs to one.
type Supervisor struct {
	opts SupervisorOptions
	log  *slog.Logger

	mu      sync.Mutex
	reports map[table.MemberID]received // since the last entry; guarded by mu

	// accessSeen is the state at the last look in which each member had reported. It belongs to the goroutine of Run.
	accessSeen map[table.MemberID]access
}

// access identifies the networks and access rules of a state.
type access struct {
	networks *network.Set
	rules    fsm.AccessVersion
}

func accessOf(s *fsm.State) access { return access{s.Networks, s.AccessVersion()} }

// received is a report, and when it came.
type received struct {
	report fsm.HealthReport
	at     time.Time
}

// NewSupervisor returns a supervisor.
func NewSupervisor(o SupervisorOptions) *Supervisor {
	return &Supervisor{opts: o, log: orDiscard(o.Logger), reports: make(map[table.MemberID]received), accessSeen: map[table.MemberID]access{}}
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
			clear(s.accessSeen)
		}
		const early = time.Second / 2 // ticks are not exact
		if now.Sub(leads) < firstEntry-early || now.Sub(last) < s.interval(isIdle)-early {
			continue
		}
		last = now
		if err := s.collect(ctx); err != nil {
			if ctx.Err() == nil && !errors.Is(err, ErrDisk) { // disk errors are logged elsewhere
				s.log.Warn("health of the members not logged", "error", err)
			}
			continue
		}
		s.noteAccess()
		if now.Sub(leads) >= s.opts.View.State().Settings.MemberDownAfter {
			s.declare(ctx)
		}
	}
	return nil
}

// activity notices when the log has an entry other than one of health. The next health entry then follows soon, because members compare
// their states after it. The start of a member and a change of a record keep the log active for longer: their age is measured by health
// entries.
type activity struct {
	lastChange uint64
	epochs     int // sum of all
	records    *record.Set
	until      time.Time
}

func (a *activity) isIdle(view *fsm.View, now time.Time) bool {
	state, index, epochs := view.State(), view.LastChange(), 0
	for i := range state.Members {
		epochs += int(state.Members[i].Epoch)
	}
	switch soon := now.Add(healthInterval); {
	case epochs != a.epochs, state.Records != a.records:
		a.until = now.Add(idleAfter)
	case index != a.lastChange && soon.After(a.until):
		a.until = soon
	}
	a.lastChange, a.epochs, a.records = index, epochs, state.Records
	return !now.Before(a.until)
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
		if m.Status == fsm.StatusUp && (time.Since(r.at) > reportOverdue || ReportDiffers(m.Health, &r.report)) {
			return true
		}
	}
	return false
}

// ReportDiffers reports whether a report differs from the one in the log, which may be nil, by more than noise in something that members
// act on.
func ReportDiffers(logged, now *fsm.HealthReport) bool {
	const loadNoise = 50 // ‰
	if logged == nil {
		return true
	}
	sameLoad := difference(uint32(logged.Load), uint32(now.Load)) <= loadNoise && logged.Sessions == now.Sessions
	return logged.Epoch != now.Epoch || logged.Geo != now.Geo || !sameLoad || ProbesDiffer(logged.Probes, now.Probes)
}

// ProbesDiffer is [ReportDiffers] for the probes of the reports.
func ProbesDiffer(logged, now []fsm.Probe) bool {
	const rttNoise = 2000 // µs
	inSite := uint32(scaled(siteRTT, narrower).Microseconds())
	return !slices.EqualFunc(logged, now, func(p, q fsm.Probe) bool {
		showsSite := q.RTT != 0 && q.RTT <= inSite && p.RTT > inSite // a site is smaller than the noise
		sameTrip := !showsSite && difference(p.RTT, q.RTT) <= rttNoise+p.RTT/10
		return p.Member == q.Member && p.Asked == q.Asked && p.Answered == q.Answered && sameTrip
	})
}

func difference(x, y uint32) uint32 { return max(x, y) - min(x, y) }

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

// noteAccess notes the present access for the members that have just reported.
func (s *Supervisor) noteAccess() {
	st := s.opts.View.State()
	for i := range st.Members {
		if m := &st.Members[i]; st.Silence(m) == 0 {
			s.accessSeen[m.ID] = accessOf(st)
		}
	}
}

// mayExcuse reports whether a member without reports may stay up, if another member reaches it.
func mayExcuse(silence, downAfter time.Duration, missesAccess bool) bool {
	return !missesAccess && silence < excusedFactor*downAfter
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
		missesAccess := s.accessSeen[m.ID] != accessOf(st)
		if s.opts.Reached != nil && mayExcuse(silence, st.Settings.MemberDownAfter, missesAccess) && s.opts.Reached(ctx, m.ID) {
			continue
		}
		if err := proposeOnce(ctx, s.opts.Log, &fsm.MemberDown{ID: m.ID, Epoch: m.Epoch}); err != nil {
			s.log.Warn("silent member not declared down", "member", m.Name, "error", err)
			continue
		}
		s.log.Warn("member is down", "member", m.Name, "silence", silence)
	}
}
