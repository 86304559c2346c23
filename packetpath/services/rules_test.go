package services

import (
	"encoding/binary"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	language "github.com/rootd/rootd/transport/vl2/rules"
)

// TestRules: a network's rules apply to packets to and from services, with the tags and capabilities from the log.
func TestRules(t *testing.T) {
	packet := func(protocol uint8, from, to uint16) []byte {
		b := []byte{0x45, 0, 0, 40, 0, 0, 0, 0, 64, protocol, 0, 0, 10, 1, 0, 5, 10, 1, 0, 1}
		b = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(b, from), to)
		return append(b, make([]byte, 16)...)
	}
	query, answer, web := packet(network.UDP, 5000, 53), packet(network.UDP, 53, 5000), packet(network.TCP, 5000, 80)
	const self = vl1.Address(1)
	staff, capable, other := &network.Device{Address: 2, Tags: []vl2.Tag{{ID: 7, Value: 1}}}, &network.Device{Address: 3, Capabilities: []uint32{9}}, &network.Device{Address: 4}
	for _, c := range []struct {
		name, rules string
		device      *network.Device
		inbound     bool
		forged      bool
		packet      []byte
		want        bool
	}{
		{"none", "", other, true, false, query, false},
		{"accept", "accept;", other, true, false, query, true},
		{"one EtherType", "drop not ethertype arp; accept;", other, true, false, query, false},
		{"a tag that it has", "tag staff id 7 default 0; drop dport 53 and not tseq staff 1; accept;", staff, true, false, query, true},
		{"a tag that it lacks", "tag staff id 7 default 0; drop dport 53 and not tseq staff 1; accept;", other, true, false, query, false},
		{"another port", "tag staff id 7 default 0; drop dport 53 and not tseq staff 1; accept;", other, true, false, web, true},
		{"a capability that it has", "cap web id 9 accept dport 80; ; break;", capable, true, false, web, true},
		{"a capability that it lacks", "cap web id 9 accept dport 80; ; break;", other, true, false, web, false},
		{"a capability is the sender's", "cap web id 9 accept; ; break;", capable, false, false, answer, false},
		{"a sender that owns its IP", "drop not chr ipauth; accept;", other, true, false, query, true},
		{"a sender that does not", "drop not chr ipauth; accept;", other, true, true, query, false},
		{"from the root", "accept ztsrc 0000000001; drop;", other, false, false, answer, true},
		{"to the root", "accept ztsrc 0000000001; drop;", other, true, false, query, false},
	} {
		p, err := language.Compile(c.rules)
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		n := &network.Network{Rules: vl2.AppendRules(nil, p.Rules)}
		for _, tag := range p.Tags {
			n.Tags = append(n.Tags, network.Tag{ID: tag.ID, HasDefault: true})
		}
		for _, k := range p.Capabilities {
			n.Capabilities = append(n.Capabilities, network.Capability{ID: k.ID, Rules: vl2.AppendRules(nil, k.Rules)})
		}
		v := &conf{Network: n, rules: newRules(n)}
		if got := v.pass(self, mac{2}, flow{device: c.device, inbound: c.inbound, owned: !c.forged}, etherIPv4, c.packet); got != c.want {
			t.Errorf("%s: %q lets it pass: %v", c.name, c.rules, got)
		}
	}
}

// TestServiceTags: with a tag, services pass rules that isolate devices from each other.
func TestServiceTags(t *testing.T) {
	p, err := language.Compile("tag server id 7 default 0; break not tor server 1; accept;")
	if err != nil {
		t.Fatal(err)
	}
	for want, tags := range map[bool][]vl2.Tag{false: nil, true: {{ID: 7, Value: 1}}} {
		n := &network.Network{Rules: vl2.AppendRules(nil, p.Rules), Tags: []network.Tag{{ID: 7, HasDefault: true}}, ServiceTags: tags}
		c := &conf{Network: n, rules: newRules(n)}
		for _, inbound := range []bool{true, false} {
			if got := c.pass(1, mac{2}, flow{device: &network.Device{Address: 2}, inbound: inbound}, etherIPv4, nil); got != want {
				t.Errorf("tags %v, inbound %v: pass() = %v, want %v", tags, inbound, got, want)
			}
		}
	}
}
