package forward

import "github.com/rootd/rootd/transport/count"

// Stats are the statistics of a Forwarder.
type Stats struct {
	Connections, Flows int // open now: of TCP, of UDP
	Targets, Out       int // ports with a target for this member, and those whose target does not answer
	Counters
}

// Counters count events since the start.
type Counters struct {
	Accepted uint64 // connections
	Begun    uint64 // UDP flows
	Failed   uint64 // connections and flows without a target that answers
	Full     uint64 // connections and flows refused at a limit
	Lost     uint64 // UDP packets without a target

	ToTargets, ToDevices uint64 // bytes
}

// Stats returns the current statistics.
func (f *Forwarder) Stats() Stats {
	s := Stats{Connections: f.connections.len(), Flows: f.flows.len(), Counters: count.Load(&f.counters)}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.checks {
		if c.optional {
			continue
		}
		if s.Targets++; c.failure.Load() != nil {
			s.Out++
		}
	}
	return s
}
