package rules

import (
	"net"
	"net/netip"
	"strconv"
	"strings"
	"unicode"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// matches maps the name of a match to its type and number of arguments. IP matches switch to the IPv6 type for an IPv6 argument.
var matches = map[string]struct {
	rule vl2.RuleType
	args int
}{
	"ztsrc": {vl2.MatchSource, 1}, "ztdest": {vl2.MatchDest, 1},
	"vlan": {vl2.MatchVLAN, 1}, "vlanpcp": {vl2.MatchVLANPCP, 1}, "vlandei": {vl2.MatchVLANDEI, 1},
	"ethertype": {vl2.MatchEtherType, 1}, "macsrc": {vl2.MatchMACSource, 1}, "macdest": {vl2.MatchMACDest, 1},
	"ipsrc": {vl2.MatchIPv4Source, 1}, "ipdest": {vl2.MatchIPv4Dest, 1}, "iptos": {vl2.MatchTOS, 2}, "ipprotocol": {vl2.MatchProtocol, 1},
	"icmp": {vl2.MatchICMP, 2}, "sport": {vl2.MatchSourcePort, 1}, "dport": {vl2.MatchDestPort, 1},
	"chr": {vl2.MatchTraits, 1}, "framesize": {vl2.MatchFrameSize, 1}, "random": {vl2.MatchRandom, 1},
	"tand": {vl2.MatchTagsAnd, 2}, "tor": {vl2.MatchTagsOr, 2}, "txor": {vl2.MatchTagsXor, 2}, "tdiff": {vl2.MatchTagsDiffer, 2},
	"teq": {vl2.MatchTagsEqual, 2}, "tseq": {vl2.MatchTagSender, 2}, "treq": {vl2.MatchTagReceiver, 2},
}

var etherTypes = map[string]uint32{
	"ipv4": 0x0800, "arp": 0x0806, "wol": 0x0842, "rarp": 0x8035, "ipv6": 0x86dd, "atalk": 0x809b, "aarp": 0x80f3, "ipx_a": 0x8137, "ipx_b": 0x8138,
}

var protocols = map[string]uint32{
	"icmp": 1, "icmp4": 1, "icmpv4": 1, "igmp": 2, "ipip": 4, "tcp": 6, "egp": 8, "igp": 9, "udp": 17, "rdp": 27, "esp": 50, "ah": 51,
	"icmp6": 58, "icmpv6": 58, "l2tp": 115, "sctp": 132, "udplite": 136,
}

// traits are the names of bits.
var traits = map[string]uint32{
	"inbound": 63, "multicast": 62, "broadcast": 61, "ipauth": 60, "macauth": 59, "tcp_rs0": 11, "tcp_rs1": 10, "tcp_rs2": 9, "tcp_ns": 8,
	"tcp_cwr": 7, "tcp_ece": 6, "tcp_urg": 5, "tcp_ack": 4, "tcp_psh": 3, "tcp_rst": 2, "tcp_syn": 1, "tcp_fin": 0,
}

func isName(s string) bool {
	for i, c := range s {
		if c != '_' && !unicode.IsLetter(c) && (i == 0 || !unicode.IsDigit(c)) {
			return false
		}
	}
	return s != "" && !reserved(s)
}

func reserved(s string) bool {
	_, match := matches[s]
	_, action := actions[s]
	switch s {
	case "macro", "tag", "cap", "include", "default", "and", "or", "not":
		return true
	}
	return match || action
}

// action compiles one action with its matches, which come first.
func (c *compiler) action(b *block, parameters map[string]string) ([]vl2.Rule, error) {
	a := vl2.Rule{Type: actions[b.lower()]}
	body := make([]word, len(b.body))
	for i, w := range b.body {
		if strings.HasPrefix(w.text, "$") {
			value, ok := parameters[w.text]
			if !ok {
				return nil, w.errorf("%s is not a parameter of the enclosing macro", w.text)
			}
			w.text = value
		}
		body[i] = w
	}
	var err error
	switch a.Type {
	case vl2.ActionTee, vl2.ActionWatch:
		if len(body) < 2 {
			return nil, b.errorf("%s needs how many bytes of a frame to copy (0 or -1: all), and the address of a device", b.text)
		}
		n := uint32(1<<16 - 1)
		if body[0].text != "-1" {
			if n, err = number(&body[0], 1<<16-1); err != nil {
				return nil, err
			}
		}
		a.Length = uint16(n)
		body = body[1:]
		fallthrough
	case vl2.ActionRedirect:
		if len(body) == 0 {
			return nil, b.errorf("%s needs the address of a device", b.text)
		}
		if a.Address, err = address(&body[0]); err != nil {
			return nil, err
		}
		body = body[1:]
	}
	rules, err := c.matches(body)
	return append(rules, a), err
}

func (c *compiler) matches(words []word) (rules []vl2.Rule, err error) {
	var not, or bool
	for len(words) > 0 {
		w := &words[0]
		words = words[1:]
		// Without its match, the action would apply to more frames than were meant.
		dangles := w.lower() == "not" || w.lower() == "or" || w.lower() == "and" && (len(rules) == 0 || not || or)
		if dangles && len(words) == 0 {
			return nil, w.errorf("%s needs a match after it", w.text)
		}
		switch w.lower() {
		case "and":
			continue
		case "or":
			if or = true; len(rules) == 0 {
				return nil, w.errorf("or needs a match before it")
			}
			continue
		case "not":
			not = true
			continue
		}
		m, ok := matches[w.lower()]
		if !ok {
			return nil, w.errorf("%q is not a match: use one of %s", w.text, names(matches))
		}
		if len(words) < m.args || reserved(words[0].lower()) && w.lower() != "ipprotocol" {
			return nil, w.errorf("%s needs %s after it", w.text, [...]string{"", "a value", "two values"}[m.args])
		}
		r := vl2.Rule{Type: m.rule, Not: not, Or: or}
		if err := c.match(&r, words[:m.args]); err != nil {
			return nil, err
		}
		rules, words, not, or = append(rules, r), words[m.args:], false, false
	}
	return rules, nil
}

// match reads the values of a match.
func (c *compiler) match(r *vl2.Rule, w []word) (err error) {
	switch r.Type {
	case vl2.MatchSource, vl2.MatchDest:
		r.Address, err = address(&w[0])
	case vl2.MatchVLAN:
		r.Value, err = number(&w[0], 4095)
	case vl2.MatchVLANPCP, vl2.MatchVLANDEI:
		r.Value, err = number(&w[0], 7)
	case vl2.MatchEtherType:
		r.Value, err = named(&w[0], etherTypes, 1<<16-1)
	case vl2.MatchProtocol:
		r.Value, err = named(&w[0], protocols, 255)
	case vl2.MatchMACSource, vl2.MatchMACDest:
		mac, bad := net.ParseMAC(w[0].text)
		if bad != nil || len(mac) != len(r.MAC) {
			return w[0].errorf("%q is not a MAC address such as aa:bb:cc:dd:ee:ff", w[0].text)
		}
		copy(r.MAC[:], mac)
	case vl2.MatchIPv4Source, vl2.MatchIPv4Dest:
		p, bad := netip.ParsePrefix(w[0].text)
		if bad != nil {
			return w[0].errorf("%q is not an IP range such as 10.1.0.0/16; a single address ends in /32 or /128", w[0].text)
		}
		if r.Prefix = p; p.Addr().Is6() {
			r.Type += vl2.MatchIPv6Source - vl2.MatchIPv4Source
		}
	case vl2.MatchTOS:
		var mask uint32
		if mask, err = number(&w[0], 255); err == nil {
			r.Mask = uint64(mask)
			r.From, r.To, err = span(&w[1], 255)
		}
	case vl2.MatchICMP:
		if r.Value, err = number(&w[0], 255); err == nil && w[1].text != "-1" {
			var code uint32
			code, err = number(&w[1], 255)
			r.Code, r.HasCode = uint8(code), true
		}
	case vl2.MatchSourcePort, vl2.MatchDestPort, vl2.MatchFrameSize:
		r.From, r.To, err = span(&w[0], 1<<16-1)
	case vl2.MatchTraits:
		for part := range strings.SplitSeq(w[0].text, ",") {
			bit, bad := named(&word{w[0].Place, part}, traits, 63)
			if bad != nil {
				return bad
			}
			r.Mask |= 1 << bit
		}
	case vl2.MatchRandom:
		p, bad := strconv.ParseFloat(w[0].text, 64)
		if bad != nil || !(p >= 0 && p <= 1) {
			return w[0].errorf("%q is not a probability from 0 to 1", w[0].text)
		}
		r.Value = uint32(p * (1<<32 - 1))
	default: // tags
		t := c.tags[w[0].lower()]
		if t != nil {
			r.ID = t.ID
		} else if r.ID, err = number(&w[0], 1<<32-1); err != nil {
			return w[0].errorf("there is no tag %q", w[0].text)
		}
		r.Value, err = t.read(&w[1])
	}
	return err
}

// number reads a decimal number, or a hexadecimal one that begins with 0x.
func number(w *word, most uint64) (uint32, error) {
	text, base := w.lower(), 10
	if hex, ok := strings.CutPrefix(text, "0x"); ok {
		text, base = hex, 16
	}
	n, err := strconv.ParseUint(text, base, 64)
	if err != nil || n > most {
		return 0, w.errorf("%q is not a number from 0 to %d", w.text, most)
	}
	return uint32(n), nil
}

// named reads a name from known, or a number.
func named(w *word, known map[string]uint32, most uint64) (uint32, error) {
	if n, ok := known[w.lower()]; ok {
		return n, nil
	}
	n, err := number(w, most)
	if err != nil {
		return 0, w.errorf("%q is neither a number from 0 to %d nor one of %s", w.text, most, names(known))
	}
	return n, nil
}

// span reads a number, or two with a dash between them.
func span(w *word, most uint64) (from, to uint64, err error) {
	first, last, isSpan := strings.Cut(w.text, "-")
	if !isSpan {
		last = first
	}
	a, err := number(&word{w.Place, first}, most)
	if err != nil {
		return 0, 0, err
	}
	b, err := number(&word{w.Place, last}, most)
	if err == nil && b < a {
		err = w.errorf("%q: the first number is larger than the second", w.text)
	}
	return uint64(a), uint64(b), err
}

func address(w *word) (vl1.Address, error) {
	a, err := vl1.ParseAddress(w.lower())
	if err != nil {
		return 0, w.errorf("%q is not the address of a device: ten hexadecimal digits", w.text)
	}
	return a, nil
}
