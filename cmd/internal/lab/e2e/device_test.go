package e2e_test

import (
	"bufio"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// device is a simple ZeroTier client on a real socket. It sends HELLO and WHOIS. It answers the HELLO, ECHO and WHOIS that a root uses
// to probe a client.
type device struct {
	id    *vl1.SecretIdentity
	root  vl1.Identity
	world *vl1.World
	key   vl1.Key
	conn  net.Conn
	deaf  atomic.Bool     // drop all incoming packets
	heard chan vl1.Packet // decrypted packets from the root that listen does not answer
	page  string          // at which the last refusal has asked it to sign in
	held  uint64          // timestamp of its current network configuration, ms
	peers chan vl1.Packet // packets from other peers, as the root relayed them
}

// devices returns n clients of the root at addr, with pre-generated identities. They have not sent anything yet.
func devices(t *testing.T, n int, planet *vl1.World, addr netip.AddrPort) []*device {
	t.Helper()
	f, err := os.Open("../demo/identities.txt")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var list []*device
	for lines := bufio.NewScanner(f); len(list) < n && lines.Scan(); {
		id, err := vl1.ParseSecretIdentity(lines.Text())
		if err != nil {
			t.Fatal(err)
		}
		d := &device{id: id, root: planet.Roots[0].Identity, world: planet, heard: make(chan vl1.Packet, 64), peers: make(chan vl1.Packet, 64)}
		if d.key, err = id.Agree(&d.root.Key); err != nil {
			t.Fatal(err)
		}
		conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(addr))
		if err != nil {
			t.Fatal(err)
		}
		d.use(t, conn)
		list = append(list, d)
	}
	return list
}

// use makes the device send and receive on conn.
func (d *device) use(t *testing.T, conn net.Conn) {
	t.Helper()
	ended := make(chan struct{})
	d.conn = conn
	go func() {
		defer close(ended)
		d.listen()
	}()
	t.Cleanup(func() {
		_ = conn.Close()
		<-ended
	})
}

// listen reads until the socket is closed. It ignores the read errors that occur while the root is down.
func (d *device) listen() {
	buf, pieces := make([]byte, 2048), vl1.NewAssembler(0, 0)
	for {
		n, err := d.conn.Read(buf)
		if err != nil {
			if isClosed(err) {
				return
			}
			continue
		}
		if d.deaf.Load() {
			continue
		}
		p := slices.Clone(assemble(pieces, buf[:n]))
		if p == nil {
			continue
		}
		if p.Source() != d.root.Address {
			select {
			case d.peers <- p:
			default:
			}
			continue
		}
		id := p.ID()
		if p = opened(p, &d.key); p == nil {
			continue
		}
		if p.Verb() == vl1.VerbHello {
			d.answerHello(p, id)
			continue
		}
		if p.Verb() == vl1.VerbEcho {
			d.send(vl1.AppendOKEcho(d.packet(vl1.VerbOK), id, p.Payload()), vl1.SuiteSalsa)
			continue
		}
		if p.Verb() == vl1.VerbWhois { // assume that it asks for the root's identity
			d.send(vl1.AppendOKWhois(d.packet(vl1.VerbOK), id, &d.root), vl1.SuiteSalsa)
			continue
		}
		select {
		case d.heard <- p:
		default: // the channel is full: drop the packet
		}
	}
}

// opened returns a packet decrypted and decompressed, or nil.
func opened(p vl1.Packet, key *vl1.Key) vl1.Packet {
	if vl1.Dearmor(p, key) != nil {
		return nil
	}
	p, _ = vl1.Decompress(p, make([]byte, vl1.MaxPacket))
	return p
}

// assemble returns the packet that a datagram is or completes, or nil.
func assemble(pieces *vl1.Assembler, datagram []byte) vl1.Packet {
	if vl1.IsFragment(datagram) {
		return pieces.Fragment(datagram, netip.Addr{}, wait.Millis())
	}
	p, err := vl1.ParsePacket(datagram)
	if err != nil || !p.Fragmented() {
		return p
	}
	return pieces.Head(p, netip.Addr{}, wait.Millis())
}

// answerHello attaches the device's planet if it is newer than the one that the HELLO names.
func (d *device) answerHello(p vl1.Packet, id uint64) {
	var h vl1.Hello
	if vl1.DecodeHello(p, &d.key, &h) != nil {
		return
	}
	ok := vl1.OKHello{Clock: h.Clock, Protocol: 12, Major: 1, Minor: 14, Revision: 1, SeenAt: h.SentTo}
	if h.PlanetID == d.world.ID && h.PlanetTimestamp < d.world.Timestamp {
		ok.Worlds = d.world.AppendBinary(nil)
	}
	d.send(vl1.AppendOKHello(d.packet(vl1.VerbOK), id, &ok), vl1.SuiteSalsa)
}

func (d *device) packet(v vl1.Verb) vl1.Packet {
	return vl1.NewPacket(make([]byte, 0, 1500), rand.Uint64(), d.root.Address, d.id.Address, v)
}

func (d *device) send(p vl1.Packet, s vl1.Suite) {
	vl1.Armor(p, &d.key, s)
	_, _ = d.conn.Write(p) // a failed write is like a lost datagram
}

// hello sends HELLO until the root answers, and returns the answer.
func (d *device) hello(t *testing.T) (ok vl1.OKHello) {
	t.Helper()
	_, _, body, err := vl1.DecodeOK(d.ask(t, vl1.SuitePoly1305, func() vl1.Packet {
		return vl1.AppendHello(d.packet(vl1.VerbHello), &vl1.Hello{
			Protocol: 11, Major: 1, Minor: 12, Clock: uint64(time.Now().UnixMilli()), Identity: d.id.Identity,
			HasPlanet: true, PlanetID: d.world.ID, PlanetTimestamp: d.world.Timestamp,
		}, &d.key)
	}))
	if err == nil {
		err = vl1.DecodeOKHello(body, &ok)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ok
}

// whois asks for an address until the root answers, and returns the identity.
func (d *device) whois(t *testing.T, a vl1.Address) vl1.Identity {
	t.Helper()
	_, _, body, err := vl1.DecodeOK(d.ask(t, vl1.SuiteSalsa, func() vl1.Packet { return vl1.AppendWhois(d.packet(vl1.VerbWhois), a) }))
	if err != nil {
		t.Fatal(err)
	}
	id, err := vl1.DecodeOKWhois(body)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// ask repeats a request until it is answered, and returns the OK or the ERROR. It ignores late answers to requests from earlier calls.
// A request for the device's certificate is no refusal: the answer follows a second later. An idle member sends one if the device has
// missed a push, and this device takes no push unless a test reads it.
func (d *device) ask(t *testing.T, suite vl1.Suite, request func() vl1.Packet) vl1.Packet {
	t.Helper()
	again := time.NewTicker(1200 * time.Millisecond)
	defer again.Stop()
	asked := map[uint64]bool{}
	ask := func() {
		p := request()
		asked[p.ID()] = true
		d.send(p, suite)
	}
	ask()
	for ctx := deadline(t); ; {
		select {
		case p := <-d.heard:
			switch p.Verb() {
			case vl1.VerbOK:
				if _, to, _, err := vl1.DecodeOK(p); err == nil && asked[to] {
					return p
				}
			case vl1.VerbError:
				m, err := vl1.DecodeError(p)
				if err == nil && asked[m.InReID] && m.Code != vl1.ErrorNeedMembership {
					return p
				}
			}
		case <-again.C:
			ask()
		case <-ctx.Done():
			t.Fatalf("no answer to %v from %s at %s", request().Verb(), d.root.Address, d.conn.RemoteAddr())
		}
	}
}
