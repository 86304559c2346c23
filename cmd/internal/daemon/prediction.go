package daemon

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/rootd/rootd/packetpath"
)

// A device needs four ports to show its kind of NAT, and one for each attempt. Each open port has a goroutine.
const (
	fewestPredictionPorts = 16
	mostPredictionPorts   = 256
)

// parsePredictionPorts reads relay.prediction_ports. For "off" it returns zeros.
func parsePredictionPorts(text string) (first, last uint16, err error) {
	text = strings.TrimSpace(text)
	if strings.EqualFold(text, "off") {
		return 0, 0, nil
	}
	from, to, _ := strings.Cut(strings.NewReplacer("–", "-", ":", "-").Replace(text), "-") // as the manual and firewalls write a range
	low, lowErr := strconv.ParseUint(strings.TrimSpace(from), 10, 16)
	high, highErr := strconv.ParseUint(strings.TrimSpace(to), 10, 16)
	if lowErr != nil || highErr != nil || low == 0 || high < low {
		return 0, 0, fmt.Errorf(`%q is not a range of ports: write one such as "9950-9981", or "off"`, text)
	}
	if n := high - low + 1; n < fewestPredictionPorts || n > mostPredictionPorts {
		return 0, 0, fmt.Errorf("%s has %d ports: give %d to %d", text, n, fewestPredictionPorts, mostPredictionPorts)
	}
	return uint16(low), uint16(high), nil
}

// prediction returns the options of the packet path. A successor does not inherit these sockets, because they are open only for seconds.
func (m *member) prediction() packetpath.Prediction {
	first, last, _ := parsePredictionPorts(m.cfg.Relay.PredictionPorts) // the configuration was checked
	return packetpath.Prediction{First: first, Last: last, Listen: m.listenBriefly}
}

// predictionState describes the prediction of ports for status and doctor; "" if it is off. Closed ports do no harm, so it is no warning.
func (m *member) predictionState() string {
	o, c := m.prediction(), m.root.Stats().Counters
	if o.First == 0 {
		return ""
	}
	return describePrediction(fmt.Sprintf("UDP %d-%d", o.First, o.Last), func(k packetpath.Counter) uint64 { return c[k] })
}

func describePrediction(ports string, count func(packetpath.Counter) uint64) string {
	switch {
	case count(packetpath.NATProbes) == 0 && count(packetpath.NATPortsTaken) > 0:
		return ports + " cannot be opened: stop what uses them, or change relay.prediction_ports"
	case count(packetpath.NATProbesAnswered) == 0 && count(packetpath.NATsUnknown) > 0:
		return "no device has reached " + ports + ": open them in the firewall, and fewer devices are relayed"
	case count(packetpath.NATProbes) == 0:
		return ports + ", not needed so far"
	}
	direct := count(packetpath.PredictionsDirect)
	return fmt.Sprintf("%s, %d of %d pairs became direct", ports, direct, direct+count(packetpath.PredictionsFailed))
}
