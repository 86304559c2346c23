package packetpath_test

import (
	"context"
	"encoding/binary"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// refuser is a controller without networks.
type refuser struct {
	asked chan *packetpath.NetworkRequest
}

func (c *refuser) Asked(q *packetpath.NetworkRequest) { c.asked <- q }

func (c *refuser) Serve(ctx context.Context, root *packetpath.Root) {
	m := root.NewMessenger()
	for {
		select {
		case <-ctx.Done():
			return
		case q := <-c.asked:
			if q.Network.Controller() == q.Controller {
				m.Refuse(q, vl1.ErrorNotFound)
				m.Flush()
			}
		}
	}
}

// toHosted makes a client send to a hosted identity.
func (c *client) toHosted(id *vl1.SecretIdentity) *client {
	c.Helper()
	d := *c
	d.Device = devicetest.New(c, c.ID, id.Identity)
	d.PlanetID, d.PlanetTimestamp = c.PlanetID, c.PlanetTimestamp
	return &d
}

// refusal returns the code of the next packet, which must be an error about a network.
func (c *client) refusal(id vl2.NetworkID) vl1.ErrorCode {
	c.Helper()
	p := c.next()
	if p == nil {
		c.Fatal("no answer")
	}
	m, err := vl1.DecodeError(p)
	if err != nil || m.InRe != vl1.VerbNetworkConfigRequest || binary.BigEndian.Uint64(m.Payload) != uint64(id) {
		c.Fatalf("%v: %+v, %v", p.Verb(), m, err)
	}
	if p.Hops() == 0 {
		c.Error("the device would take this member for the controller's machine")
	}
	return m.Code
}

func (c *client) askNetwork(id vl2.NetworkID) uint64 {
	c.Helper()
	return c.send(vl1.AppendNetworkConfigRequest(c.Packet(vl1.VerbNetworkConfigRequest), &vl1.NetworkConfigRequest{Network: uint64(id), Rest: []byte{0, 0}}))
}

// TestHosted: a root answers for a hosted identity like a separate machine, even if another member serves the device.
func TestHosted(t *testing.T) {
	hosted := devicetest.Identity(t, 5)
	connect := func(r *packetpath.Root) { r.SetController(&refuser{make(chan *packetpath.NetworkRequest, 1)}) }
	inConnectedCluster(t, 2, nil, connect, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		far := l.clientAt(1, 2, "192.0.2.8:40000").attach()
		network := vl2.MakeNetworkID(hosted.Address, 1)

		h := c.toHosted(hosted)
		h.askNetwork(network)
		c.silence() // no peer has the address
		for _, n := range l.nodes {
			n.Root.Host([]packetpath.Hosted{{SecretIdentity: hosted}})
		}
		id := c.send(vl1.AppendWhois(c.Packet(vl1.VerbWhois), hosted.Address))
		if got, err := vl1.DecodeOKWhois(c.ok(vl1.VerbWhois, id)); err != nil || got != hosted.Identity {
			t.Fatalf("WHOIS: %v, %v", got, err)
		}
		if ok := h.okHello(h.hello(nil)); ok.SeenAt != h.addr {
			t.Errorf("HELLO: %+v", ok)
		}
		if got := h.ok(vl1.VerbEcho, h.send(append(h.Packet(vl1.VerbEcho), "hi"...))); string(got) != "hi" {
			t.Errorf("ECHO: %q", got)
		}
		h.askNetwork(network)
		if code := h.refusal(network); code != vl1.ErrorNotFound {
			t.Errorf("network: %v", code)
		}

		// A device may still use the address of a member that does not serve it any more. The answer comes through the one that does.
		stray := far.toHosted(hosted)
		stray.at = l.nodes[0]
		stray.askNetwork(network)
		if code := stray.refusal(network); code != vl1.ErrorNotFound {
			t.Errorf("network, asked at the other member: %v", code)
		}

		forged := h.Packet(vl1.VerbEcho)
		vl1.Armor(forged, &c.Key, vl1.SuiteSalsa)
		h.raw(forged)
		h.raw(vl1.NewPacket(nil, 1, hosted.Address, 0x1234567890, vl1.VerbEcho))
		h.silence()
		l.root.Host(nil)
		h.askNetwork(network)
		h.silence()
	})
}

// TestHostedTakesOver: a device that was served by another machine forgets the path to it, once.
func TestHostedTakesOver(t *testing.T) {
	hosted := devicetest.Identity(t, 5)
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		l.publish(2000)
		c.next() // the planet
		h := c.toHosted(hosted)
		l.root.Host([]packetpath.Hosted{{SecretIdentity: hosted, Since: time.Now().UnixMilli()}})
		m := l.root.NewMessenger()
		push := func() {
			synctest.Wait()
			if !m.Push(hosted.Address, c.ID.Address, vl1.VerbNetworkConfig, []byte("config")) {
				t.Fatal("not pushed")
			}
			m.Flush()
		}
		push()
		p := h.next()
		paths, err := vl1.DecodePushDirectPaths(p, nil)
		if err != nil || len(paths) != 1 || paths[0].Flags != vl1.PathRedirect || paths[0].Endpoint != rootV4 || p.Hops() == 0 {
			t.Fatalf("%v: %+v, %v", p.Verb(), paths, err)
		}
		if p = h.next(); p == nil || p.Verb() != vl1.VerbNetworkConfig {
			t.Fatalf("no configuration")
		}
		push()
		if p = h.next(); p == nil || p.Verb() != vl1.VerbNetworkConfig {
			t.Error("a second redirect")
		}
	})
}

// TestHostedIsKnownToOtherRoots: devices send packets for a hosted identity to the root that is nearest to them, which may be another one.
func TestHostedIsKnownToOtherRoots(t *testing.T) {
	hosted := devicetest.Identity(t, 5)
	inLab(t, nil, func(l *lab) {
		bob := l.client(6, "192.0.2.6:9993").toHosted(hosted)
		w := &vl1.World{
			Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: 3000, UpdateKey: l.PlanetKey.Public(),
			Roots: []vl1.Root{{Identity: l.Self.Identity, Endpoints: []netip.AddrPort{rootV4}}, {Identity: bob.ID.Identity, Endpoints: []netip.AddrPort{bob.addr}}},
		}
		w.Sign(l.PlanetKey)
		l.Apply(&fsm.PublishPlanet{World: w.AppendBinary(nil)})
		l.know(bob.ID.Identity)
		l.root.Host([]packetpath.Hosted{{SecretIdentity: hosted}})
		time.Sleep(25 * time.Second)
		b, from := bob.datagram()
		p := vl1.Packet(b)
		if p == nil || p.Verb() != vl1.VerbHello || p.Source() != hosted.Address || from != rootV4 {
			t.Fatalf("no HELLO from the hosted identity: %x from %v", b, from)
		}
		bob.ok(vl1.VerbEcho, bob.send(bob.Packet(vl1.VerbEcho))) // so it can confirm the path, like that of a client
	})
}
