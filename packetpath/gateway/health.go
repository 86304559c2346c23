// Package gateway decides which gateway a device uses, and monitors the health of gateways.
//
//	health.go      the health of a gateway, as the log stores it
//	choice.go      chooses the gateways of a device, from the log alone; turns.go keeps devices where they are among equals
//	ranges.go      leaves out the routes that would take a device away from its own LAN
//	hops.go        the virtual next hops of a network, and the gateways behind them
//	monitor.go     probes gateways, and suspects those that do not answer
//	checks.go      what is tested through a gateway; forwarding.go runs these checks
//	confirm.go     asks the other members about a suspect, and logs its new health
package gateway

import (
	"encoding/json"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Key names a gateway: a device in a network.
type Key struct {
	Network vl2.NetworkID `json:"network"`
	Device  vl1.Address   `json:"device"`
}

// State is what the members have found of a gateway.
type State string

// The states of a gateway.
const (
	Unknown State = "" // no member has heard it since it became a gateway
	Up      State = admin.GatewayUp
	Down    State = admin.GatewayDown
	Back    State = admin.GatewayBack // it answers again; devices return once it has stayed well
)

// rankNotForwarding is the rank of a gateway that answers, but fails a check of the route.
const rankNotForwarding = 3

// rank is lowest for the state that devices prefer.
func (s State) rank() int {
	switch s {
	case Up:
		return 0
	case Back:
		return 1
	case Down:
		return rankNotForwarding + 1
	default:
		return 2
	}
}

const (
	// A gateway that is back must stay well for a time before devices return. The time doubles with each failure in a row.
	shortestHoldDown = time.Minute
	longestHoldDown  = 32 * time.Minute
	// failuresResetAfter is how long a gateway must be up for its next failure to count as the first.
	failuresResetAfter = time.Hour
)

// Health is the value of a record in [record.Gateways].
type Health struct {
	State    State `json:"state"`
	Since    int64 `json:"since"`              // ms since 1970
	Failures int   `json:"failures,omitempty"` // in a row

	// The following are written from [network.NextHopLevel] on, because older members would choose other gateways.
	Turn    int    `json:"turn,omitempty"` // among equal gateways, devices use the one with the lowest
	Failing Checks `json:"failing,omitempty"`
}

// works reports whether the gateway answers.
func (h Health) works() bool { return h.State == Up || h.State == Back }

// apart returns the ms between the last changes of two gateways.
func (h Health) apart(other Health) int64 {
	return max(h.Since-other.Since, other.Since-h.Since)
}

// HoldDownEnd returns when a gateway that is back counts as up, in ms since 1970.
func (h Health) HoldDownEnd() int64 {
	holdDown := shortestHoldDown
	for i := 1; i < h.Failures && holdDown < longestHoldDown; i++ {
		holdDown *= 2
	}
	return h.Since + holdDown.Milliseconds()
}

// afterFailure returns the health of a gateway that has failed at a time.
func (h Health) afterFailure(now int64) Health {
	if h.State == Up && now-h.Since >= failuresResetAfter.Milliseconds() {
		h.Failures = 0
	}
	h.State, h.Since, h.Failures = Down, now, h.Failures+1
	return h
}

// afterFailedCheck returns the health of a gateway that has failed a check at a time. It stays in use for its other routes.
func (h Health) afterFailedCheck(c check, now int64) Health {
	if !c.Kind.isAboutSetup() && h.Since != now { // checks that fail together count as one failure
		h.Since, h.Failures = now, h.afterFailure(now).Failures
	}
	h.Failing = checksOf(append(h.Failing.names(), c.name()))
	return h
}

// afterAnswer returns the health of a gateway that has presented its certificate at a time.
func (h Health) afterAnswer(now int64) Health {
	switch {
	case h.State == Down:
		h.State, h.Since = Back, now
	case h.State == Unknown, h.State == Back && now >= h.HoldDownEnd():
		h.State, h.Since = Up, now
	}
	return h
}

func (k Key) recordKey() string { return k.Network.String() + k.Device.String() }

// record returns the record of a gateway. That of the zero value deletes it.
func (h Health) record(k Key) record.Record {
	r := record.Record{Collection: record.Gateways, Key: k.recordKey()}
	if h.State != Unknown {
		value, _ := json.Marshal(h) // plain data
		r.Network, r.Value = k.Network, string(value)
	}
	return r
}

// HealthTable is the health of all gateways in one state of the log. It is immutable.
type HealthTable struct {
	version record.Version
	all     map[Key]Health
}

// Get returns the health of a gateway.
func (t *HealthTable) Get(k Key) Health { return t.all[k] }

// ChangedSince returns the networks in which the health of a gateway differs from that in an older table, each with the time of its last
// change in ms since 1970.
func (t *HealthTable) ChangedSince(old *HealthTable) map[vl2.NetworkID]int64 {
	if t.version == old.version {
		return nil
	}
	networks := map[vl2.NetworkID]int64{}
	for k, h := range t.all {
		if old.all[k] != h {
			networks[k.Network] = max(networks[k.Network], h.Since)
		}
	}
	return networks
}

// HealthCache decodes the records of gateways once for each state of the records. Any goroutine may use it. The zero value is ready.
type HealthCache struct {
	last atomic.Pointer[cachedHealth]
}

type cachedHealth struct {
	records *record.Set
	table   *HealthTable
}

// Of returns the health of all gateways in a state.
func (c *HealthCache) Of(state *fsm.State) *HealthTable {
	if last := c.last.Load(); last != nil && last.records == state.Records {
		return last.table
	}
	t := &HealthTable{version: state.Records.VersionOf(record.Gateways), all: map[Key]Health{}}
	for r := range state.Records.In(record.Gateways) {
		var h Health
		device, err := vl1.ParseAddress(r.Key[min(len(r.Key), len(r.Network.String())):])
		if err == nil && json.Unmarshal([]byte(r.Value), &h) == nil { // one that cannot be read counts as unknown
			t.all[Key{r.Network, device}] = h
		}
	}
	c.last.Store(&cachedHealth{state.Records, t})
	return t
}
