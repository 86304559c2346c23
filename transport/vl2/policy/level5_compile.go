package policy

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl2"
)

// Compiled is a policy in a network, with the rules that all devices get for it at feature level 5. It is immutable.
//
// Members of both levels must give a device the same rules, so the output of this compiler never changes. [Load] wraps it in an [ACL].
type Compiled struct {
	Network   *Network
	Sentences []Resolved
	Rules     []vl2.Rule

	origins []Origin // of each rule
	marked  []marked
	known   map[string]Word // by their texts, so that a repeated word shares its routes
}

// Resolved is a sentence with the meanings of its words.
type Resolved struct {
	Sentence
	Senders, Receivers []Word
}

// Origin is what a rule was made for.
type Origin struct {
	Sentence *Sentence // nil: every policy has this rule
	Answer   bool      // it lets the answers to the sentence pass
}

// Origin returns what the rule with an index was made for.
func (c *Compiled) Origin(rule int) Origin { return c.origins[rule] }

// Closed returns what stands in for a policy that cannot be compiled: no frame passes.
func Closed(n *Network) *Compiled {
	return &Compiled{Network: n, Rules: []vl2.Rule{{Type: vl2.ActionDrop}}, origins: make([]Origin, 1)}
}

// Compile reads and compiles a policy. The network has the tags that it declares.
func Compile(text string, n *Network) (*Compiled, error) {
	p, err := Parse(text)
	if err != nil {
		return nil, err
	}
	return p.Compile(n)
}

// Compile makes the rules. Its errors are [rules.Error].
func (p *Policy) Compile(n *Network) (*Compiled, error) {
	c := &Compiled{Network: n, Sentences: make([]Resolved, len(p.Sentences)), known: map[string]Word{}}
	for i := range p.Sentences {
		if err := c.resolve(&c.Sentences[i], &p.Sentences[i]); err != nil {
			return nil, mistake(p.Sentences[i].Line, err)
		}
	}
	var blocks []block
	for i := range c.Sentences {
		s := &c.Sentences[i]
		if len(blocks)+n.countBlocks(s) > vl2.MaxRules { // each needs a rule at least
			const why = "with this line, the policy needs more than the %d rules that clients take"
			return nil, mistake(s.Line, fmt.Errorf(why, vl2.MaxRules))
		}
		blocks = append(blocks, n.blocksOf(s)...)
	}
	if err := checkSize(blocks, len(n.assemble(nil, c.hasGateways()).Rules)); err != nil {
		return nil, err
	}
	made := n.assemble(blocks, c.hasGateways())
	c.Rules, c.origins = made.Rules, made.origins
	return c, nil
}

// maxWords keeps the work for a policy small that is far too large anyway: each word costs a rule at least.
const maxWords = 200

func (c *Compiled) resolve(r *Resolved, s *Sentence) (err error) {
	if len(s.From) > maxWords || len(s.To) > maxWords {
		return fmt.Errorf("a list has more than %d words: give those devices a tag", maxWords)
	}
	r.Sentence = *s
	if r.Senders, err = c.words(s.From); err != nil {
		return err
	}
	if r.Receivers, err = c.words(s.To); err != nil {
		return err
	}
	if c.tagCount() > MaxTags {
		const why = `with this line, a device would need more than %d tags, which do not fit into its packet: ` +
			`each group, each range and each value after "has" needs one, a tag with "is" only one for all its values`
		return fmt.Errorf(why, MaxTags)
	}
	return nil
}

func (c *Compiled) words(texts []string) ([]Word, error) {
	all := make([]Word, len(texts))
	for i, text := range texts {
		w, ok := c.known[text]
		if !ok {
			var err error
			if w, err = c.Network.Word(text); err != nil {
				return nil, err
			}
			if err := c.addMark(&w); err != nil {
				return nil, err
			}
			c.known[text] = w
		}
		all[i] = w
	}
	return all, nil
}

func (c *Compiled) hasGateways() bool {
	return slices.ContainsFunc(c.marked, func(w marked) bool { return w.Routed() })
}

// condition holds if all of some matches do, and one of some others, unless there are no others.
type condition struct{ all, oneOf []vl2.Rule }

// block accepts the frames that fulfil three conditions: on the sender, the receiver and the content.
type block struct {
	conditions [3]condition
	stage      stage
	origin     Origin
}

// stage orders the blocks, so that one check serves all that follow it.
type stage uint8

const (
	toRange     stage = iota
	fromRange         // the destination is in the network
	amongOwners       // and the sender owns its source address
)

// head returns the condition with the most alternatives. Clients evaluate from left to right without brackets, so only the first matches
// before an action can be joined by "or". The block is repeated for each combination of the other alternatives.
func (b *block) head() (longest int) {
	for i := range b.conditions {
		if len(b.conditions[i].oneOf) > len(b.conditions[longest].oneOf) {
			longest = i
		}
	}
	return longest
}

// size returns the number of rules without making them.
func (b *block) size() int {
	head, repeats, length := b.head(), 1, 1
	for i, c := range b.conditions {
		length += len(c.all)
		if i == head {
			length += len(c.oneOf)
		} else if len(c.oneOf) > 0 {
			repeats, length = repeats*len(c.oneOf), length+1
		}
	}
	return repeats * length
}

func (b *block) rules() (all []vl2.Rule) {
	head := b.head()
	sets := [][]vl2.Rule{either(b.conditions[head].oneOf...)}
	for i, c := range b.conditions {
		var longer [][]vl2.Rule
		for _, set := range sets {
			set = slices.Concat(set, c.all)
			if i == head || len(c.oneOf) == 0 {
				longer = append(longer, set)
				continue
			}
			for j := range c.oneOf {
				longer = append(longer, slices.Concat(set, c.oneOf[j:j+1]))
			}
		}
		sets = longer
	}
	for _, set := range sets {
		all = append(append(all, set...), accept)
	}
	return all
}

// checkSize refuses more rules than clients take. fixed is the number of those that no sentence causes.
func checkSize(blocks []block, fixed int) error {
	total, costs := fixed, map[int]int{}
	var dearest *Sentence
	for i := range blocks {
		s, size := blocks[i].origin.Sentence, blocks[i].size()
		total += size
		if costs[s.Line] += size; dearest == nil || costs[s.Line] > costs[dearest.Line] {
			dearest = s
		}
	}
	if total <= vl2.MaxRules {
		return nil
	}
	const why = "the policy needs %d rules, and clients take %d. This line costs most, %d: " +
		"give the devices of a list one tag, or join ports to a range"
	return mistake(dearest.Line, fmt.Errorf(why, total, vl2.MaxRules, costs[dearest.Line]))
}

// assemble puts the blocks between the rules that every policy has. It ends with a drop, because clients would go on with the capabilities
// that they remember from earlier rules.
func (n *Network) assemble(blocks []block, gateways bool) *Compiled {
	c := new(Compiled)
	add := func(origin Origin, list ...vl2.Rule) {
		c.Rules = append(c.Rules, list...)
		c.origins = append(c.origins, slices.Repeat([]Origin{origin}, len(list))...)
	}
	addStage := func(s stage) {
		for _, answers := range []bool{false, true} { // a frame that a sentence allows is not explained as an answer
			for i := range blocks {
				if b := &blocks[i]; b.stage == s && b.origin.Answer == answers {
					add(b.origin, b.rules()...)
				}
			}
		}
	}
	add(Origin{}, append(icmp(solicitation), accept)...) // it may come from a link-local address
	upkeep := slices.Concat([]vl2.Rule{etherType(etherARP)}, icmp(advertisement), icmpErrors)
	add(Origin{}, append(either(upkeep...), ownsSource, accept)...)
	if gateways { // routers on the way report the MTU of a path from their own addresses
		add(Origin{}, append(either(icmpErrors...), sender.has(gatewayMark), accept)...)
	}
	addStage(toRange)
	add(Origin{}, n.dropLeaving(etherIPv4)...) // the right to reach a gateway is not one to reach what is behind it
	add(Origin{}, n.dropLeaving(etherIPv6)...)
	addStage(fromRange)
	add(Origin{}, not(ownsSource), drop)
	addStage(amongOwners)
	add(Origin{}, drop)
	return c
}

// dropLeaving drops the packets of one IP version whose destination is outside of the network. No router forwards a multicast frame.
func (n *Network) dropLeaving(version uint32) []vl2.Rule {
	list := []vl2.Rule{etherType(version), not(multicast)}
	for _, subnet := range n.Subnets {
		if subnet.Addr().Is4() == (version == etherIPv4) {
			list = append(list, not(receiver.in(subnet)))
		}
	}
	return append(list, drop)
}

// party is a condition on one end of a frame.
type party struct {
	condition
	routed bool
}

// parties returns conditions of which one holds if some word stands for this end.
func (n *Network) parties(words []Word, at end) (all []party) {
	var devices, services []vl2.Rule
	for i := range words {
		w := &words[i]
		m, _ := w.mark() // all that use it have one
		switch w.Kind {
		case Addressed:
			devices = append(devices, vl2.Rule{Type: at.address, Address: w.address})
		case Served:
			for _, ip := range w.ips {
				services = append(services, at.in(netip.PrefixFrom(ip, ip.BitLen())))
			}
		case Ranged, Internet:
			for _, a := range n.areas(w) {
				matches := []vl2.Rule{at.in(a.prefix), at.has(m)}
				for _, hole := range a.except {
					matches = append(matches, not(at.in(hole)))
				}
				all = append(all, party{condition{all: matches}, true})
			}
		default:
			devices = append(devices, at.has(m))
		}
	}
	if len(devices) > 0 {
		all = append(all, party{oneOf: devices})
	}
	if len(services) > 0 {
		all = append(all, party{all: []vl2.Rule{at.has(rootMark)}, oneOf: services})
	}
	return all
}

// contents returns conditions of which one holds for a frame to some ports, and those for its answers.
func contents(ports []Ports) (questions, answers []condition) {
	udpAnswer := []vl2.Rule{isUDP, toClientPort}
	if len(ports) == 0 {
		return []condition{{}}, []condition{{oneOf: append([]vl2.Rule{continuesTCP}, pingAnswers...)}, {all: udpAnswer}}
	}
	if to, named := receiver.ports(ports, TCP); named {
		from, _ := sender.ports(ports, TCP)
		questions, answers = append(questions, condition{[]vl2.Rule{isTCP}, to}), append(answers, condition{[]vl2.Rule{continuesTCP}, from})
	}
	if to, named := receiver.ports(ports, UDP); named {
		from, _ := sender.ports(ports, UDP)
		questions, answers = append(questions, condition{[]vl2.Rule{isUDP}, to}), append(answers, condition{udpAnswer, from})
	}
	if slices.Contains(ports, Ports{Protocol: ICMP}) {
		questions, answers = append(questions, condition{oneOf: pings}), append(answers, condition{oneOf: pingAnswers})
	}
	return questions, answers
}

// ports returns the matches for the ports of one protocol. All its ports need none.
func (e end) ports(list []Ports, protocol string) (matches []vl2.Rule, named bool) {
	for _, p := range list {
		if p.Protocol != protocol {
			continue
		}
		if p.all() {
			return nil, true
		}
		matches = append(matches, vl2.Rule{Type: e.port, From: uint64(p.First), To: uint64(p.Last)})
	}
	return matches, len(matches) > 0
}

// countBlocks returns the length of [Network.blocksOf] without building the blocks.
func (n *Network) countBlocks(s *Resolved) int {
	questions, answers := contents(s.Ports)
	return len(n.parties(s.Senders, sender)) * len(n.parties(s.Receivers, receiver)) * (len(questions) + len(answers))
}

func (n *Network) blocksOf(s *Resolved) []block {
	questions, answers := contents(s.Ports)
	return slices.Concat(
		combine(n.parties(s.Senders, sender), n.parties(s.Receivers, receiver), questions, Origin{Sentence: &s.Sentence}),
		combine(n.parties(s.Receivers, sender), n.parties(s.Senders, receiver), answers, Origin{Sentence: &s.Sentence, Answer: true}))
}

func combine(senders, receivers []party, contents []condition, origin Origin) (all []block) {
	for _, from := range senders {
		for _, to := range receivers {
			b := block{conditions: [3]condition{from.condition, to.condition}, stage: amongOwners, origin: origin}
			switch {
			case to.routed && !from.routed: // it stands before the check of the source
				b.stage, b.conditions[0].all = toRange, append(slices.Clip(from.all), ownsSource)
			case to.routed:
				b.stage = toRange
			case from.routed:
				b.stage = fromRange
			}
			for _, content := range contents {
				b.conditions[2] = content
				all = append(all, b)
			}
		}
	}
	return all
}
