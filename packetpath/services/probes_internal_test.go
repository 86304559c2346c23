package services

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/nexthop"
)

const probeToken = 0x01020304

var probedNetwork = &network.Network{
	ID:            1,
	GatewayRoutes: []network.GatewayRoute{{Target: netip.MustParsePrefix("0.0.0.0/0")}, {Target: netip.MustParsePrefix("::/0")}},
	Hops: []network.Hop{
		{Address: netip.MustParseAddr("10.1.0.1")}, {Target: netip.MustParsePrefix("0.0.0.0/0"), Address: netip.MustParseAddr("10.1.0.2")},
	},
}

type probeAnswerCase struct {
	name      string
	etherType uint16
	frame     []byte
	want      probeAnswer
	isAnswer  bool
}

func probeAnswerCases() (all []probeAnswerCase) {
	for _, host := range []netip.Addr{netip.MustParseAddr("192.168.7.1"), netip.MustParseAddr("fd07::1")} {
		target := netip.PrefixFrom(host, 0).Masked()
		source, _ := probedNetwork.Prober(host)
		hop := probedNetwork.NextHop(target)
		etherType, probe := probeFrame(probedNetwork, &gateway.Probe{Kind: gateway.CheckTTL, To: host, Token: probeToken}, mac{})
		hopType, question := probeFrame(probedNetwork, &gateway.Probe{Kind: gateway.CheckHop, To: hop}, mac{})
		packet, answerFor, echoReply, timeExceeded := icmpv4Packet, arpReply, byte(0), byte(11)
		if host.Is6() {
			packet, answerFor, echoReply, timeExceeded = icmpv6Packet, advertisement, 129, 3
		}
		pong := func(to netip.Addr, ttl uint8) []byte {
			return packet(host, to, ttl, []byte{echoReply, 0, 0, 0, 1, 2, 3, 4})
		}
		expired := func(ttl uint8) []byte {
			return packet(host, source, ttl, slices.Concat([]byte{timeExceeded, 0, 0, 0, 0, 0, 0, 0}, probe))
		}
		held := answerFor(question, mac{}, netip.Addr.IsValid)
		if host.Is6() {
			hop = nexthop.Routable(probedNetwork.ID, target)
		}
		_, redirected := probeFrame(probedNetwork, &gateway.Probe{Kind: gateway.CheckRedirect, To: hop}, mac{})
		taken := answerFor(redirected, mac{}, netip.Addr.IsValid)
		all = append(all, []probeAnswerCase{
			{"a host answers", etherType, pong(source, 63), probeAnswer{probeToken, true}, true},
			{"the gateway is the host", etherType, pong(source, 64), probeAnswer{probeToken, false}, true},
			{"an answer to another address", etherType, pong(host, 63), probeAnswer{}, false},
			{"the TTL ends at the gateway", etherType, expired(64), probeAnswer{probeToken, false}, true},
			{"the TTL ends behind it", etherType, expired(63), probeAnswer{}, false},
			{"the probe itself", etherType, probe, probeAnswer{}, false},
			{"it has the next hop", hopType, held, probeAnswer{token: gateway.HopToken(target)}, true},
			{"it takes redirected frames", hopType, taken, probeAnswer{token: gateway.RedirectToken(target)}, true},
		}...)
	}
	return all
}

func TestDecodeProbeAnswer(t *testing.T) {
	for _, c := range probeAnswerCases() {
		if got, ok := decodeProbeAnswer(probedNetwork, c.etherType, c.frame); ok != c.isAnswer || got != c.want {
			t.Errorf("%s (%#x): got %+v, %t", c.name, c.etherType, got, ok)
		}
	}
}

func FuzzDecodeProbeAnswer(f *testing.F) {
	for _, c := range probeAnswerCases() {
		f.Add(c.etherType, c.frame)
	}
	f.Fuzz(func(t *testing.T, etherType uint16, b []byte) {
		if _, isAnswer := decodeProbeAnswer(probedNetwork, etherType, b); isAnswer && askedFor(etherType, b).IsValid() {
			t.Error("a frame is both a request and an answer")
		}
	})
}
