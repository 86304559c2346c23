package admin

import (
	"strings"

	"github.com/rootd/rootd/transport/vl2"
)

// ExplainAnswer is [Network.ExplainRules] for the frame that comes back: the ARP reply, the neighbour advertisement, the echo reply,
// the SYN-ACK, or a UDP datagram to the port of the sender.
// Rules have no state, so they may drop the answer to a frame that they pass.
func (n *Network) ExplainAnswer(from, to *Device, frame string) (RuleVerdict, error) {
	return n.Explainer().Answer(from, to, frame)
}

// Answer is [Network.ExplainAnswer].
func (x *Explainer) Answer(from, to *Device, frame string) (RuleVerdict, error) {
	const tcpACK, echoReply4, echoReply6 = 1 << 4, 0, 129
	if x.policy != nil && !strings.EqualFold(frame, "arp") { // a sentence allows its answers
		asked, err := x.Explain(from, to, []string{frame})
		if err != nil {
			return RuleVerdict{}, err
		}
		return asked[0], nil
	}
	f, err := frameOf(x.n, to, from, frame)
	if err != nil {
		return RuleVerdict{}, err
	}
	copy(f.MACTo[:], x.n.ID.MAC(from.Address))
	f.Traits &^= vl2.TraitBroadcast | vl2.TraitMulticast
	f.SourcePort, f.DestPort = f.DestPort, f.SourcePort
	switch f.Protocol {
	case 1:
		f.ICMPType = echoReply4
	case 6:
		f.Traits |= tcpACK
	case 58:
		if f.ICMPType == solicitation {
			f.ICMPType, f.Dest = advertisement, from.ipv6Address()
		} else {
			f.ICMPType = echoReply6
		}
	}
	return x.verdict(f, to, from, frame), nil
}
