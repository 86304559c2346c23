package policy

import (
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/input"
)

func tcpPort(port uint16) Ports { return Ports{TCP, port, port} }

// wellKnownPorts are the names that every policy has.
var wellKnownPorts = map[string][]Ports{
	"icmp": {{Protocol: ICMP}}, "ping": {{Protocol: ICMP}},
	"ssh": {tcpPort(22)}, "http": {tcpPort(80)}, "https": {tcpPort(443)}, "smb": {tcpPort(445)}, "ipp": {tcpPort(631)},
	"mysql": {tcpPort(3306)}, "postgres": {tcpPort(5432)}, "vnc": {tcpPort(5900)}, "redis": {tcpPort(6379)},
	"dns": {tcpPort(53), {UDP, 53, 53}}, "rdp": {tcpPort(3389), {UDP, 3389, 3389}},
}

const portNumbers = `([1-9]\d*)(?:(?:-|–| - | to )([1-9]\d*))?`

// The forms of one item. A leading zero is refused, because it is usually the rest of a number that a comma or a space has split.
var (
	protocolFirst = regexp.MustCompile(`^(tcp|udp)(?:/|:| | ports? )` + portNumbers + `$`)
	protocolLast  = regexp.MustCompile(`^(?:ports? )?` + portNumbers + `[/ ](tcp|udp)$`)
	onlyNumbers   = regexp.MustCompile(`^(?:ports? )?` + portNumbers + `$`)
	wholeProtocol = regexp.MustCompile(`^(all )?(tcp|udp)(?: ports)?$`)
)

// portReader reads one list of ports.
type portReader struct {
	declared map[string]PortSet
	budget   *budget

	list     []Ports
	protocol string // that a number alone continues; "": none
	bare     *token // "tcp" or "udp" without "all"
	numbered bool   // an item has a number
	items    []portItem
}

// portItem is one item of a list, as it was written.
type portItem struct {
	*token
	ports []Ports
}

// ReadPorts reads what stands after "on" in a sentence, without the names that a policy declares.
func ReadPorts(text string) (PortSet, error) {
	l, err := splitLine(1, []rune(text))
	if err != nil {
		return PortSet{}, err
	}
	return readPorts(phrase{token{text: "on"}, l.tokens}, nil, new(budget))
}

// readPorts reads a list of ports with its exceptions.
func readPorts(p phrase, declared map[string]PortSet, b *budget) (PortSet, error) {
	p, exceptions, err := p.cutExceptions()
	if err != nil {
		return PortSet{}, err
	}
	ports, err := (&portReader{declared: declared, budget: b}).read(p)
	if err != nil || exceptions == nil {
		return ports, err
	}
	except, err := (&portReader{declared: declared, budget: b}).read(*exceptions)
	switch {
	case err != nil:
		return PortSet{}, err
	case !ports.Contains(except):
		return PortSet{}, errorAt(exceptions.keyword.Place, "the exception has %s, which the list before it lacks",
			except.Minus(ports).Texts()[0])
	case ports.Minus(except).Empty():
		return PortSet{}, errorAt(exceptions.keyword.Place, "the exception leaves no port")
	}
	return ports.Minus(except), nil
}

func (r *portReader) read(p phrase) (PortSet, error) {
	items, err := p.items()
	if err != nil {
		return PortSet{}, err
	}
	for _, item := range items {
		if err := r.readItem(item); err != nil {
			return PortSet{}, err
		}
	}
	if r.bare != nil && r.numbered {
		const why = `%s beside a port can mean that port or all ports: write %s/PORT, or "all %[2]s"`
		return PortSet{}, errorAt(r.bare.Place, why, r.bare, r.bare.word())
	}
	r.noteIdlePorts()
	return PortSetOf(r.list...), nil
}

func (r *portReader) readItem(item []token) error {
	// Items that are complete, as in "tcp/80 udp/53", need no comma.
	isIncomplete := func(t token) bool { return !protocolFirst.MatchString(t.word()) && !t.is(ICMP) }
	if len(item) > 1 && !slices.ContainsFunc(item, isIncomplete) {
		for i := range item {
			if err := r.readItem(item[i : i+1]); err != nil {
				return err
			}
		}
		return nil
	}
	whole := &token{Place: item[0].Place, text: joinTokens(item)}
	text, continued := Fold(whole.text), r.protocol
	r.protocol = ""
	if m := protocolFirst.FindStringSubmatch(text); m != nil {
		r.protocol = m[1]
		return r.addNumbers(whole, m[1], m[2], m[3])
	}
	if m := protocolLast.FindStringSubmatch(text); m != nil {
		return r.addNumbers(whole, m[3], m[1], m[2])
	}
	if m := onlyNumbers.FindStringSubmatch(text); m != nil {
		if continued == "" {
			return errorAt(whole.Place, "%s has no protocol: write tcp/%s or udp/%[2]s", whole, input.Clip(m[1]))
		}
		r.protocol = continued
		return r.addNumbers(whole, continued, m[1], m[2])
	}
	if m := wholeProtocol.FindStringSubmatch(text); m != nil {
		if m[1] == "" {
			r.bare = &item[0]
		}
		return r.add(whole, Ports{m[2], 1, math.MaxUint16})
	}
	return r.addNamed(whole)
}

func (r *portReader) addNumbers(item *token, protocol, from, to string) error {
	if to == "" {
		to = from
	}
	first, firstErr := strconv.ParseUint(from, 10, 16)
	last, lastErr := strconv.ParseUint(to, 10, 16)
	switch {
	case firstErr != nil || lastErr != nil:
		return errorAt(item.Place, "%s is not a port: the highest is %d", item, math.MaxUint16)
	case first > last:
		return errorAt(item.Place, "%s is not a range: the first port is higher than the last", item)
	}
	r.numbered = true
	return r.add(item, Ports{protocol, uint16(first), uint16(last)})
}

func (r *portReader) addNamed(item *token) error {
	name := Fold(item.text)
	if ports, ok := wellKnownPorts[name]; ok {
		return r.add(item, ports...)
	}
	if ports, ok := r.declared[name]; ok {
		return r.add(item, ports.List()...)
	}
	known := slices.Concat(slices.Sorted(maps.Keys(r.declared)), slices.Sorted(maps.Keys(wellKnownPorts)))
	if similar := input.Similar(input.Clip(name), known); similar != "" && !strings.ContainsAny(name, "/ ") {
		return errorAt(item.Place, "%s is not a port: did you mean %s?", item, similar)
	}
	return errorAt(item.Place, "%s is not a port: write tcp/22, udp/5000-5100, tcp, udp, icmp, or a name such as ssh, "+
		"with commas between them", item)
}

func (r *portReader) add(item *token, ports ...Ports) error {
	r.list, r.items = append(r.list, ports...), append(r.items, portItem{item, ports})
	return r.budget.spend(item.Place, len(ports))
}
