package policy

import (
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	model "github.com/rootd/rootd/transport/vl2/policy/policytest"
)

var addresses = []string{"1000000000", "1000000001", "1000000002", "1000000003"}

// world is a case of the model after the compiler. Its maps are by the number of the device.
type world struct {
	*model.Case
	acl     *ACL
	devices map[int]*Device
	rules   map[int][]vl2.Rule
	tags    map[int]map[uint32]uint32
}

func modelNetwork(c *model.Case) *Network {
	n := &Network{Subnets: []netip.Prefix{model.Subnet4, model.Subnet6}}
	n.AddRoute(model.LAN4, model.IPv4(c.Gateway))
	n.AddRoute(model.LAN6, model.IPv6(c.Gateway))
	n.Routes = append(n.Routes, Route{Target: model.Default, Through: []vl1.Address{addressOf(c.Exit)}})
	for _, name := range []string{"dns", "web"} {
		n.Services = append(n.Services, Service{name, []netip.Addr{model.Services[name]}})
	}
	return n
}

func modelDevices(c *model.Case, n *Network) map[int]*Device {
	all := map[int]*Device{model.Root: {Root: true}}
	for i, d := range c.Devices {
		all[i] = &Device{Address: addressOf(i), Name: d.Name, Groups: d.Groups, Owner: d.Owner}
		all[i].Addresses = []netip.Addr{model.IPv4(i), model.IPv6(i)}
		for _, tag := range n.Tags {
			held := vl2.Tag{ID: tag.ID}
			for _, v := range tag.Values {
				if v.Name == d.Role || slices.Contains(d.May, v.Name) {
					held.Value |= v.Value
				}
			}
			if held.Value != 0 {
				all[i].Tags = append(all[i].Tags, held)
			}
		}
	}
	return all
}

func newWorld(t *testing.T, c *model.Case) *world {
	t.Helper()
	n := modelNetwork(c)
	w := &world{Case: c, acl: resolve(t, c.Text(), n), rules: map[int][]vl2.Rule{}, tags: map[int]map[uint32]uint32{}}
	w.devices = modelDevices(c, n)
	for i, d := range w.devices {
		rules, unfit := w.acl.RulesOf(d)
		if unfit != nil {
			t.Fatalf("%s does not fit into the rules of device %d:\n%s", unfit, i, c.Text())
		}
		w.rules[i], w.tags[i] = rules, tagMap(w.acl.TagsOf(d))
	}
	return w
}

func tagMap(tags []vl2.Tag) map[uint32]uint32 {
	m := map[uint32]uint32{}
	for _, t := range tags {
		m[t.ID] = t.Value
	}
	return m
}

func addressOf(device int) vl1.Address { return vl1.Address(0x10_0000_0000 + device) }

// readAsClient fills in a frame as clients do: they look for ports and flags also in a later fragment of IPv4, and in none of IPv6.
func readAsClient(f *vl2.Frame) {
	b, rest := f.Content, []byte(nil)
	switch f.EtherType {
	case etherIPv4:
		f.Source, f.Dest, f.Protocol, rest = netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:])), b[9], b[b[0]&15*4:]
	case etherIPv6:
		f.Source, f.Dest, f.Protocol, rest = netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:])), b[6], b[40:]
		if f.Protocol == protocolICMPv6 && rest[0] == solicitation {
			f.Traits |= vl2.TraitSenderIPOwned
		}
		for f.Protocol == 0 || f.Protocol == 60 { // options
			f.Protocol, rest = rest[0], rest[8+8*rest[1]:]
		}
	default:
		return
	}
	f.ICMPType = rest[0]
	f.HasPorts = slices.Contains([]uint8{6, protocolUDP, protocolSCTP, protocolUDPLite}, f.Protocol)
	f.SourcePort, f.DestPort = binary.BigEndian.Uint16(rest), binary.BigEndian.Uint16(rest[2:])
	if f.Protocol == 6 {
		f.Traits |= uint64(rest[13])
	}
}

// frameOf has no tags of the receiver, because no rule may need them.
func frameOf(p *model.Packet, senderTags map[uint32]uint32) *vl2.Frame {
	f := &vl2.Frame{From: addressOf(p.From), To: addressOf(p.To), FromTags: senderTags}
	source := p.Source.Addr()
	isService := source == model.Services["dns"] || source == model.Services["web"]
	if p.From == model.Root && isService || p.From != model.Root && (source == model.IPv4(p.From) || source == model.IPv6(p.From)) {
		f.Traits = vl2.TraitSenderIPOwned
	}
	f.EtherType, f.Content = p.Bytes(0)
	readAsClient(f)
	return f
}

func (w *world) sends(p *model.Packet, f *vl2.Frame, old bool) bool {
	return vl2.Filter{Before114: old}.Apply(w.rules[p.From], f).Action == vl2.ActionAccept
}

func (w *world) accepts(p *model.Packet, f *vl2.Frame, old bool) bool {
	return vl2.Filter{Inbound: true, Before114: old}.Apply(w.rules[p.To], f).Action == vl2.ActionAccept
}

func packetsOf(r *rand.Rand, c *model.Case) (all []model.Packet) {
	for from := model.Root; from < len(c.Devices); from++ {
		for to := model.Root; to < len(c.Devices); to++ {
			if from != to {
				all = append(all, c.Packets(r, from, to, 20)...)
			}
		}
	}
	return slices.DeleteFunc(all, func(p model.Packet) bool { return !c.Decides(&p) })
}

func seeds(quick uint64) uint64 {
	if testing.Short() {
		return quick
	}
	return 20 * quick
}

// TestRulesSayWhatSentencesSay: the receiver alone lets exactly that pass, so a sender gains nothing by ignoring the rules, or by hiding
// its tags. Only the source of a solicitation needs an honest sender.
func TestRulesSayWhatSentencesSay(t *testing.T) {
	passed := map[model.Kind]int{}
	for seed := range seeds(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		w := newWorld(t, model.Random(r, addresses, true))
		for _, p := range packetsOf(r, w.Case) {
			want, old, f := w.Passes(&p), r.IntN(2) == 0, frameOf(&p, w.tags[p.From])
			leaves, arrives := w.sends(&p, f, old), w.accepts(&p, f, old)
			if p.Kind == model.Solicitation && w.AreRelated(p.From, p.To) {
				arrives = arrives && leaves
			}
			if arrives != want || want && !leaves {
				t.Fatalf("seed %d: %+v leaves: %t, arrives: %t, want %t\n%s%+v", seed, p, leaves, arrives, want, w.Text(), w.Case)
			}
			if !want && p.Kind != model.Solicitation && w.accepts(&p, frameOf(&p, nil), old) {
				t.Fatalf("seed %d: %+v arrives if the sender hides its tags\n%s%+v", seed, p, w.Text(), w.Case)
			}
			if want {
				passed[p.Kind]++
			}
		}
	}
	for _, kind := range []model.Kind{model.SYN, model.ACK, model.UDP, model.Ping, model.FirstUDP, model.LaterUDP, model.Solicitation} {
		if passed[kind] < 30 {
			t.Errorf("sentences have let only %d packets of the kind %s pass", passed[kind], kind)
		}
	}
}

// endpoint returns false for an address that the device has no right to use.
func (w *world) endpoint(device int, ip netip.Addr) (_ Endpoint, ok bool) {
	switch d := w.devices[device]; {
	case device == model.Root:
		return Endpoint{Service: ip}, ip == model.Services["dns"] || ip == model.Services["web"]
	case model.Subnet4.Contains(ip) || model.Subnet6.Contains(ip):
		return Endpoint{Device: d}, slices.Contains(d.Addresses, ip)
	default:
		return Endpoint{Device: d, Host: ip}, true
	}
}

func TestEvaluatorSaysWhatSentencesSay(t *testing.T) {
	open := 0
	for seed := range seeds(100) {
		r := rand.New(rand.NewPCG(seed, 2))
		w := newWorld(t, model.Random(r, addresses, true))
		for _, p := range packetsOf(r, w.Case) {
			protocol := map[model.Kind]string{model.SYN: TCP, model.UDP: UDP, model.Ping: ICMP}[p.Kind]
			from, fromOK := w.endpoint(p.From, p.Source.Addr())
			to, toOK := w.endpoint(p.To, p.Destination.Addr())
			if protocol == "" || !fromOK || !toOK {
				continue
			}
			p.Source = netip.AddrPortFrom(p.Source.Addr(), clientPort)
			ports := PortSetOf(Ports{protocol, p.Destination.Port(), p.Destination.Port()})
			passages, closed := w.acl.Passages(w.acl.Party(from), w.acl.Party(to), ports)
			if closed.Empty() != w.Passes(&p) {
				t.Fatalf("seed %d: %+v has the passages %v\n%s%+v", seed, p, passages, w.Text(), w.Case)
			}
			open += len(passages)
		}
	}
	if open < 300 {
		t.Errorf("only %d connections were open", open)
	}
}

// TestVersionsMeet: while devices get a new policy, one has the old rules and tags, and the other the new ones.
func TestVersionsMeet(t *testing.T) {
	for seed := range seeds(30) {
		r := rand.New(rand.NewPCG(seed, 1))
		before, other := model.Random(r, addresses, true), model.Random(r, addresses, true)
		kept, after := *before, *before
		kept.Sentences = before.Sentences[:len(before.Sentences)/2]
		after.Sentences = slices.Concat(other.Sentences, kept.Sentences)
		versions := [2]*world{newWorld(t, before), newWorld(t, &after)}
		for _, p := range packetsOf(r, before) {
			i := r.IntN(2)
			sender, receiver := versions[i], versions[1-i]
			f := frameOf(&p, sender.tags[p.From])
			arrives := sender.sends(&p, f, false) && receiver.accepts(&p, f, false)
			if arrives && !before.Passes(&p) && !after.Passes(&p) && after.Decides(&p) {
				t.Fatalf("seed %d: %+v passes, and neither version allows it:\n%s\n%s", seed, p, before.Text(), after.Text())
			}
			if kept.Passes(&p) && !arrives {
				t.Fatalf("seed %d: %+v is dropped, and its sentence has stayed:\n%s\n%s", seed, p, before.Text(), after.Text())
			}
		}
	}
}

// TestForgedHeaders has the frames that a client misreads, and that the model does not make.
func TestForgedHeaders(t *testing.T) {
	c := &model.Case{Devices: []model.Device{{Name: "laptop"}, {Name: "nas"}}}
	c.Sentences = []model.Sentence{{From: []string{"laptop"}, To: []string{"nas"}, On: []model.Ports{{Protocol: "icmp"}}}}
	w := newWorld(t, c)
	withOptions := func(b []byte) []byte {
		b = slices.Insert(b, 40, b[6], 0, 0, 0, 0, 0, 0, 0)
		b[6] = 60
		return b
	}
	for name, tc := range map[string]struct {
		ip    func(int) netip.Addr
		kind  model.Kind
		forge func([]byte) []byte
	}{
		"a redirect behind an option that looks like a ping": {model.IPv4, model.Redirect, func(b []byte) []byte {
			b[0] = 0x46
			return slices.Insert(b, 20, 8, 4, 0, 0)
		}},
		"a solicitation behind options": {model.IPv6, model.Solicitation, withOptions},
		"an advertisement behind options": {model.IPv6, model.Solicitation, func(b []byte) []byte {
			b[40] = advertisement
			return withOptions(b)
		}},
	} {
		p := &model.Packet{From: 0, To: 1, Kind: tc.kind}
		p.Source, p.Destination = netip.AddrPortFrom(tc.ip(0), 0), netip.AddrPortFrom(tc.ip(1), 0)
		f := frameOf(p, w.tags[0])
		f.Content = tc.forge(f.Content)
		readAsClient(f)
		if w.accepts(p, f, false) || w.accepts(p, f, true) {
			t.Errorf("%s passes", name)
		}
	}
}

// TestLostRightIsOverwritten: others remember a tag until it is replaced, so a device has the same IDs whatever the words say of it.
func TestLostRightIsOverwritten(t *testing.T) {
	const text = "tag role is staff\ntag may has print\ngroup crew is a@b\n" +
		"staff, print, group=ops, crew, a@b and laptop reach everybody, 192.168.7.0/24, their own devices\nstaff except nas reach dns"
	acl := resolve(t, text, office())
	all := &Device{Name: "laptop", Groups: []string{"ops"}, Owner: "a@b", Addresses: []netip.Addr{acl.Network.Routes[0].Via}}
	for _, tag := range acl.Network.Tags {
		all.Tags = append(all.Tags, vl2.Tag{ID: tag.ID, Value: tag.Values[0].Value})
	}
	had, has := acl.TagsOf(all), acl.TagsOf(&Device{Name: "other"})
	replaces := func(a, b vl2.Tag) bool { return a.ID == b.ID && (a == deviceMark.Tag || a.Value != 0 && b.Value == 0) }
	if len(had) != 11 || !slices.EqualFunc(had, has, replaces) {
		t.Errorf("with all rights %v, without %v", had, has)
	}
}

// TestSixPlaneRange: a device sends from the whole /80 that 6PLANE gives it, and not from that of another.
func TestSixPlaneRange(t *testing.T) {
	const id vl2.NetworkID = 0x8056c2e21c000001
	c := &model.Case{Devices: []model.Device{{Name: "docker"}, {Name: "nas"}, {Name: "other"}}, Gateway: 1, Exit: 1}
	c.Sentences = []model.Sentence{{From: []string{"docker"}, To: []string{"nas"}, On: []model.Ports{{Protocol: "icmp"}}}}
	n := modelNetwork(c)
	n.AddComputed(id, false, true)
	rules, _ := resolve(t, c.Text(), n).RulesOf(modelDevices(c, n)[0])
	w := &world{rules: map[int][]vl2.Rule{0: rules}}
	for owner, want := range map[int]bool{0: true, 2: false} {
		p := &model.Packet{From: 0, To: 1, Kind: model.Ping}
		container := id.SixPlane(addressOf(owner)).Addr().Next()
		p.Source, p.Destination = netip.AddrPortFrom(container, 0), netip.AddrPortFrom(id.SixPlane(addressOf(1)).Addr(), 0)
		if got := w.sends(p, frameOf(p, nil), false); got != want {
			t.Errorf("it sends from %s: %t", container, got)
		}
	}
}
