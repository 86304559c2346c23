package client

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// held identifies the last network configuration that the client received.
type held struct{ revision, time uint64 }

// RequestConfig asks a network's controller for the configuration, as clients do once a minute.
func (c *Client) RequestConfig(e *Env, net vl2.NetworkID) {
	d := vl2.Dictionary(nil).AppendUint("v", 7).AppendUint("vend", 1).AppendUint("pv", uint64(c.fam.Protocol)).
		AppendUint("majv", uint64(c.fam.Major)).AppendUint("minv", uint64(c.fam.Minor)).AppendUint("revv", uint64(c.fam.Revision)).
		AppendUint("mr", 1024).AppendUint("mc", 128).AppendUint("mcr", 64).AppendUint("mt", 128).AppendUint("f", 0).AppendUint("revr", 1)
	rest := append(binary.BigEndian.AppendUint16(nil, uint16(len(d))), d...)
	rest = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(rest, c.config.revision), c.config.time)
	q := vl1.NetworkConfigRequest{Network: uint64(net), Rest: rest}
	pkt := vl1.AppendNetworkConfigRequest(c.begin(e, net.Controller(), vl1.VerbNetworkConfigRequest), &q)
	c.send(e, vl1.Compress(pkt, e.unpack[:]), true)
}

// configChunk is a part of a configuration.
type configChunk struct {
	data         []byte
	update       []byte // the ID of the configuration
	index, total int
}

func (c *configChunk) isLast() bool { return c.index+len(c.data) == c.total }

// decodeChunk reads a chunk in a packet. Like a real client, it takes an unsigned one only from the controller, as a whole configuration.
func decodeChunk(pkt vl1.Packet, b []byte) (c configChunk, ok bool) {
	if len(b) < 10 {
		return c, false
	}
	n := int(binary.BigEndian.Uint16(b[8:]))
	if len(b) == 10+n {
		isController := pkt.Source() == vl2.NetworkID(binary.BigEndian.Uint64(b)).Controller()
		return configChunk{data: b[10:], update: binary.BigEndian.AppendUint64(nil, pkt.ID()), total: n}, isController
	}
	if len(b) < n+vl2.ChunkOverhead {
		return c, false
	}
	total, index := int(binary.BigEndian.Uint32(b[19+n:])), int(binary.BigEndian.Uint32(b[23+n:]))
	return configChunk{data: b[10 : 10+n], update: b[11+n : 19+n], index: index, total: total}, true
}

// noteHeld takes the revision and the time from the first chunk of a configuration. The next request names them.
func (c *Client) noteHeld(chunk configChunk) {
	if chunk.index == 0 {
		d := vl2.Dictionary(chunk.data)
		c.config = held{d.Uint("r"), d.Uint("ts")}
	}
}

// onConfig handles a chunk of a configuration. The last one completes the configuration.
func (c *Client) onConfig(e *Env, r *peer, pkt vl1.Packet, body []byte) {
	chunk, ok := decodeChunk(pkt, body)
	if !ok {
		return
	}
	c.noteHeld(chunk)
	if chunk.index == 0 {
		c.takeAddress(binary.BigEndian.Uint64(body), vl2.Dictionary(chunk.data))
	}
	if c.joined != nil {
		c.joined.takeChunk(chunk, e.Now)
	}
	if chunk.isLast() {
		e.notice(c, Notice{Kind: Configured, Peer: r.id.Address, Value: int64(chunk.total)})
	}
}

// confirmConfig answers the last chunk of a pushed configuration. Real clients call that message an answer to an ECHO.
func (c *Client) confirmConfig(e *Env, p *path, r *peer, pkt vl1.Packet) {
	if chunk, ok := decodeChunk(pkt, pkt.Payload()); ok && chunk.isLast() {
		body := slices.Concat(pkt.Payload()[:8], chunk.update)
		c.reply(e, p, r, vl1.AppendOKEcho(c.begin(e, r.id.Address, vl1.VerbOK), pkt.ID(), body))
	}
}

const (
	frameHeader = 8 + 2  // network and EtherType, bytes
	etherType   = 0x88b5 // EtherType of the model's frames, reserved for local experiments
	// MaxFrame is the largest payload of a frame, bytes.
	MaxFrame = vl1.MaxPacket - 28 - frameHeader - 64
)

// SendFrame sends data to another member of a joined network, directly or through the best root. Like a real client it
// keeps the packet for up to five seconds while it asks for the identity of the other.
func (c *Client) SendFrame(e *Env, net uint64, to vl1.Address, data []byte) error {
	return c.SendEthernet(e, net, to, etherType, data)
}

// SendEthernet is [Client.SendFrame] with any EtherType.
func (c *Client) SendEthernet(e *Env, net uint64, to vl1.Address, etherType uint16, data []byte) error {
	if !slices.Contains(c.networks, net) {
		return fmt.Errorf("client %v: not in network %016x", c.addr, net)
	}
	if len(data) > MaxFrame {
		return fmt.Errorf("client %v: frame of %d bytes: at most %d", c.addr, len(data), MaxFrame)
	}
	if c.joined != nil {
		c.showCredentials(e, to, peerTimeout)
	}
	c.stats.FramesSent++
	f := vl1.Frame{Network: net, EtherType: etherType, Payload: data}
	pkt := vl1.AppendFrame(c.begin(e, to, vl1.VerbFrame), &f)
	if c.send(e, pkt, false) {
		c.keepSent(pkt)
	}
	return nil
}

func (c *Client) onFrame(e *Env, p *path, r *peer, pkt vl1.Packet) {
	f, err := vl1.DecodeFrame(pkt)
	if err != nil {
		return
	}
	if slices.Contains(c.networks, f.Network) {
		if c.joined != nil && !c.admitsFrame(e, p, r, pkt) {
			return
		}
		r.lastTrusted = e.Now
		if e.Deliver != nil {
			e.Deliver(c, pkt.Source(), pkt.Hops(), f.Payload)
		}
	}
	c.heard(e, p, r, pkt.Hops(), vl1.VerbFrame)
}
