package client_test

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// privateBench has a client that holds the configuration of a private network of the root.
type privateBench struct {
	*bench
	network uint64
	packets uint64 // that the root has sent
}

func newPrivateBench(t *testing.T, family string, lowBandwidth bool) *privateBench {
	t.Helper()
	b := &privateBench{bench: newBench(t, family)}
	b.network = uint64(b.root.Address)<<24 | 1
	id, err := client.Synthetic(rand.NewPCG(9, 9))
	if err != nil {
		t.Fatal(err)
	}
	b.c, err = client.New(client.Options{
		Family: b.c.Family(), Identity: id, Planet: b.c.Planet(), Sockets: [2]int{1, 0}, Networks: []uint64{b.network},
		Subscribes: true, Private: true, LowBandwidth: lowBandwidth,
	})
	if err != nil {
		t.Fatal(err)
	}
	b.key, err = b.root.Agree(&id.Key)
	if err != nil {
		t.Fatal(err)
	}
	if err := b.c.Meet(&b.e, b.root.Identity, b.eps[0]); err != nil {
		t.Fatal(err)
	}
	b.c.RequestConfig(&b.e, vl2.NetworkID(b.network))
	b.answerAll(t)
	return b
}

// answerAll answers the client's keepalives and its requests for a configuration. It returns all that the client has sent to the root.
func (b *privateBench) answerAll(t *testing.T) (packets []vl1.Packet) {
	t.Helper()
	sent := b.sent
	b.sent = nil
	for _, d := range sent {
		p := vl1.Packet(d.b)
		if len(p) < vl1.HeaderLen || vl1.Dearmor(p, &b.key) != nil {
			continue
		}
		p, err := vl1.Decompress(p, make([]byte, vl1.MaxPacket))
		if err != nil {
			t.Fatal(err)
		}
		packets = append(packets, p)
		if p.Verb() == vl1.VerbNetworkConfigRequest {
			config := vl2.Dictionary(nil).AppendBytes("C", []byte("certificate")).AppendUint("ml", 2)
			b.answer(p, append(binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(nil, b.network), uint16(len(config))), config...))
		}
	}
	return packets
}

func (b *privateBench) answer(p vl1.Packet, body []byte) {
	b.packets++
	ok := append(binary.BigEndian.AppendUint64([]byte{byte(p.Verb())}, p.ID()), body...)
	b.c.Receive(&b.e, 0, b.eps[0], b.packet(vl1.VerbOK, ok, b.packets<<33, 0))
}

// count lets some minutes pass, and counts the packets to the root by their verbs.
func (b *privateBench) count(t *testing.T, minutes int64) map[vl1.Verb]int {
	t.Helper()
	counts := map[vl1.Verb]int{}
	for end := b.e.Now + minutes*60_000; b.e.Now < end; b.e.Now += 1000 {
		b.c.Tick(&b.e)
		for _, p := range b.answerAll(t) {
			counts[p.Verb()]++
		}
	}
	return counts
}

func TestWhatAnIdleDeviceSends(t *testing.T) {
	for _, c := range []struct {
		family                       string
		lowBandwidth                 bool
		configs, likes, certificates int // in three minutes after the first
	}{
		{family: "1.14", configs: 3, likes: 3},
		{family: "1.16", configs: 3, likes: 3, certificates: 3},
		{family: "1.16", lowBandwidth: true},
	} {
		b := newPrivateBench(t, c.family, c.lowBandwidth)
		b.count(t, 1)
		got := b.count(t, 3)
		if got[vl1.VerbNetworkConfigRequest] != c.configs || got[vl1.VerbMulticastLike] != c.likes || got[vl1.VerbNetworkCredentials] != c.certificates {
			t.Errorf("%+v: the client has sent %v", c, got)
		}
	}
}

// A multicast is how the devices of an office meet: its sender looks up each recipient, up to the limit of the network.
func TestMulticastMeetsItsRecipients(t *testing.T) {
	b := newPrivateBench(t, "1.14", false)
	b.count(t, 1)
	group := vl1.Group{Network: b.network, MAC: [6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}}
	b.c.SendMulticast(&b.e, group.MAC, 0x0800, []byte("hello"))
	sent := b.answerAll(t)
	i := slices.IndexFunc(sent, func(p vl1.Packet) bool { return p.Verb() == vl1.VerbMulticastGather })
	if i < 0 {
		t.Fatal("the client has not asked for the members of the group")
	}
	members := []vl1.Address{0x1111111111, 0x2222222222, 0x3333333333}
	b.answer(sent[i], gatherAnswer(group, members))
	var lookedUp []vl1.Address
	for _, p := range b.answerAll(t) {
		if p.Verb() == vl1.VerbWhois {
			lookedUp = append(lookedUp, vl1.Address(binary.BigEndian.Uint64(append([]byte{0, 0, 0}, p.Payload()[:5]...))))
		}
	}
	if !slices.Equal(lookedUp, members[:2]) {
		t.Errorf("the client has looked up %v, want %v", lookedUp, members[:2])
	}
}

func gatherAnswer(g vl1.Group, members []vl1.Address) []byte {
	body := binary.BigEndian.AppendUint32(append(binary.BigEndian.AppendUint64(nil, g.Network), g.MAC[:]...), g.ADI)
	body = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32(body, uint32(len(members))), uint16(len(members)))
	for _, a := range members {
		body = append(body, binary.BigEndian.AppendUint64(nil, uint64(a))[3:]...)
	}
	return body
}
