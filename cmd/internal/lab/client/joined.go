package client

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// This file has what a client does as a device of a private network. See [Options.Private].

// Times in ms.
const (
	configPeriod     = 60_000 // between two requests for the configuration (ZT_NETWORK_AUTOCONF_DELAY, node/Node.cpp:398)
	credentialsAsked = 1_000  // between two answers to ErrorNeedMembership (ZT_PEER_CREDENTIALS_REQUEST_RATE_LIMIT)
)

// joined is the state of a client in its private network.
type joined struct {
	Membership
	network vl2.NetworkID
	routes  []byte // as in the configuration
	updated int64  // when the last configuration arrived; 0: not since the start
	partial []byte // the chunks of a configuration so far

	multicastLimit int
	groups         []*group // that the client has sent to
}

// keepConfigured runs in each background tick. Without an answer, a client asks in every one.
func (c *Client) keepConfigured(e *Env) {
	if e.Now-c.joined.updated >= c.period(configPeriod, slowConfigs) {
		c.RequestConfig(e, c.joined.network)
	}
}

// IsConfigured reports whether a client with [Options.Private] has a configuration.
func (c *Client) IsConfigured() bool { return c.joined.own != nil }

// LacksConfiguration reports whether a client has [Options.Private], and no configuration.
func (c *Client) LacksConfiguration() bool { return c.joined != nil && !c.IsConfigured() }

// takeChunk applies a configuration with its last chunk. It drops one whose chunks come out of order, which a real client sorts.
func (j *joined) takeChunk(chunk configChunk, now int64) {
	if chunk.index == 0 {
		j.partial = nil
	}
	if chunk.index != len(j.partial) {
		return
	}
	j.partial = append(j.partial, chunk.data...)
	if !chunk.isLast() {
		return
	}
	config := vl2.Dictionary(j.partial)
	certificate, _ := config.Bytes("C")
	routes, _ := config.Bytes("RT")
	j.own, j.routes = slices.Clone(certificate), slices.Clone(routes) // so that the rest is freed
	j.partial, j.updated, j.multicastLimit = nil, now, int(config.Uint("ml"))
}

// Gateway returns the address to which the configuration routes an IP address. It is ip itself if the route has no gateway.
func (c *Client) Gateway(ip netip.Addr) (via netip.Addr, found bool) {
	const flagsAndMetric = 4
	longest := -1
	for b := c.joined.routes; len(b) > 0; {
		target, targetSize, err := vl1.DecodeEndpoint(b)
		if err != nil {
			break
		}
		gateway, gatewaySize, err := vl1.DecodeEndpoint(b[targetSize:])
		if err != nil {
			break
		}
		b = b[min(len(b), targetSize+gatewaySize+flagsAndMetric):]
		if bits := int(target.Port()); bits > longest && netip.PrefixFrom(target.Addr(), bits).Contains(ip) {
			longest, via = bits, ip
			if gateway.Addr().IsValid() {
				via = gateway.Addr()
			}
		}
	}
	return via, longest >= 0
}

// showCredentials sends the certificate to a peer, if it is new or was last sent longer ago than some ms
// (Network::pushCredentialsIfNeeded and Network::peerRequestedCredentials in node/Network.hpp).
func (c *Client) showCredentials(e *Env, to vl1.Address, ago int64) {
	j := c.joined
	if j.own == nil {
		return
	}
	if p := j.peer(to); p.shown < j.updated || e.Now-p.shown > ago {
		p.shown = e.Now
		c.send(e, append(c.begin(e, to, vl1.VerbNetworkCredentials), j.Credentials()...), false)
	}
}

// admitsFrame reports whether the client takes a frame of a peer. If not, it asks for the certificate of the peer
// (IncomingPacket::_doFRAME). A real client keeps the frame for some seconds, and the model drops it.
func (c *Client) admitsFrame(e *Env, p *path, r *peer, frame vl1.Packet) bool {
	j := c.joined
	if j.admits(j.peer(r.id.Address)) {
		return true
	}
	need := vl1.ErrorMessage{
		InRe: frame.Verb(), InReID: frame.ID(), Code: vl1.ErrorNeedMembership, Payload: binary.BigEndian.AppendUint64(nil, uint64(j.network)),
	}
	c.reply(e, p, r, vl1.AppendError(c.begin(e, r.id.Address, vl1.VerbError), &need))
	return false
}

// onCredentials reads a certificate or revocations, of one packet of each peer in a second (IncomingPacket::_doNETWORK_CREDENTIALS).
func (c *Client) onCredentials(e *Env, p *path, r *peer, pkt vl1.Packet) {
	j, from := c.joined, r.id.Address
	sender := j.peer(from)
	if e.Now-sender.read < credentialsEvery {
		return
	}
	sender.read = e.Now
	payload := slices.Clone(pkt.Payload()) // sending reuses the buffer of a decompressed packet
	if len(payload) > 0 && payload[0] != 0 {
		if j.Accepts(payload) {
			r.lastTrusted = e.Now
		}
	} else {
		for revocation := range revocationsIn(payload) {
			if j.revoke(revocation) && isPassedOn(revocation) {
				c.passOn(e, revocation, from)
			}
		}
	}
	c.heard(e, p, r, pkt.Hops(), vl1.VerbNetworkCredentials)
}

// passOn sends a new revocation to all devices that the client knows in the network (Network::addCredential in node/Network.cpp).
func (c *Client) passOn(e *Env, revocation []byte, from vl1.Address) {
	const noCertificateCapabilityOrTag, oneRevocation, noOwnership = "\x00\x00\x00\x00\x00", "\x00\x01", "\x00\x00"
	for _, to := range c.joined.known() {
		if to == from || to == c.joined.network.Controller() {
			continue
		}
		pkt := append(c.begin(e, to, vl1.VerbNetworkCredentials), noCertificateCapabilityOrTag+oneRevocation...)
		c.send(e, append(append(pkt, revocation...), noOwnership...), false)
	}
}
