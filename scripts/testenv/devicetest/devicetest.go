// Package devicetest has the least that a test needs to talk to a root as a device. It has no socket and no timer, so the test decides
// what is sent and when. The model in cmd/internal/lab/client is for tests that need the behaviour of a real client.
package devicetest

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// T is the part of testing.TB that this package needs.
type T interface {
	Helper()
	Fatal(args ...any)
}

// Version is what a device reports about its software.
type Version struct {
	Protocol, Major, Minor uint8
	Revision               uint16
}

// Device makes and reads the packets between an identity and a root.
type Device struct {
	ID      *vl1.SecretIdentity
	Root    vl1.Identity
	Key     vl1.Key // that the two share
	Version Version

	PlanetID, PlanetTimestamp uint64 // that its HELLO names; 0: none
	Planet                    []byte // that it passes to a root with an older one; may be nil

	mu    sync.Mutex // guards parts
	parts *vl1.Assembler
}

// New returns a device of version 1.14.1 without a planet. The root may also be a controller.
func New(t T, id *vl1.SecretIdentity, root vl1.Identity) *Device {
	t.Helper()
	key, err := id.Agree(&root.Key)
	if err != nil {
		t.Fatal(err)
	}
	return &Device{ID: id, Root: root, Key: key, Version: Version{Protocol: 12, Major: 1, Minor: 14, Revision: 1}}
}

// Packet starts a packet to the root.
func (d *Device) Packet(v vl1.Verb) vl1.Packet { return d.PacketTo(d.Root.Address, v) }

// PacketTo starts a packet to any address.
func (d *Device) PacketTo(to vl1.Address, v vl1.Verb) vl1.Packet {
	return vl1.NewPacket(make([]byte, 0, vl1.MTU), rand.Uint64(), to, d.ID.Address, v)
}

// Seal encrypts a packet for the root in place, and returns it. It keeps its ID.
func (d *Device) Seal(p vl1.Packet) vl1.Packet {
	vl1.Armor(p, &d.Key, vl1.SuiteSalsa)
	return p
}

// HelloMessage returns the content of a HELLO to an endpoint.
func (d *Device) HelloMessage(to netip.AddrPort) *vl1.Hello {
	v := d.Version
	return &vl1.Hello{
		Protocol: v.Protocol, Major: v.Major, Minor: v.Minor, Revision: v.Revision,
		Clock: uint64(time.Now().UnixMilli()), Identity: d.ID.Identity, SentTo: to,
		HasPlanet: d.PlanetID != 0, PlanetID: d.PlanetID, PlanetTimestamp: d.PlanetTimestamp,
	}
}

// SealHello returns the packet of a HELLO, ready to be sent.
func (d *Device) SealHello(h *vl1.Hello) vl1.Packet {
	p := vl1.AppendHello(d.Packet(vl1.VerbHello), h, &d.Key)
	vl1.Armor(p, &d.Key, vl1.SuitePoly1305)
	return p
}

// Hello returns a HELLO to an endpoint, ready to be sent.
func (d *Device) Hello(to netip.AddrPort) vl1.Packet { return d.SealHello(d.HelloMessage(to)) }

// Read returns the packet that a datagram is or completes, or nil. It opens a packet of the root, and leaves a relayed one as it is.
func (d *Device) Read(datagram []byte) (vl1.Packet, error) {
	p, err := d.assemble(slices.Clone(datagram))
	if p == nil || p.Source() != d.Root.Address {
		return p, err
	}
	return Open(p, &d.Key)
}

func (d *Device) assemble(datagram []byte) (vl1.Packet, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.parts == nil {
		d.parts = vl1.NewAssembler(16, 16)
	}
	now := time.Now().UnixMilli()
	if len(datagram) >= vl1.MinDatagram && vl1.IsFragment(datagram) {
		return slices.Clone(d.parts.Fragment(datagram, netip.Addr{}, now)), nil
	}
	p, err := vl1.ParsePacket(datagram)
	if err != nil || !p.Fragmented() {
		return p, err
	}
	return slices.Clone(d.parts.Head(p, netip.Addr{}, now)), nil
}

// Open decrypts a packet in place, and returns it decompressed.
func Open(p vl1.Packet, key *vl1.Key) (vl1.Packet, error) {
	if err := vl1.Dearmor(p, key); err != nil {
		return nil, fmt.Errorf("open packet %x: %w", p.ID(), err)
	}
	if !p.Compressed() {
		return p, nil
	}
	return vl1.Decompress(p, make([]byte, vl1.MaxPacket))
}

// Answer returns the sealed answer to an ECHO or a HELLO that the root has sent from an endpoint, and nil for any other open packet. As a
// client does, it adds its planet if that is newer than the one in the HELLO.
func (d *Device) Answer(p vl1.Packet, from netip.AddrPort) (vl1.Packet, error) {
	switch {
	case p.Source() != d.Root.Address: // only the root gets answers
	case p.Verb() == vl1.VerbEcho:
		return d.Seal(vl1.AppendOKEcho(d.Packet(vl1.VerbOK), p.ID(), p.Payload())), nil
	case p.Verb() == vl1.VerbHello:
		var h vl1.Hello
		if err := vl1.DecodeHello(p, &d.Key, &h); err != nil {
			return nil, err
		}
		v := d.Version
		ok := vl1.OKHello{Clock: h.Clock, Protocol: v.Protocol, Major: v.Major, Minor: v.Minor, Revision: v.Revision, SeenAt: from}
		if w, _, err := vl1.DecodeWorld(d.Planet); err == nil && w.ID == h.PlanetID && w.Timestamp > h.PlanetTimestamp {
			ok.Worlds = d.Planet
		}
		return d.Seal(vl1.AppendOKHello(d.Packet(vl1.VerbOK), p.ID(), &ok)), nil
	}
	return nil, nil
}

// Hear is [Device.Read] for a device that answers the root by itself. It returns nil for a packet that it has answered.
func (d *Device) Hear(datagram []byte, from netip.AddrPort, write func([]byte)) (vl1.Packet, error) {
	p, err := d.Read(datagram)
	if p == nil {
		return nil, err
	}
	answer, err := d.Answer(p, from)
	if answer == nil {
		return p, err
	}
	write(answer)
	return nil, nil
}
