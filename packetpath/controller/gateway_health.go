package controller

import (
	"encoding/json"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// gatewayState is what the members have found of a gateway.
type gatewayState string

const (
	gatewayUnknown gatewayState = "" // no member has had a sign of it since it became a gateway
	gatewayUp      gatewayState = admin.GatewayUp
	gatewayDown    gatewayState = admin.GatewayDown
	gatewayBack    gatewayState = admin.GatewayBack // it answers again; devices return once it has stayed well
)

// rank is lowest for the state that devices prefer.
func (s gatewayState) rank() int {
	switch s {
	case gatewayUp:
		return 0
	case gatewayBack:
		return 1
	case gatewayDown:
		return 3
	default:
		return 2
	}
}

const (
	// A gateway that is back must stay well for a time before devices return. The time doubles with each failure in a row.
	shortestProbation = time.Minute
	longestProbation  = 32 * time.Minute
	// forgivenAfter is how long a gateway must be up for its next failure to count as the first.
	forgivenAfter = time.Hour
)

// gatewayHealth is the value of a record in [record.Gateways].
type gatewayHealth struct {
	State    gatewayState `json:"state"`
	Since    int64        `json:"since"`              // ms since 1970
	Failures int          `json:"failures,omitempty"` // in a row
}

// apart returns the ms between the last changes of two gateways.
func (h gatewayHealth) apart(other gatewayHealth) int64 {
	return max(h.Since-other.Since, other.Since-h.Since)
}

// probationEnd returns when a gateway that is back counts as up, in ms since 1970.
func (h gatewayHealth) probationEnd() int64 {
	probation := shortestProbation
	for i := 1; i < h.Failures && probation < longestProbation; i++ {
		probation *= 2
	}
	return h.Since + probation.Milliseconds()
}

// afterFailure returns the health of a gateway that has failed at a time.
func (h gatewayHealth) afterFailure(now int64) gatewayHealth {
	if h.State == gatewayUp && now-h.Since >= forgivenAfter.Milliseconds() {
		h.Failures = 0
	}
	return gatewayHealth{State: gatewayDown, Since: now, Failures: h.Failures + 1}
}

// afterSign returns the health of a gateway that has shown itself at a time.
func (h gatewayHealth) afterSign(now int64) gatewayHealth {
	switch {
	case h.State == gatewayDown:
		return gatewayHealth{State: gatewayBack, Since: now, Failures: h.Failures}
	case h.State == gatewayUnknown, h.State == gatewayBack && now >= h.probationEnd():
		return gatewayHealth{State: gatewayUp, Since: now, Failures: h.Failures}
	}
	return h
}

func (k deviceKey) recordKey() string { return k.network.String() + k.device.String() }

// record returns the record of a gateway. That of the zero value deletes it.
func (h gatewayHealth) record(k deviceKey) record.Record {
	r := record.Record{Collection: record.Gateways, Key: k.recordKey()}
	if h.State != gatewayUnknown {
		value, _ := json.Marshal(h) // plain data
		r.Network, r.Value = k.network, string(value)
	}
	return r
}

// healthTable is the decoded records of all gateways. It is immutable.
type healthTable struct {
	records *record.Set // from which it was made
	version record.Version
	all     map[deviceKey]gatewayHealth
}

// gatewayHealth returns the health of all gateways in a state. The caller must not change it.
func (c *Controller) gatewayHealth(state *fsm.State) map[deviceKey]gatewayHealth {
	return c.healthTable(state).all
}

func (c *Controller) healthTable(state *fsm.State) *healthTable {
	if t := c.health.Load(); t != nil && t.records == state.Records {
		return t
	}
	t := &healthTable{records: state.Records, version: state.Records.VersionOf(record.Gateways), all: map[deviceKey]gatewayHealth{}}
	for r := range state.Records.In(record.Gateways) {
		var h gatewayHealth
		device, err := vl1.ParseAddress(r.Key[min(len(r.Key), len(r.Network.String())):])
		if err == nil && json.Unmarshal([]byte(r.Value), &h) == nil { // one that cannot be read counts as unknown
			t.all[deviceKey{r.Network, device}] = h
		}
	}
	c.health.Store(t)
	return t
}

// gatewaySwitch is a recent change of health in a network.
type gatewaySwitch struct {
	began, next time.Time
}

// followGateways pushes the routes that follow from a change of health. It does so again with growing pauses, until each device has asked
// by itself: one that is between two members misses a push, and a member often fails together with a gateway.
func (f *follower) followGateways(state *fsm.State, now time.Time) {
	if next := f.healthTable(state); next.version != f.gateways.version {
		for k, h := range next.all {
			if f.gateways.all[k] != h {
				f.switches[k.network] = &gatewaySwitch{began: now, next: now}
			}
		}
		f.gateways = next
	}
	for id, s := range f.switches {
		age := now.Sub(s.began)
		if !now.Before(s.next) {
			f.spreader.addRoutes(id)
			s.next = now.Add(max(time.Second, age/2))
		}
		if age > askEvery*time.Millisecond {
			delete(f.switches, id)
		}
	}
}
