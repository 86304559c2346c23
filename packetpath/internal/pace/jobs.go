package pace

// Job is a kind of work that a member does for many devices.
type Job uint8

// The jobs, the most urgent first.
const (
	Failover   Job = iota // devices of a failed member that are called
	Reconnect             // devices of this member's last run that are called
	Admissions            // of known devices that come by themselves, and need a key agreement
	Resets                // single ones, and those of sweeps
	Drain                 // handoffs of a member that drains
	Standbys              // requests to other members to become one
	Sessions              // that this member makes for devices of other members, as their standby or to probe them
	Planets               // sent without a HELLO
	Moves                 // handoffs to a better member
	Probes                // of measurements
	RoundTrips            // ECHOs that only refresh a round trip
	jobCount
)

// urgency orders the jobs. Those of the same urgency do not wait for each other.
type urgency uint8

const (
	rescue       urgency = iota // devices are out
	leave                       // they will be out when the member stops
	upkeep                      // they would be out for longer after a failure
	optimization                // they have a longer round trip than they could have
)

// terms are the fixed properties of a job. Rates are steps per second.
type terms struct {
	urgency urgency
	usual   float64 // the rate at which it begins, which one core can keep
	highest float64
	savedMs float64 // for which it may save up its steps: two ticks of the loop that takes them
	burst   float64 // steps that it may save up, if that is more
}

var termsOf = [jobCount]terms{
	Failover:   {urgency: rescue, usual: 2_000, highest: 100_000, savedMs: 200},
	Reconnect:  {urgency: rescue, usual: 5_000, highest: 100_000, savedMs: 100},
	Admissions: {urgency: rescue, usual: 2_000, highest: 200_000, savedMs: 200, burst: 1_000},
	Resets:     {urgency: rescue, usual: 10_000, highest: 200_000, savedMs: 200},
	Drain:      {urgency: leave, usual: 2_000, highest: 40_000, savedMs: 100},
	Standbys:   {urgency: upkeep, usual: 2_000, highest: 8_000, savedMs: 200},
	Sessions:   {urgency: upkeep, usual: 4_000, highest: 8_000, savedMs: 200, burst: 2_000}, // the reader of the link agrees on their keys
	Planets:    {urgency: upkeep, usual: 1_000, highest: 50_000, savedMs: 200},
	Moves:      {urgency: optimization, usual: 200, highest: 10_000, savedMs: 100},
	Probes:     {urgency: optimization, usual: 750, highest: 30_000, savedMs: 100, burst: 18_000},
	RoundTrips: {urgency: optimization, usual: 100, highest: 5_000, savedMs: 200},
}

// Highest returns the rate that a job reaches on a member with any number of spare cores.
func (j Job) Highest() int { return int(termsOf[j].highest) }

// isUrgent reports whether a job may take all that the member can spare.
func (j Job) isUrgent() bool { return termsOf[j].urgency <= leave }
