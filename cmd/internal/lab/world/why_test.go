package world

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// system adds to a laptop what a client does with frames, and an IPv4 stack that answers ARP, pings and TCP. All its frames are relayed.
// TestWhy in cmd/internal/lab/e2e has the real thing. The device's mutex guards the fields.
type system struct {
	*laptop
	ip    netip.Addr
	rules []vl2.Rule

	unplugged, deaf, firewall bool // deaf: it gets no configuration
	outside                   bool // it ignores all packets about the network, and still answers ECHOs
	requests                  int  // pings and SYNs that its stack got
	passed, losesEvery        int  // frames that it has redirected to another device; one in so many is lost, or none for 0
}

const (
	etherIPv4, etherARP = 0x0800, 0x0806
	openPort            = 9100
)

func (l *lan) system(h *host, name string) *system {
	l.Helper()
	d, _ := l.join(h)
	s := &system{laptop: d}
	change := admin.DeviceChange{Address: d.id.Address, Name: name}
	change.Mark(&change.Name)
	changed, err := l.leader().Networks.ChangeDevices(l.ctx, &admin.DeviceChanges{Network: l.id, Devices: []admin.DeviceChange{change}})
	if err != nil || len(changed[0].IPs) == 0 {
		l.Fatal(changed, err)
	}
	s.ip = changed[0].IPs[0].Addr()
	s.set(func() { d.system = s.handle })
	return s
}

func (s *system) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *system) ruleCount() (n int) {
	s.set(func() { n = len(s.rules) })
	return n
}

// handle takes a packet, and returns true if the device should not.
func (s *system) handle(p vl1.Packet) bool {
	const frameStart, extHeader = 8 + 2, 6 + 6 + 2
	b := p.Payload()
	switch {
	case s.unplugged:
	case s.outside:
		return p.Verb() == vl1.VerbFrame || p.Verb() == vl1.VerbExtFrame || p.Verb() == vl1.VerbNetworkConfig
	case p.Verb() == vl1.VerbFrame:
		s.receive(p.Source(), binary.BigEndian.Uint16(b[8:]), b[frameStart:])
	case p.Verb() == vl1.VerbExtFrame && len(b) == 9:
		s.send(append(vl1.AppendOK(s.Packet(vl1.VerbOK), vl1.VerbExtFrame, p.ID()), b[:8]...))
	case p.Verb() == vl1.VerbExtFrame && b[8]&1 == 0: // without a certificate
		s.passOn(p)
	case p.Verb() == vl1.VerbExtFrame:
		b = b[9+3+24*int(b[11])+vl1.AddressLen+vl1.SignatureLen:] // after the certificate
		s.receive(p.Source(), binary.BigEndian.Uint16(b[12:]), b[extHeader:])
	case p.Verb() == vl1.VerbNetworkConfig && !s.deaf:
		encoded, _ := vl2.Dictionary(b[10 : 10+binary.BigEndian.Uint16(b[8:])]).Bytes("R")
		s.rules, _ = vl2.DecodeRules(encoded)
		for i := range s.rules {
			s.rules[i].Length = 0 // the filter reports only whole copies
		}
		s.send(append(vl1.AppendOK(s.Packet(vl1.VerbOK), vl1.VerbEcho, p.ID()), b[:16]...))
		return false
	case p.Verb() != vl1.VerbNetworkConfig:
		return false
	}
	return true
}

// passOn confirms a frame if it asks for that, and redirects it as the rules say.
func (s *system) passOn(p vl1.Packet) {
	const asksForOK, redirected = 0x10, 0x0a
	b := p.Payload()
	if b[8]&asksForOK != 0 {
		s.send(append(vl1.AppendOK(s.Packet(vl1.VerbOK), vl1.VerbExtFrame, p.ID()), b[:8]...))
	}
	f := vl2.Frame{From: p.Source(), To: s.id.Address, EtherType: binary.BigEndian.Uint16(b[21:])}
	verdict := vl2.Filter{Inbound: true}.Apply(s.rules, &f)
	if verdict.Action != vl2.ActionRedirect {
		return
	}
	payload := slices.Concat(b[:8], []byte{redirected}, b[9:])
	to := s.rules[verdict.Rule].Address
	if to == s.w.root().Address {
		s.send(append(s.Packet(vl1.VerbExtFrame), payload...))
		return
	}
	s.passed++
	if s.losesEvery == 0 || s.passed%s.losesEvery != 0 {
		s.raw(append(vl1.NewPacket(make([]byte, 0, 1024), rand.Uint64(), to, s.id.Address, vl1.VerbExtFrame), payload...))
	}
}

// filter applies the rules, and sends the copies that they ask for.
func (s *system) filter(from, to vl1.Address, etherType uint16, b []byte) (passes bool) {
	f := vl2.Frame{From: from, To: to, EtherType: etherType, Size: len(b)}
	if etherType == etherIPv4 {
		body := header.IPv4(b).Payload()
		f.Source, f.Dest, f.Protocol, f.ICMPType = netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:])), b[9], body[0]
		f.HasPorts, f.SourcePort, f.DestPort = b[9] == 6, binary.BigEndian.Uint16(body), binary.BigEndian.Uint16(body[2:])
	}
	inbound := to == s.id.Address
	verdict, copyTo := vl2.Filter{Inbound: inbound}.ApplyWithCopy(s.rules, &f)
	flags := map[bool]byte{false: 0x02, true: 0x08}[inbound]
	if verdict.Action == vl2.ActionRedirect {
		flags = 0x04
	}
	if verdict.Action == vl2.ActionRedirect || verdict.Action == vl2.ActionAccept && copyTo != 0 {
		p := append(binary.BigEndian.AppendUint64(s.Packet(vl1.VerbExtFrame), uint64(s.in)), flags)
		p = binary.BigEndian.AppendUint16(append(append(p, s.in.MAC(to)...), s.in.MAC(from)...), etherType)
		s.send(append(p, b[:min(len(b), 128)]...))
	}
	return verdict.Action == vl2.ActionAccept
}

func (s *system) receive(from vl1.Address, etherType uint16, frame []byte) {
	if !s.filter(from, s.id.Address, etherType, frame) {
		return
	}
	b := slices.Clone(frame)
	if etherType == etherARP {
		if b[7] == 1 && netip.AddrFrom4([4]byte(b[24:])) == s.ip {
			answer := slices.Concat(b[:7], []byte{2}, s.in.MAC(s.id.Address), b[24:28], b[8:18])
			s.transmit(s.owner(func(a vl1.Address) bool { return slices.Equal(s.in.MAC(a), b[8:14]) }), etherARP, answer)
		}
		return
	}
	if !s.answer(b[9], b[header.IPv4MinimumSize:]) {
		return
	}
	copy(b[12:], frame[16:20])
	copy(b[16:], frame[12:16])
	holder, _ := s.at.running().Cluster.View().State().Networks.Holder(s.in, netip.AddrFrom4([4]byte(b[16:])))
	s.transmit(holder, etherIPv4, b)
}

// answer turns the body of an IP packet into its answer, if it gets one.
func (s *system) answer(protocol uint8, body []byte) bool {
	if protocol == 1 {
		isRequest := body[0] == 8
		if isRequest {
			s.requests++
		}
		body[0] = 0
		return isRequest && !s.firewall
	}
	segment := header.TCP(body)
	flags, from, to := segment.Flags(), segment.SourcePort(), segment.DestinationPort()
	segment.SetSourcePort(to)
	segment.SetDestinationPort(from)
	segment.SetFlags(uint8(header.TCPFlagRst))
	if flags == header.TCPFlagSyn {
		s.requests++
	}
	if flags == header.TCPFlagSyn && to == openPort {
		segment.SetFlags(uint8(header.TCPFlagSyn | header.TCPFlagAck))
	}
	return !flags.Contains(header.TCPFlagRst) && !s.firewall
}

// owner returns the device that matches, or else the root.
func (s *system) owner(matches func(vl1.Address) bool) vl1.Address {
	for d := range s.at.running().Cluster.View().State().Networks.Devices(s.in) {
		if matches(d.Address) {
			return d.Address
		}
	}
	return s.w.root().Address
}

func (s *system) transmit(to vl1.Address, etherType uint16, b []byte) {
	if !s.filter(s.id.Address, to, etherType, b) {
		return
	}
	p := vl1.NewPacket(make([]byte, 0, 1024), rand.Uint64(), to, s.id.Address, vl1.VerbFrame)
	p = vl1.AppendFrame(p, &vl1.Frame{Network: uint64(s.in), EtherType: etherType, Payload: b})
	if to == s.w.root().Address {
		s.send(p)
	} else {
		s.raw(p)
	}
}

// why asks a member, and checks the cause and the time.
func (l *lan) why(at *host, question, cause, text string) *admin.Diagnosis {
	l.Helper()
	words, began := append(strings.Fields(question), ""), time.Now()
	d, err := at.running().Networks.Why(l.ctx, &admin.WhyQuery{Network: l.id, From: words[0], To: words[1], Protocol: words[2]})
	if err != nil {
		l.Errorf("%s at %s: %v", question, at.name, err)
		return &admin.Diagnosis{}
	}
	if took := time.Since(began); d.Cause != cause || d.OK != (cause == "") || !strings.Contains(d.Finding, text) || took > 4*time.Second {
		l.Errorf("%s at %s: want %q with %q, got after %v: %+v", question, at.name, cause, text, took, d)
	}
	return d
}

func (l *lan) setRules(text string) {
	l.Helper()
	change, err := admin.ParseRules([]byte(text))
	if err != nil {
		l.Fatal(err)
	}
	change.ID = l.id
	if _, err := l.leader().Networks.ChangeNetwork(l.ctx, change); err != nil {
		l.Fatal(err)
	}
	time.Sleep(time.Second)
}

// withTwoSystems runs f with a laptop at the first member, and a printer at the second.
func withTwoSystems(t *testing.T, f func(l *lan, laptop, printer *system)) {
	inWorld(t, 1, 3, []int{amsterdam, frankfurt, paris}, func(w *world) {
		ctx, cancel := context.WithCancel(w.Context())
		w.closers = append(w.closers, cancel)
		l := w.lan(ctx)
		laptop, printer := l.system(w.hosts[0], "laptop"), l.system(w.hosts[1], "printer")
		l.setRules("accept;")
		time.Sleep(5 * time.Second) // until the log has the members of both
		f(l, laptop, printer)
	})
}

func TestWhyMeasuresThePath(t *testing.T) {
	withTwoSystems(t, func(l *lan, laptop, printer *system) {
		third := l.hosts[2]
		var traffic *admin.RelayTraffic
		var counting sync.WaitGroup
		counting.Go(func() { traffic, _ = third.running().API().RelayTraffic(l.ctx, &admin.RelayTrafficQuery{Seconds: 4}) })
		d := l.why(third, "laptop printer", "", "all is well")
		if q := d.Path.ThroughServers; q == nil || q.LossPercent != 0 || q.RoundTripMS < 1 || q.RoundTripMS > 100 {
			l.Errorf("from Amsterdam to Frankfurt: %+v", q)
		}
		counting.Wait()
		isFromLaptop := func(p admin.RelayedPair) bool {
			return p.FromName == "laptop" && p.ToName == "printer" && p.Member == l.hosts[1].name && p.Packets >= 50
		}
		if traffic == nil || len(traffic.Pairs) != 2 || !slices.ContainsFunc(traffic.Pairs, isFromLaptop) {
			l.Errorf("the relayed traffic is %+v", traffic)
		}
		laptop.set(func() { laptop.losesEvery = 5 })
		l.why(third, "laptop printer", admin.CauseLoss, "20 % loss")
	})
}

func TestWhyAtAnyMember(t *testing.T) {
	withTwoSystems(t, func(l *lan, laptop, printer *system) {
		var all sync.WaitGroup
		for _, h := range l.hosts { // beside each other
			all.Go(func() { l.why(h, "laptop printer tcp/631", admin.CauseClosed, "printer refuses tcp/631") })
			all.Go(func() { l.why(h, printer.ip.String()+" LAPTOP", "", "printer reaches laptop on icmp") })
			all.Go(func() {
				d := l.why(h, "laptop printer tcp/9100", "", "all is well")
				if d.Path == nil || !d.Path.Relayed || !slices.Equal(d.Path.Members, []string{l.hosts[0].name, l.hosts[1].name}) {
					l.Errorf("the path is %+v", d.Path)
				}
			})
		}
		all.Wait()
		time.Sleep(time.Second)
		if a, b := laptop.ruleCount(), printer.ruleCount(); a != 1 || b != 1 {
			l.Errorf("the devices keep %d and %d rules after the checks", a, b)
		}

		third := l.hosts[2]
		printer.set(func() { printer.firewall = true })
		l.why(third, "laptop printer", admin.CauseFirewall, "a firewall on printer drops icmp")
		l.why(third, "printer laptop", admin.CauseUnknown, "printer ignores test packets")
		time.AfterFunc(time.Second, func() { printer.set(func() { printer.unplugged = true }) })
		l.why(third, "laptop printer", admin.CauseUnknown, "printer fell silent during the check")
		printer.set(func() { printer.unplugged, printer.deaf = false, true })
		l.why(third, "laptop printer", admin.CauseOldConfig, "printer answers small packets")
		printer.set(func() { printer.unplugged = true })
		l.why(third, "laptop printer", admin.CauseSilent, "printer does not answer now")

		printer.set(func() { printer.unplugged, printer.deaf, printer.firewall, printer.requests = false, false, false, 0 })
		l.setRules("drop dport 9100;\naccept;")
		l.why(third, "laptop printer tcp/9100", admin.CauseRule, "drop in line 1")
		printer.set(func() {
			if printer.requests > 0 {
				l.Errorf("the printer got %d packets that the rules drop", printer.requests)
			}
		})
	})
}

// A device that answers only ECHOs has left the network. That conclusion needs answers until the end of the check.
func TestWhyNeedsRecentAnswers(t *testing.T) {
	withTwoSystems(t, func(l *lan, _, printer *system) {
		const afterFirstAnswers, doubt = 300 * time.Millisecond, "only at the start of the check"
		asked := l.hosts[2]
		printer.set(func() { printer.outside = true })
		l.why(asked, "laptop printer", admin.CauseNotJoined, "printer answers, but it has left this network")

		time.AfterFunc(afterFirstAnswers, func() { printer.set(func() { printer.unplugged = true }) })
		l.why(asked, "laptop printer", admin.CauseUnknown, doubt)
		printer.set(func() { printer.unplugged = false })

		// The last report of the printer's member has a recent answer, and no newer report follows.
		time.AfterFunc(afterFirstAnswers, func() { l.cut(l.hosts[1], asked, true) })
		l.why(asked, "laptop printer", admin.CauseUnknown, doubt)
	})
}

// The member that a device has just left cannot send it a change. That is no sign that the device has missed one.
func TestWhyAfterAChangeAtAnotherMember(t *testing.T) {
	withTwoSystems(t, func(l *lan, _, printer *system) {
		const untilSecondPush = 5 * time.Second
		home, other := l.hosts[1], l.hosts[2]
		printer.use(other)
		time.Sleep(5 * time.Second)
		l.setRules("drop dport 631;\naccept;")
		time.Sleep(untilSecondPush)
		printer.use(home)
		time.Sleep(2 * time.Second)
		l.why(other, "laptop printer", "", "all is well")

		printer.set(func() { printer.unplugged = true })
		l.setRules("accept;")
		time.Sleep(untilSecondPush)
		printer.set(func() { printer.unplugged = false })
		l.why(other, "laptop printer", admin.CauseUnknown, "printer had missed its last configuration")
	})
}

func TestWhyWithMembersInTrouble(t *testing.T) {
	withTwoSystems(t, func(l *lan, laptop, printer *system) {
		asked := l.hosts[2]
		printer.set(func() { printer.firewall = true })
		ctx, cancel := context.WithCancel(l.ctx)
		networks := asked.running().Networks
		l.ending.Go(func() { _, _ = networks.Why(ctx, &admin.WhyQuery{Network: l.id, From: "laptop", To: "printer"}) })
		l.until("the check begins", time.Second, func() bool { return printer.ruleCount() > 1 })
		asked.kill()
		cancel()
		l.until("the rules of the check go", 5*time.Second, func() bool { return printer.ruleCount() == 1 && laptop.ruleCount() == 1 })
		printer.set(func() { printer.firewall = false })
		l.why(l.hosts[0], "laptop printer", "", "all is well")

		asked.start()
		l.settle()
		scanner := l.system(l.hosts[0], "scanner")
		time.Sleep(5 * time.Second)
		for _, other := range l.hosts[1:] {
			l.cut(l.hosts[0], other, true)
			l.cut(other, l.hosts[0], true)
		}
		l.why(asked, "laptop printer", admin.CauseUnknown, "laptop was not reached: server m1 does not answer")
		time.Sleep(time.Minute)
		l.why(l.hosts[0], "laptop scanner", "", "all is well")
		l.why(l.hosts[0], "laptop printer", admin.CauseUnknown, "printer was not reached: server m2 does not answer")
		l.why(asked, "printer laptop", admin.CauseSilent, "its last server, m1, is down")
		scanner.set(func() { scanner.unplugged = true })
		l.why(l.hosts[0], "laptop scanner", admin.CauseUnknown, "scanner was not reached") // it may have gone to another member
	})
}

// A member that is half cut off still expects a quorum, so the request waits for that before the check begins.
func TestWhyAnswersInTimeWithoutAQuorum(t *testing.T) {
	for _, tc := range []struct {
		name, want string
		fault      func(*system)
	}{
		{"the longest observation", "a firewall on scanner drops tcp/9100", func(s *system) { s.firewall = true }},
		{"the longest measurement", "not measured: the time of the check has run out", func(s *system) { s.losesEvery = 3 }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withTwoSystems(t, func(l *lan, _, _ *system) {
				leader := l.leader().host
				asked := l.hosts[slices.IndexFunc(l.hosts, func(h *host) bool { return h != leader })]
				l.system(asked, "phone")
				scanner := l.system(asked, "scanner")
				time.Sleep(5 * time.Second) // until the log has the member of both
				scanner.set(func() { tc.fault(scanner) })
				l.cut(asked, leader, true)
				defer l.cut(asked, leader, false)

				c, reads, began := asked.adminClient(), new(admin.Reads), time.Now()
				defer c.Close()
				q := &admin.NetworkLookup{Network: l.id.String(), With: admin.WithDiagnosis, Device: "phone", To: "scanner", Protocol: "tcp/9100"}
				found, err := c.LookUpNetwork(admin.WithReads(l.ctx, reads), q)
				if err != nil {
					l.Fatal(err)
				}
				took, got := time.Since(began), fmt.Sprint(found.Diagnosis.Checks)
				if !strings.Contains(got, tc.want) || reads.Stale() == nil || took > 5*time.Second {
					l.Errorf("want %q, marked as stale, within 5 s; got after %v, stale %v: %s", tc.want, took, reads.Stale(), got)
				}
			})
		})
	}
}
