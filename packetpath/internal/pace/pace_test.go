package pace

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

const (
	tick  = 100
	start = 1_800_000_000_000
)

// member is a model: each step causes packets, which wait in a socket until the cores have time for them.
type member struct {
	Pacer
	now       int64
	capacity  float64 // steps per second
	buffer    float64 // steps whose packets the socket holds
	backlog   float64
	dropped   float64
	isBusy    bool // another member is
	remaining map[Job]int
}

func newMember(capacity float64, work map[Job]int) *member {
	return &member{now: start, capacity: capacity, buffer: 1_500, remaining: work}
}

func (m *member) runTick() {
	for j := range jobCount {
		for m.remaining[j] > 0 && m.Take(j, 1, m.now) {
			m.remaining[j]--
			m.backlog++
		}
	}
	m.now += tick
	m.backlog = max(0, m.backlog-m.capacity*tick/1000)
	overflow := max(0, m.backlog-m.buffer)
	m.backlog -= overflow
	m.dropped += overflow
	m.Adjust(Load{Loss: overflow / (overflow + m.capacity*tick/1000), Fill: m.backlog / m.buffer, AnyoneBusy: m.isBusy}, m.now)
}

// finish returns the seconds until a job is done.
func (m *member) finish(j Job) float64 {
	began := m.now
	for m.remaining[j] > 0 {
		m.runTick()
	}
	return float64(m.now-began) / 1000
}

func TestFailoverTakesTheTimeThatItsWorkNeeds(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 30 {
		capacity := float64(int(300) << random.IntN(8))
		devices := int(capacity) * (10 + random.IntN(20))
		m := newMember(capacity, map[Job]int{Failover: devices})
		took, needed := m.finish(Failover), float64(devices)/capacity
		if took > 1.5*needed+3 || m.dropped > float64(devices)/100 {
			t.Errorf("%d devices at a capacity of %.0f a second took %.1f s, and %.0f were dropped", devices, capacity, took, m.dropped)
		}
	}
}

func TestRates(t *testing.T) {
	const plenty = 1 << 30
	tests := []struct {
		name   string
		work   map[Job]int
		limit  int
		isBusy bool
		job    Job
		want   int // after 15 s
	}{
		{name: "an idle job keeps its usual rate", job: Drain, want: 2_000},
		{name: "a job grows to its highest rate", work: map[Job]int{Moves: plenty}, job: Moves, want: 10_000},
		{name: "it returns to the usual one", work: map[Job]int{Drain: 10_000}, job: Drain, want: 2_000},
		{name: "a low limit holds", work: map[Job]int{Drain: plenty}, job: Drain, limit: 50, want: 50},
		{name: "a high limit is used", work: map[Job]int{Drain: plenty}, job: Drain, limit: 9_000, want: 9_000},
		{name: "moves wait for a drain", work: map[Job]int{Drain: plenty, Moves: plenty}, job: Moves, want: 20},
		{name: "a drain waits for a failover", work: map[Job]int{Failover: plenty, Drain: plenty}, job: Drain, want: 200},
		{name: "moves wait for admissions", work: map[Job]int{Admissions: plenty, Moves: plenty}, job: Moves, want: 20},
		{name: "admissions do not wait", work: map[Job]int{Failover: plenty, Admissions: plenty}, job: Admissions, want: 200_000},
		{name: "moves do not wait for upkeep", work: map[Job]int{Standbys: plenty, Moves: plenty}, job: Moves, want: 10_000},
		{name: "upkeep spares a busy cluster", work: map[Job]int{Standbys: plenty}, isBusy: true, job: Standbys, want: 2_000},
		{name: "a drain does not", work: map[Job]int{Drain: plenty}, isBusy: true, job: Drain, want: 40_000},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			m := newMember(1e6, tc.work)
			m.isBusy = tc.isBusy
			m.Limit(tc.job, tc.limit)
			for range 15_000 / tick {
				m.runTick()
			}
			if got := m.Rate(tc.job); got != tc.want {
				t.Errorf("%d a second, want %d", got, tc.want)
			}
		})
	}
}

func TestWaitingNewcomersSlowDownAllButTheirAdmission(t *testing.T) {
	var p Pacer
	p.Adjust(Load{Newcomers: 50_000}, start)
	if admissions, resets := p.Rate(Admissions), p.Rate(Resets); admissions != 2_000 || resets != 6_000 {
		t.Errorf("%d admissions and %d resets a second, want 2000 and 6000", admissions, resets)
	}
}

func TestWorkEndsOnAMemberThatNeverKeepsUp(t *testing.T) {
	var p Pacer
	taken := 0
	for now := int64(start); now < start+60_000; now += tick {
		p.Adjust(Load{Loss: 0.5, Fill: 1}, now)
		for p.Take(Failover, 1, now) {
			taken++
		}
	}
	if taken < 60*200 || taken > 61*220 {
		t.Errorf("%d steps in a minute, want 200 a second", taken)
	}
}

func TestBehindAndOverloaded(t *testing.T) {
	tests := []struct {
		load                   Load
		lasts, later           int64
		isBehind, isOverloaded bool
	}{
		{load: Load{Loss: 0.04, Fill: 0.3, Newcomers: 50_000, IsLate: true}, lasts: 20_000},
		{load: Load{Loss: 0.05}, isBehind: true},
		{load: Load{Fill: 0.01, WaitedMs: 300}, isBehind: true},
		{load: Load{Fill: 0.9}, lasts: 9_000, later: 2_900, isBehind: true},
		{load: Load{Fill: 0.9}, lasts: 9_000, later: 3_000},
		{load: Load{Fill: 0.9}, lasts: 10_000, isBehind: true, isOverloaded: true},
		{load: Load{Fill: 0.9}, lasts: 10_000, later: 59_000, isOverloaded: true},
		{load: Load{Fill: 0.9}, lasts: 10_000, later: 60_000},
	}
	for _, tc := range tests {
		t.Run(fmt.Sprintf("%+v for %d ms, %d ms later", tc.load, tc.lasts, tc.later), func(t *testing.T) {
			var p Pacer
			for ms := int64(0); ms <= tc.lasts; ms += tick {
				p.Adjust(tc.load, start+ms)
			}
			now := start + tc.lasts + tc.later
			if p.IsBehind(now) != tc.isBehind || p.IsOverloaded(now) != tc.isOverloaded {
				t.Errorf("behind: %v, overloaded: %v; want %v, %v", p.IsBehind(now), p.IsOverloaded(now), tc.isBehind, tc.isOverloaded)
			}
		})
	}
}

func TestPacerAllocatesNothing(t *testing.T) {
	var p Pacer
	allocations := testing.AllocsPerRun(10, func() {
		p.Adjust(Load{Fill: 1}, start)
		p.Take(Resets, 1, start)
	})
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}
