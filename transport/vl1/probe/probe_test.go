package probe_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// A root sends worlds, in several datagrams, after the prober has answered its ECHO.
func TestWorlds(t *testing.T) {
	root, err := join.NewProbeIdentity()
	if err != nil {
		t.Fatal(err)
	}
	self, err := join.NewProbeIdentity()
	if err != nil {
		t.Fatal(err)
	}
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	worlds := bytes.Repeat([]byte("world"), 700)
	done := make(chan error, 1)
	go func() { done <- serveWorlds(conn, root, self, worlds) }()
	defer func() {
		_ = conn.Close()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()

	p := probe.New(nil)
	p.UseIdentity(self)
	got, err := p.Worlds(t.Context(), root.Identity, conn.LocalAddr().(*net.UDPAddr).AddrPort(), &vl1.World{ID: 7, Timestamp: 8})
	if err != nil || !bytes.Equal(got, worlds) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// A member that stops waits for this call.
func TestWorldsEndsWithItsContext(t *testing.T) {
	self, err := join.NewProbeIdentity()
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		p := probe.New(func(netip.AddrPort) (net.Conn, error) { return near, nil })
		p.UseIdentity(self)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		began := time.Now()
		_, err := p.Worlds(ctx, self.Identity, netip.MustParseAddrPort("192.0.2.1:9993"), &vl1.World{})
		if took := time.Since(began); !errors.Is(err, context.DeadlineExceeded) || took != time.Second {
			t.Errorf("%v after %v, want the error of the context after 1s", err, took)
		}
	})
}

// serveWorlds answers one client until the connection is closed.
func serveWorlds(conn *net.UDPConn, root, client *vl1.SecretIdentity, worlds []byte) error {
	key, err := root.Agree(&client.Identity.Key)
	if err != nil {
		return err
	}
	var hello uint64
	send := func(to netip.AddrPort, p vl1.Packet) {
		vl1.Armor(p, &key, vl1.SuiteSalsa)
		_ = vl1.Split(p, vl1.MTU, func(b []byte) { _, _ = conn.WriteToUDPAddrPort(b, to) })
	}
	packet := func(id uint64, v vl1.Verb) vl1.Packet { return vl1.NewPacket(nil, id, client.Address, root.Address, v) }
	buf := make([]byte, vl1.MaxPacket)
	for {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if err != nil {
			return nil //nolint:nilerr // closed
		}
		p, err := vl1.ParsePacket(buf[:n])
		if err == nil {
			err = vl1.Dearmor(p, &key)
		}
		if err != nil {
			return err
		}
		switch p.Verb() {
		case vl1.VerbHello:
			var h vl1.Hello
			if err := vl1.DecodeHello(p, &key, &h); err != nil || !h.HasPlanet || h.PlanetID != 7 || h.PlanetTimestamp != 8 {
				return err
			}
			hello = p.ID()
			send(from, vl1.AppendOKHello(packet(1, vl1.VerbOK), hello, &vl1.OKHello{SeenAt: from}))
			send(from, append(packet(2, vl1.VerbEcho), "proof"...))
		case vl1.VerbOK:
			q := vl1.AppendOKHello(packet(3, vl1.VerbOK), hello, &vl1.OKHello{SeenAt: from, Worlds: worlds})
			q.SetFragmented(len(q) > vl1.MTU)
			send(from, q)
		}
	}
}
