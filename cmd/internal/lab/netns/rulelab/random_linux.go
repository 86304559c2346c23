package rulelab

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// ruleCase is a network with two devices, and what passes from the first to the second. In the rules, FROM, TO, FROMMAC and TOMAC stand
// for their addresses. They have the addresses 1 and 2 in 10.9.0.0/24, or in fd00::/64.
type ruleCase struct {
	Rules        string   `json:"rules"`
	FromTags     []string `json:"from_tags,omitempty"`
	ToTags       []string `json:"to_tags,omitempty"`
	Capabilities []string `json:"capabilities,omitempty"` // of the sender
	IPv6         bool     `json:"ipv6,omitempty"`
	NoMulticast  bool     `json:"no_multicast,omitempty"`
	Frames       []string `json:"frames"`
	// First and Later have a digit for each frame, 1 if it passes: before and after the receiver has sent a frame to the sender.
	First string `json:"first"`
	Later string `json:"later"`
}

// markerSize is the size of the frames that show that a path works. The first rule of each case accepts them.
const markerSize = 777

func pick[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func randomCase(r *rand.Rand) *ruleCase {
	c := &ruleCase{IPv6: r.IntN(3) == 0, NoMulticast: r.IntN(20) == 0}
	c.Frames = []string{"icmp", "tcp/22", "tcp/" + pick(r, "80", "443", "65535"), "udp/53", "udp/" + pick(r, "0", "22", "1024")}
	if !c.IPv6 {
		c.Frames = append(c.Frames, "arp")
	}
	text := []string{fmt.Sprintf("accept framesize %d;", markerSize)}
	for id := 1; id <= 2; id++ {
		text = append(text, fmt.Sprintf("tag t%d id %d%s;", id, id, pick(r, "", " default 0", " default 1")))
		for _, tags := range []*[]string{&c.FromTags, &c.ToTags} {
			if r.IntN(3) > 0 {
				*tags = append(*tags, fmt.Sprintf("t%d=%d", id, r.IntN(3)))
			}
		}
	}
	capabilities := pick(r, 0, 0, 1, 2)
	for id := 1; id <= capabilities; id++ {
		// The receiver tries capabilities in no fixed order, which matters if one of several redirects.
		text = append(text, fmt.Sprintf("cap c%d id %d %s ;", id, id, randomStatements(r, 1+r.IntN(2), capabilities == 1)))
		if r.IntN(4) > 0 {
			c.Capabilities = append(c.Capabilities, fmt.Sprint("c", id))
		}
	}
	text = append(text, randomStatements(r, 1+r.IntN(4), true), pick(r, "accept;", "accept;", "accept;", "drop;", ""))
	c.Rules = strings.TrimSpace(strings.Join(text, " "))
	return c
}

func randomStatements(r *rand.Rand, n int, mayRedirect bool) string {
	var words []string
	for range n {
		action := pick(r, "accept", "accept", "accept", "drop", "drop", "drop", "break", "break", "tee -1", "watch -1", "redirect")
		if action == "redirect" && !mayRedirect {
			action = "accept"
		}
		if words = append(words, action); !slices.Contains([]string{"accept", "drop", "break"}, action) {
			words = append(words, pick(r, "FROM", "TO", "TO", "1122334455"))
		}
		for i := range pick(r, 1, 1, 2, 2, 3) {
			if i > 0 {
				words = append(words, pick(r, "and", "or"))
			}
			words = append(words, pick(r, "", "", "not ")+randomMatch(r))
		}
		words[len(words)-1] += ";"
	}
	return strings.Join(words, " ")
}

var (
	ranges = []string{
		"10.9.0.0/24", "10.9.0.1/32", "10.9.0.2/32", "10.9.0.77/24", "10.8.0.0/16", "0.0.0.0/0",
		"fd00::/64", "fd00::1/128", "fd00::2/128", "fd00::77/64", "fd01::/16", "::/0",
	}
	ports = []string{"22", "53", "0-1023", "80-443", "1024-65535", "50000"}

	matchValues = []struct {
		name   string
		values []string
	}{
		{"ztsrc", []string{"FROM", "TO"}},
		{"ztdest", []string{"FROM", "TO"}},
		{"macsrc", []string{"FROMMAC", "TOMAC"}},
		{"macdest", []string{"TOMAC", "ff:ff:ff:ff:ff:ff"}},
		{"ethertype", []string{"ipv4", "ipv6", "arp"}},
		{"ipsrc", ranges},
		{"ipdest", ranges},
		{"iptos", []string{"255 0", "252 4-40"}},
		{"ipprotocol", []string{"tcp", "udp", "icmp", "icmp6"}},
		{"icmp", []string{"8 -1", "8 0", "8 1", "128 -1", "128 0", "0 -1"}},
		{"sport", ports},
		{"dport", ports},
		{"chr", []string{"inbound", "broadcast", "multicast", "ipauth", "macauth"}},
		{"chr", []string{"inbound", "tcp_syn", "tcp_ack", "tcp_syn,tcp_rst"}},
		{"framesize", []string{"0-40", "64", "65-1500"}},
		{"random", []string{"0", "1"}},
		{"vlan", []string{"0", "5"}},
		{"vlanpcp", []string{"0", "1"}},
	}
)

func randomMatch(r *rand.Rand) string {
	if r.IntN(3) == 0 {
		return fmt.Sprintf("%s t%d %d", pick(r, "tand", "tor", "txor", "tdiff", "teq", "tseq", "treq"), 1+r.IntN(2), r.IntN(3))
	}
	m := pick(r, matchValues...)
	return m.name + " " + pick(r, m.values...)
}
