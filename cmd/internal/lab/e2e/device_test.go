package e2e_test

import (
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/vl1"
)

// device is a simple ZeroTier client on a real socket. It sends HELLO and WHOIS. It answers the HELLO, ECHO and WHOIS that a root uses
// to probe a client.
type device struct {
	*devicetest.Device
	id    *vl1.SecretIdentity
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
	ids, err := client.ReadIdentities(f, n)
	if err != nil {
		t.Fatal(err)
	}
	var list []*device
	for _, id := range ids {
		d := &device{Device: devicetest.New(t, id, planet.Roots[0].Identity), id: id}
		d.heard, d.peers = make(chan vl1.Packet, 64), make(chan vl1.Packet, 64)
		d.Version = devicetest.Version{Protocol: 11, Major: 1, Minor: 12}
		d.PlanetID, d.PlanetTimestamp, d.Planet = planet.ID, planet.Timestamp, planet.AppendBinary(nil)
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
	buf := make([]byte, 2048)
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
		p, _ := d.Hear(buf[:n], d.rootEndpoint(), d.write)
		switch {
		case p == nil: // nothing for the test to see
		case p.Source() != d.Root.Address:
			offer(d.peers, p)
		case p.Verb() == vl1.VerbWhois: // assume that it asks for the root's identity
			d.send(vl1.AppendOKWhois(d.Packet(vl1.VerbOK), p.ID(), &d.Root))
		default:
			offer(d.heard, p)
		}
	}
}

// offer drops the packet if the channel is full.
func offer(to chan<- vl1.Packet, p vl1.Packet) {
	select {
	case to <- p:
	default:
	}
}

func (d *device) rootEndpoint() netip.AddrPort {
	at, _ := netip.ParseAddrPort(d.conn.RemoteAddr().String())
	return at
}

func (d *device) write(datagram []byte) { _, _ = d.conn.Write(datagram) } // a failed write is like a lost datagram

func (d *device) send(p vl1.Packet) { d.write(d.Seal(p)) }

// hello sends HELLO until the root answers, and returns the answer.
func (d *device) hello(t *testing.T) (ok vl1.OKHello) {
	t.Helper()
	_, _, body, err := vl1.DecodeOK(d.exchange(t, func() vl1.Packet { return d.Hello(netip.AddrPort{}) }))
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
	_, _, body, err := vl1.DecodeOK(d.ask(t, func() vl1.Packet { return vl1.AppendWhois(d.Packet(vl1.VerbWhois), a) }))
	if err != nil {
		t.Fatal(err)
	}
	id, err := vl1.DecodeOKWhois(body)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// ask is [device.exchange] for a request that is not sealed yet.
func (d *device) ask(t *testing.T, request func() vl1.Packet) vl1.Packet {
	t.Helper()
	return d.exchange(t, func() vl1.Packet { return d.Seal(request()) })
}

// exchange repeats a request until it is answered, and returns the OK or the ERROR. It ignores late answers to requests from earlier calls.
// A request for the device's certificate is no refusal: the answer follows a second later. An idle member sends one if the device has
// missed a push, and this device takes no push unless a test reads it.
func (d *device) exchange(t *testing.T, request func() vl1.Packet) vl1.Packet {
	t.Helper()
	again := time.NewTicker(1200 * time.Millisecond)
	defer again.Stop()
	asked := map[uint64]bool{}
	ask := func() {
		p := request()
		asked[p.ID()] = true
		d.write(p)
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
			t.Fatalf("no answer from %s at %s", d.Root.Address, d.conn.RemoteAddr())
		}
	}
}
