package services

import (
	"strings"
	"sync/atomic"
)

// Counter identifies a counter of [Services].
type Counter int

// The counters.
const (
	Accepted Counter = iota
	Answered
	Sent
	CredentialsSent
	Lacked
	Denied
	Forged
	Filtered
	Malformed
	Ignored
	ReceiveDropped
	SendDropped
	SendUnknown
	SendFailed
	PassedOn
	numCounters
)

// CounterDefs holds the metric label and the help text of each [Counter].
var CounterDefs = [numCounters]struct{ Name, Help string }{
	Accepted:        {"accepted", "IP packets of devices"},
	Answered:        {"answered", "ARP and neighbour discovery requests for the address of a service"},
	Sent:            {"sent", "IP packets to devices"},
	CredentialsSent: {"credentials", "packets with the root's credentials"},
	Lacked:          {"credentials_lacked", "frames that a device refused because it lacked the root's credentials"},
	Denied:          {"denied", "frames of devices that are not authorized"},
	Forged:          {"forged", "packets with an IP address that is not the device's"},
	Filtered:        {"filtered", "frames that the rules of the network drop"},
	Malformed:       {"malformed", "packets that cannot be read"},
	Ignored:         {"ignored", "frames that are not for a service"},
	ReceiveDropped:  {"receive_dropped", "packets from devices, dropped at a full queue"},
	SendDropped:     {"send_dropped", "IP packets to devices, dropped at a full queue"},
	SendUnknown:     {"send_unknown", "IP packets to an address that no device has"},
	PassedOn:        {"passed_on", "IP packets of devices for a connection at another member"},
	SendFailed:      {"send_failed", "packets to devices that no member reaches"},
}

type counters [numCounters]atomic.Uint64

func (c *counters) inc(n Counter) { c[n].Add(1) }

// Stats are the statistics of services since this member started.
type Stats struct {
	Counters    [numCounters]uint64 // indexed by Counter
	Networks    int                 // with services
	Connections int                 // that are open
	Flows       int                 // connections and UDP flows of devices that this or another member owns
}

// Stats returns the current statistics.
func (s *Services) Stats() (v Stats) {
	for i := range v.Counters {
		v.Counters[i] = s.counters[i].Load()
	}
	v.Flows, v.Connections = int(s.flows.Load()), int(s.open.Load())
	if nodes := s.nodes.Load(); nodes != nil {
		v.Networks = len(*nodes)
	}
	return v
}

// CounterHelp explains all counters in one sentence.
func CounterHelp() string {
	var all []string
	for _, d := range CounterDefs {
		all = append(all, d.Help+" ("+d.Name+")")
	}
	return "What services handled: " + strings.Join(all, ", ") + "."
}
