package policy

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/input"
)

// The protocols that a sentence can name. ICMP stands for ping, in IPv4 and IPv6.
const (
	TCP  = "tcp"
	UDP  = "udp"
	ICMP = "icmp"
)

// Ports are a range of ports of a protocol, both ends included. Those of ICMP are 0.
type Ports struct {
	Protocol    string
	First, Last uint16
}

// String returns the ports as [ParsePorts] reads them.
func (p Ports) String() string {
	switch {
	case p.Protocol == ICMP || p.all():
		return p.Protocol
	case p.First == p.Last:
		return fmt.Sprintf("%s/%d", p.Protocol, p.First)
	}
	return fmt.Sprintf("%s/%d-%d", p.Protocol, p.First, p.Last)
}

func (p Ports) all() bool { return p.First == 0 && p.Last == math.MaxUint16 }

// Contains reports whether p has all of the other ports.
func (p Ports) Contains(other Ports) bool {
	return p.Protocol == other.Protocol && p.First <= other.First && other.Last <= p.Last
}

// ParsePorts reads a list such as "tcp/80, 443, udp/5000-5100 and icmp". A number alone has the protocol before it.
func ParsePorts(text string) (all []Ports, err error) {
	for word := range strings.FieldsSeq(strings.ReplaceAll(strings.ToLower(text), ",", " ")) {
		if word == "and" || word == "or" {
			continue
		}
		full := word
		if len(all) > 0 && word[0] >= '0' && word[0] <= '9' {
			full = all[len(all)-1].Protocol + "/" + word
		}
		ports, ok := parsePortWord(full)
		if !ok {
			return nil, badPorts(word)
		}
		all = append(all, ports)
	}
	if len(all) == 0 {
		return nil, badPorts(text)
	}
	return slices.Compact(all), nil
}

func badPorts(text string) error {
	return fmt.Errorf("%q is not understood: write tcp/PORT, udp/PORT, a range such as tcp/8000-8100, tcp, udp or icmp", input.Clip(text))
}

func parsePortWord(word string) (_ Ports, ok bool) {
	protocol, numbers, hasNumbers := strings.Cut(word, "/")
	switch {
	case protocol == ICMP:
		return Ports{Protocol: ICMP}, !hasNumbers
	case protocol != TCP && protocol != UDP:
		return Ports{}, false
	case !hasNumbers:
		return Ports{protocol, 0, math.MaxUint16}, true
	}
	from, to, isRange := strings.Cut(numbers, "-")
	if !isRange {
		to = from
	}
	first, firstErr := strconv.ParseUint(from, 10, 16)
	last, lastErr := strconv.ParseUint(to, 10, 16)
	return Ports{protocol, uint16(first), uint16(last)}, firstErr == nil && lastErr == nil && 0 < first && first <= last
}
