package why

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

func TestParseTraffic(t *testing.T) {
	for text, want := range map[string]string{
		"": "icmp", "Ping": "icmp", "tcp/9100": "tcp/9100", " UDP 53 ": "udp/53", "443/tcp": "tcp/443", "tcp:22": "tcp/22", "80": "tcp/80",
		"tcp": "", "tcp/0": "", "tcp/65536": "", "tcp/-1": "", "sctp/1": "", "tcp/1/2": "", "icmp/8": "", "tcp/udp": "",
	} {
		got, err := ParseTraffic(text)
		if (err == nil) != (want != "") || err == nil && got.String() != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

func TestNamesOfPorts(t *testing.T) {
	acl, err := policy.Load("ports print is tcp/631, tcp/9100\nports voice is udp/5060\na reaches b", policy.Level, new(policy.Network))
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"SSH": "tcp/22", "dns": "udp/53", "rdp": "tcp/3389", "print": "tcp/631", "voice": "udp/5060", "udp/7": "udp/7",
		"tcp": "", "ssh, http": "", "shh": "", "arp": "", "ssh;x": "", "ssh#": "", "tcp/0": "",
	} {
		got, err := ParseNamedTraffic(text, acl)
		if (err == nil) != (want != "") || (err == nil && got.String() != want) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	if got, err := ParseNamedTraffic("https", policy.DenyAll(new(policy.Network))); err != nil || got.Port != 443 {
		t.Errorf("without a policy: %v, %v", got, err)
	}
}

func FuzzParseTraffic(f *testing.F) {
	f.Add("443/tcp")
	f.Fuzz(func(t *testing.T, text string) {
		first, err := ParseTraffic(text)
		if again, _ := ParseTraffic(first.String()); err == nil && again != first {
			t.Errorf("%q is %v, and then %v", text, first, again)
		}
	})
}

func testFlows() (all []Flow) {
	for _, ips := range [][3]string{
		{"10.0.0.1", "10.0.0.2", "10.0.0.2"}, {"10.0.0.1", "10.0.0.2", "192.168.7.20"}, {"fd00::1", "fd00::2", "fd07::20"},
	} {
		for _, traffic := range []Traffic{{ICMP, 0}, {TCP, 9100}, {UDP, 53}} {
			all = append(all, Flow{
				Traffic: traffic, Network: 0xbb00000000000001, Root: 0xbb00000000, Sender: 0xaa00000001, Receiver: 0xaa00000002,
				Mark:   FirstMark,
				Source: netip.MustParseAddr(ips[0]), Hop: netip.MustParseAddr(ips[1]), Dest: netip.MustParseAddr(ips[2]),
			})
		}
	}
	return all
}

// copyOf returns the packet with which the receiver copies a frame to the root.
func (f *Flow) copyOf(frame Frame) []byte {
	head := f.Knock()[:8]
	return slices.Concat(head, []byte{copyOut}, f.Network.MAC(f.Sender), f.Network.MAC(f.Receiver),
		[]byte{byte(frame.EtherType >> 8), byte(frame.EtherType)}, frame.Content[:min(len(frame.Content), copyLength)])
}

func (f *Flow) icmpError(kind, code uint8, about Frame) Frame {
	return packet(f.Hop, f.Source, f.icmp().protocol, hopLimit, append([]byte{kind, code, 0, 0, 0, 0, 0, 0}, about.Content...))
}

func TestReadErrors(t *testing.T) {
	for _, f := range testFlows() {
		other := f
		other.Mark += 2
		prohibited := map[bool]uint8{true: 13, false: 1}[f.Source.Is4()]
		own := f.copyOf(f.icmpError(f.icmp().unreachable, prohibited, f.request()))
		foreign := f.copyOf(f.icmpError(f.icmp().unreachable, prohibited, other.request()))
		if seen, taken := f.Read(f.Receiver, vl1.VerbExtFrame, own); seen != Rejected || !taken {
			t.Errorf("%+v: %b", f, seen)
		}
		if seen, _ := f.Read(f.Receiver, vl1.VerbExtFrame, foreign); seen != 0 {
			t.Errorf("%+v: an error about another connection counts as %b", f, seen)
		}
		if n := testing.AllocsPerRun(10, func() { f.Read(f.Receiver, vl1.VerbExtFrame, own) }); n > 0 {
			t.Errorf("%v allocations in the packet path", n)
		}
		for size := range own {
			f.Read(f.Receiver, vl1.VerbExtFrame, own[:size:size])
		}
	}
}

func FuzzRead(f *testing.F) {
	flows := testFlows()
	for i := range flows {
		f.Add(uint8(i), uint8(vl1.VerbExtFrame), flows[i].copyOf(flows[i].icmpError(3, 3, flows[i].request())))
	}
	f.Fuzz(func(t *testing.T, which, verb uint8, b []byte) {
		flow := &flows[int(which)%len(flows)]
		if seen, _ := flow.Read(flow.Sender, vl1.Verb(verb), b); seen.HasAny(Answers | Forwards) {
			t.Errorf("the sender speaks for the receiver: %b", seen)
		}
		flow.Read(flow.Receiver, vl1.Verb(verb), b)
	})
}

// TestExtendChangesNothingElse applies random rules to random frames between devices, with and without those of a check.
func TestExtendChangesNothingElse(t *testing.T) {
	random, flows := rand.New(rand.NewPCG(3, 4)), testFlows()
	for range 20_000 {
		f := &flows[random.IntN(len(flows))]
		devices, ips := []vl1.Address{f.Sender, f.Receiver, 0xaa00000003}, []netip.Addr{f.Source, f.Hop, f.Dest}
		parts := []vl2.Rule{
			{Type: vl2.ActionAccept},
			{Type: vl2.ActionDrop},
			{Type: vl2.ActionBreak},
			{Type: vl2.ActionTee, Address: 0xaa00000004},
			{Type: vl2.MatchSource, Address: f.Sender},
			{Type: vl2.MatchProtocol, Value: TCP, Or: true},
			{Type: vl2.MatchTagSender, ID: 1, Value: 1},
			{Type: vl2.MatchDestPort, From: 1, To: 50_000, Not: true},
		}
		var rules []vl2.Rule
		for range random.IntN(8) {
			rules = append(rules, parts[random.IntN(len(parts))])
		}
		random.Shuffle(len(devices), func(i, j int) { devices[i], devices[j] = devices[j], devices[i] })
		frame := &vl2.Frame{
			From: devices[0], To: devices[1], Source: ips[random.IntN(3)], Dest: ips[random.IntN(3)], Size: 84, HasPorts: true,
			EtherType: []uint16{etherIPv4, etherARP}[random.IntN(2)], Protocol: []uint8{ICMP, TCP}[random.IntN(2)],
			SourcePort: 9100, DestPort: f.Mark + uint16(random.IntN(2000)), FromTags: map[uint32]uint32{1: random.Uint32N(2)},
		}
		for i, at := range []vl2.Filter{{}, {Inbound: true}} {
			extended, _ := f.Extend(devices[i], rules)
			if plain, checked := at.Apply(rules, frame).Action, at.Apply(extended, frame).Action; plain != checked {
				t.Fatalf("%+v with %+v: %v, but %v during a check", frame, rules, plain, checked)
			}
		}
	}
	if _, fits := flows[0].Extend(flows[0].Sender, make([]vl2.Rule, vl2.MaxRules-5)); fits {
		t.Error("more rules than a client holds")
	}
}

// An app for Android notes the MAC of the last frame from an address.
func TestLastFrameHasTheMACOfThePeer(t *testing.T) {
	for _, f := range testFlows() {
		for _, device := range []vl1.Address{f.Sender, f.Receiver} {
			frames := f.WithRepair(device, f.Frames(device, 0, false))
			last, peerMAC := frames[len(frames)-1], f.Network.MAC(f.Peer(device))
			if f.Source.Is4() && (last.EtherType != etherARP || !slices.Equal(last.Content[8:14], peerMAC)) {
				t.Errorf("%v to %v: the last frame for %v is %x", f.Traffic, f.Dest, device, last)
			}
		}
	}
}
