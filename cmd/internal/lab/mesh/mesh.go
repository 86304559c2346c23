// Package mesh is the load with which ZeroTier tested its roots: devices that keep meeting strangers. Each asks for a random other device
// of its network by ARP, and sends it a request, which that one answers. The models of their clients do the rest: they look each other
// up, are introduced, and keep or lose a direct path.
//
// The package has no socket and no clock, so rootswarm and the simulator share it.
package mesh

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	// TickEvery is the time between two calls of [Host.Tick]. Linux repeats an ARP request as often.
	TickEvery = time.Second
	// AnswerWithin is the time after which a request counts as lost. It is not repeated.
	AnswerWithin = 5 * time.Second
	// arpTries is the number of ARP requests after which Linux drops what waits for the address.
	arpTries = 3
	// picks is the number of random devices that a host looks at to find a stranger. In a small network, it soon knows them all.
	picks = 8
)

// Options returns the options of a client in a mesh, which must be in one network.
func Options(o client.Options) client.Options {
	o.Private, o.Subscribes, o.Announces, o.SkipsAgreements = true, true, true, true
	return o
}

// Client is what a host needs of a [client.Client].
type Client interface {
	IPv4() uint32
	Knows(a vl1.Address) bool
	SendARP(e *client.Env, request []byte)
	SendFrame(e *client.Env, network uint64, to vl1.Address, data []byte) error
}

// Network is the devices that can find each other. Add all of them first. After that, hosts of any goroutine may share it.
type Network struct {
	ID    vl2.NetworkID
	Every time.Duration // between two requests of a device, in whole ticks

	hosts []*Host
}

// Host is the machine behind a client. The goroutine of that client owns it.
type Host struct {
	network *Network
	address vl1.Address
	label   int
	ipv4    atomic.Uint32 // 0: it has none yet. Other hosts read it

	random    rand.PCG
	ticksLeft int // until its next request
	open      []request
}

// Request is a first request of a device to a stranger.
type Request struct {
	From, To int   // the labels of the two hosts
	BeganMs  int64 // when its first ARP request was sent
}

// request is a [Request] that has no answer yet.
type request struct {
	to         *Host
	beganMs    int64
	arps       int
	isResolved bool
}

// Add adds the host of a client. label is for the caller's bookkeeping.
func (n *Network) Add(address vl1.Address, label int, seed uint64) *Host {
	h := &Host{network: n, address: address, label: label, random: *rand.NewPCG(seed, uint64(address))}
	h.ticksLeft = 1 + h.below(n.ticksBetween())
	n.hosts = append(n.hosts, h)
	return h
}

func (n *Network) ticksBetween() int { return max(1, int(n.Every/TickEvery)) }

func (h *Host) below(n int) int { return int(h.random.Uint64() % uint64(n)) }

// Tick repeats ARP requests. It begins a request if one is due and mayBegin is set, and returns that.
func (h *Host) Tick(c Client, e *client.Env, mayBegin bool) (_ Request, hasBegun bool) {
	own := c.IPv4()
	if own != h.ipv4.Load() {
		h.ipv4.Store(own)
	}
	h.open = slices.DeleteFunc(h.open, func(r request) bool { return r.isLost(e.Now) })
	for i := range h.open {
		if r := &h.open[i]; !r.isResolved {
			h.askFor(c, e, r)
		}
	}

	h.ticksLeft--
	if h.ticksLeft > 0 {
		return Request{}, false
	}
	h.ticksLeft = h.network.ticksBetween()
	if !mayBegin || own == 0 {
		return Request{}, false
	}
	to := h.pickStranger(c)
	if to == nil {
		return Request{}, false
	}
	r := request{to: to, beganMs: e.Now}
	h.askFor(c, e, &r)
	h.open = append(h.open, r)
	return h.describe(r), true
}

func (r *request) isLost(now int64) bool {
	return now-r.beganMs >= AnswerWithin.Milliseconds() || (!r.isResolved && r.arps == arpTries)
}

func (h *Host) describe(r request) Request {
	return Request{From: h.label, To: r.to.label, BeganMs: r.beganMs}
}

// pickStranger returns a host that has an address, and that the client has not met. It returns nil if it finds none.
func (h *Host) pickStranger(c Client) *Host {
	for range picks {
		other := h.network.hosts[h.below(len(h.network.hosts))]
		isAsked := slices.ContainsFunc(h.open, func(r request) bool { return r.to == other })
		if other != h && other.ipv4.Load() != 0 && !c.Knows(other.address) && !isAsked {
			return other
		}
	}
	return nil
}

func (h *Host) askFor(c Client, e *client.Env, r *request) {
	r.arps++
	c.SendARP(e, h.frame(arpRequest, r.to.ipv4.Load()))
}

// Receive handles a frame or a multicast. If that is the answer to a request, it returns the request.
func (h *Host) Receive(c Client, e *client.Env, from vl1.Address, b []byte) (_ Request, isAnswered bool) {
	kind, sender, target, ok := parseFrame(b)
	if !ok || target != h.ipv4.Load() {
		return Request{}, false
	}
	i := slices.IndexFunc(h.open, func(r request) bool { return r.to.address == from })
	switch {
	case kind == arpRequest:
		h.send(c, e, from, arpReply, sender)
	case kind == question:
		h.send(c, e, from, answer, sender)
	case i < 0: // it comes too late
	case kind == arpReply && !h.open[i].isResolved:
		h.open[i].isResolved = true
		h.send(c, e, from, question, sender)
	case kind == answer:
		r := h.open[i]
		h.open = slices.Delete(h.open, i, i+1)
		return h.describe(r), !r.isLost(e.Now)
	}
	return Request{}, false
}

func (h *Host) send(c Client, e *client.Env, to vl1.Address, kind frameKind, target uint32) {
	_ = c.SendFrame(e, uint64(h.network.ID), to, h.frame(kind, target)) // it is short, and the client is in the network
}

// All frames have the layout of ARP, and two further operations stand for the request and its answer. These have the size of a ping.
type frameKind uint16

const (
	arpRequest frameKind = iota + 1
	arpReply
	question
	answer
)

const (
	arpForIPv4                 = "\x00\x01\x08\x00\x06\x04" // the types and lengths of the addresses
	kindAt, senderAt, targetAt = 6, 14, 24
	arpSize, pingSize          = 28, 84
)

func (h *Host) frame(kind frameKind, target uint32) []byte {
	b := make([]byte, pingSize)
	copy(b, arpForIPv4)
	binary.BigEndian.PutUint16(b[kindAt:], uint16(kind))
	binary.BigEndian.PutUint32(b[senderAt:], h.ipv4.Load())
	binary.BigEndian.PutUint32(b[targetAt:], target)
	if kind == arpRequest || kind == arpReply {
		return b[:arpSize]
	}
	return b
}

func parseFrame(b []byte) (kind frameKind, sender, target uint32, ok bool) {
	if len(b) < arpSize || string(b[:kindAt]) != arpForIPv4 {
		return 0, 0, 0, false
	}
	return frameKind(binary.BigEndian.Uint16(b[kindAt:])), binary.BigEndian.Uint32(b[senderAt:]), binary.BigEndian.Uint32(b[targetAt:]), true
}
