package policy

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	model "github.com/rootd/rootd/transport/vl2/policy/policytest"
)

var addresses = []string{"1000000000", "1000000001", "1000000002", "1000000003"}

// world is a case of the model after the compiler.
type world struct {
	*model.Case
	compiled *Compiled
	tags     map[int]map[uint32]uint32 // by the number of the device
}

func newWorld(t *testing.T, c *model.Case) *world {
	t.Helper()
	n := &Network{Subnets: []netip.Prefix{model.Subnet4, model.Subnet6}}
	n.AddRoute(model.LAN4, model.IPv4(c.Gateway))
	n.AddRoute(model.LAN6, model.IPv6(c.Gateway))
	n.Routes = append(n.Routes, Route{Target: model.Default, Through: []vl1.Address{addressOf(c.Exit)}})
	for name, ip := range model.Services {
		n.Services = append(n.Services, Service{name, []netip.Addr{ip}})
	}
	w := &world{Case: c, compiled: compile(t, c.Text(), n), tags: map[int]map[uint32]uint32{}}
	w.show(model.Root, &Device{Root: true})
	for i, d := range c.Devices {
		device := &Device{Address: addressOf(i), Name: d.Name, Groups: d.Groups, Addresses: []netip.Addr{model.IPv4(i), model.IPv6(i)}}
		for _, tag := range n.Tags {
			held := vl2.Tag{ID: tag.ID}
			for _, v := range tag.Values {
				if v.Name == d.Role || slices.Contains(d.May, v.Name) {
					held.Value |= v.Value
				}
			}
			if held.Value != 0 {
				device.Tags = append(device.Tags, held)
			}
		}
		w.show(i, device)
	}
	return w
}

func addressOf(device int) vl1.Address { return vl1.Address(0x10_0000_0000 + device) }

func (w *world) show(number int, d *Device) {
	w.tags[number] = map[uint32]uint32{}
	for _, t := range w.compiled.TagsOf(d) {
		w.tags[number][t.ID] = t.Value
	}
}

func frameOf(p *model.Packet, fromTags, toTags map[uint32]uint32) *vl2.Frame {
	source := p.Source.Addr()
	f := &vl2.Frame{From: addressOf(p.From), To: addressOf(p.To), FromTags: fromTags, ToTags: toTags, EtherType: etherARP}
	isService := source == model.Services["dns"] || source == model.Services["web"]
	if p.From == model.Root && isService || p.From != model.Root && (source == model.IPv4(p.From) || source == model.IPv6(p.From)) {
		f.Traits = vl2.TraitSenderIPOwned
	}
	if p.Kind == model.ARP {
		return f
	}
	f.Source, f.Dest, f.EtherType, f.Protocol = source, p.Destination.Addr(), etherIPv4, 1
	icmpTypes := map[model.Kind]uint8{model.Ping: 8, model.PingAnswer: 0, model.TooBig: 3}
	if source.Is6() {
		f.EtherType, f.Protocol, icmpTypes = etherIPv6, 58, map[model.Kind]uint8{model.Ping: 128, model.PingAnswer: 129, model.TooBig: 2}
	}
	f.ICMPType, f.SourcePort, f.DestPort = icmpTypes[p.Kind], p.Source.Port(), p.Destination.Port()
	switch flags := (map[model.Kind]uint64{model.SYN: 0x02, model.SYNACK: 0x12, model.ACK: 0x10, model.RST: 0x04})[p.Kind]; {
	case flags != 0:
		f.Protocol, f.HasPorts, f.Traits = 6, true, f.Traits|flags
	case p.Kind == model.UDP:
		f.Protocol, f.HasPorts = 17, true
	case p.Kind == model.GRE:
		f.Protocol = 47
	}
	return f
}

func (w *world) accepts(at vl2.Filter, f *vl2.Frame) bool {
	return at.Apply(w.compiled.Rules, f).Action == vl2.ActionAccept
}

func packetsOf(r *rand.Rand, c *model.Case) (all []model.Packet) {
	for from := model.Root; from < len(c.Devices); from++ {
		for to := model.Root; to < len(c.Devices); to++ {
			if from != to {
				all = append(all, c.Packets(r, from, to, 15)...)
			}
		}
	}
	return all
}

// TestRulesSayWhatSentencesSay: the receiver alone lets exactly that pass, so a sender gains nothing by ignoring the rules. The sender
// lets it pass too, also before it has the tags of the receiver.
func TestRulesSayWhatSentencesSay(t *testing.T) {
	passed := 0
	for seed := range uint64(150) {
		r := rand.New(rand.NewPCG(seed, 0))
		w := newWorld(t, model.Random(r, addresses, true))
		for _, p := range packetsOf(r, w.Case) {
			want, old := w.Passes(&p), r.IntN(2) == 0
			known, unknown := frameOf(&p, w.tags[p.From], w.tags[p.To]), frameOf(&p, w.tags[p.From], nil)
			arrives := w.accepts(vl2.Filter{Inbound: true, Before114: old}, known)
			leaves := w.accepts(vl2.Filter{Before114: old}, known) && w.accepts(vl2.Filter{Before114: old}, unknown)
			if arrives != want || want && !leaves {
				t.Fatalf("seed %d: %+v leaves: %t, arrives: %t, want %t\n%s%+v", seed, p, leaves, arrives, want, w.Text(), w.Case)
			}
			if want && p.Kind != model.ARP && p.Kind != model.TooBig {
				passed++
			}
		}
	}
	if passed < 1500 {
		t.Errorf("sentences have let only %d packets pass", passed)
	}
}

// TestVersionsMeet: while devices get a new policy, one has the old rules and tags, and the other the new ones.
func TestVersionsMeet(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 1))
		before, other := model.Random(r, addresses, true), model.Random(r, addresses, true)
		kept, after := *before, *before
		kept.Sentences = before.Sentences[:len(before.Sentences)/2]
		after.Sentences = slices.Concat(other.Sentences, kept.Sentences)
		versions := [2]*world{newWorld(t, before), newWorld(t, &after)}
		for _, p := range packetsOf(r, before) {
			i := r.IntN(2)
			sender, receiver := versions[i], versions[1-i]
			f := frameOf(&p, sender.tags[p.From], receiver.tags[p.To])
			arrives := receiver.accepts(vl2.Filter{Inbound: true}, f)
			if arrives && !before.Passes(&p) && !after.Passes(&p) {
				t.Fatalf("seed %d: %+v passes, and neither version allows it:\n%s\n%s", seed, p, before.Text(), after.Text())
			}
			if kept.Passes(&p) && (!arrives || !sender.accepts(vl2.Filter{}, f)) {
				t.Fatalf("seed %d: %+v is dropped, and its sentence has stayed:\n%s\n%s", seed, p, before.Text(), after.Text())
			}
		}
	}
}

// TestLostRightIsOverwritten: others remember a tag until it is replaced, so a device has the same IDs whatever the words say of it.
func TestLostRightIsOverwritten(t *testing.T) {
	c := compile(t, "tag role is staff\ntag may has print\nstaff, print, group=ops and laptop reach everybody, 192.168.7.0/24", office())
	all := &Device{Name: "laptop", Groups: []string{"ops"}, Addresses: []netip.Addr{c.Network.Routes[0].Via}}
	for _, tag := range c.Network.Tags {
		all.Tags = append(all.Tags, vl2.Tag{ID: tag.ID, Value: tag.Values[0].Value})
	}
	had, has := c.TagsOf(all), c.TagsOf(&Device{Name: "other"})
	replaces := func(a, b vl2.Tag) bool { return a.ID == b.ID && (a == deviceMark.Tag || a.Value != 0 && b.Value == 0) }
	if len(had) != 7 || !slices.EqualFunc(had, has, replaces) {
		t.Errorf("with all rights %v, without %v", had, has)
	}
}
