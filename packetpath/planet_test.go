package packetpath_test

import (
	"bytes"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// loggedPlanet returns the planet of the client in the log.
func (c *client) loggedPlanet() uint64 {
	synctest.Wait()
	var rec table.Record
	c.fsm.View().Peer(c.ID.Address, &rec)
	return rec.Planet
}

// Clients send a HELLO with their planet only every 225 s. The log must know at once that a client took a new one.
func TestLogKnowsThePlanetThatAClientTook(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		raw := l.publish(2000).AppendBinary(nil)
		time.Sleep(2 * time.Second)
		c.Planet = c.okHello(c.hello(nil)).Worlds
		if !bytes.Equal(c.Planet, raw) {
			t.Fatalf("the answer to HELLO brings %d bytes of worlds", len(c.Planet))
		}
		c.silence() // answers the HELLO of the root
		if got := c.loggedPlanet(); got != 2000 {
			t.Errorf("the log has planet %d, want 2000", got)
		}
	})
}

// The report of a planet may be overtaken by an older one. With that planet in the log, the client would get no standby.
func TestLogGetsAPlanetThatItHasMissed(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		l.publish(2000)
		time.Sleep(2 * time.Second)
		c.Planet = c.okHello(c.hello(nil)).Worlds
		c.silence()
		l.Apply(fsm.Changes{{Address: c.ID.Address, Key: c.ID.Key, Planet: 1000}})
		if got := c.loggedPlanet(); got != 1000 {
			t.Fatalf("the older report has not reached the log, which has planet %d", got)
		}
		time.Sleep(10 * time.Second)
		if got := c.loggedPlanet(); got != 2000 {
			t.Errorf("the log has planet %d, want 2000", got)
		}
	})
}

// A new planet does not wait for the next HELLO of the client. It comes as a second answer to the last request.
func TestNewPlanetReachesAClientWithinSeconds(t *testing.T) {
	inLab(t, func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }, func(l *lab) {
		l.publish(1000)
		c := l.client(1, "192.0.2.7:40000")
		id := c.hello(nil)
		c.okHello(id)
		c.silence()
		time.Sleep(time.Minute)
		raw := l.publish(2000).AppendBinary(nil)
		published := time.Now()
		var p vl1.Packet
		for p == nil && time.Since(published) < 20*time.Second {
			p = c.next()
		}
		if p == nil {
			t.Fatal("no planet came")
		}
		verb, re, body, err := vl1.DecodeOK(p)
		var ok vl1.OKHello
		if err != nil || verb != vl1.VerbHello || re != id || vl1.DecodeOKHello(body, &ok) != nil || !bytes.Equal(ok.Worlds, raw) {
			t.Fatalf("got %v in re %x (%v) with %d bytes of worlds", verb, re, err, len(ok.Worlds))
		}
		if took := time.Since(published); took > 7*time.Second {
			t.Errorf("the planet came after %v", took)
		}
		if p.Hops() == 0 {
			t.Error("the client would compute a latency")
		}
		// The planet got lost. The client answers the next HELLO of the root without a newer planet.
		c.silence()
		if got := c.loggedPlanet(); got != 1000 {
			t.Errorf("the log has planet %d before the client has it", got)
		}
		// The client got the planet from another root. The root finds out with its next HELLO.
		c.Planet = raw
		for range 20 {
			c.silence()
		}
		if got := c.loggedPlanet(); got != 2000 {
			t.Errorf("the log has planet %d, want 2000", got)
		}
		if n := l.count(packetpath.WorldsSent); n != 1 {
			t.Errorf("%d planets sent for one HELLO", n)
		}
	})
}

// After a restart, a client has sent no request to the root yet. So it gets a packet that makes it send one.
func TestNewPlanetReachesAClientThatOnlyAnswers(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.publish(1000)
		c := l.client(1, "192.0.2.7:40000").attach()
		l.nodes[0].restart()
		c.silence()
		awaitPlanet(t, l, c, 2000)
		awaitPlanet(t, l, c, uint64(time.Now().UnixMilli())+1) // as after the restore of the other root
	})
}

// awaitPlanet publishes a planet, and answers as a client does until it has come.
func awaitPlanet(t *testing.T, l *lab, c *client, timestamp uint64) {
	t.Helper()
	raw := l.publish(timestamp).AppendBinary(nil)
	for published := time.Now(); time.Since(published) < 20*time.Second; {
		p := c.next()
		if p == nil {
			continue
		}
		if p.Verb() == vl1.VerbRendezvous {
			if r, err := vl1.DecodeRendezvous(p); err != nil || r.Peer != l.Self.Address || r.Endpoint != c.rootAddr() {
				t.Fatalf("RENDEZVOUS %+v, %v", r, err)
			}
			c.send(c.Packet(vl1.VerbEcho))
			continue
		}
		var ok vl1.OKHello
		if inRe, _, body, err := vl1.DecodeOK(p); err == nil && inRe == vl1.VerbHello && vl1.DecodeOKHello(body, &ok) == nil && bytes.Equal(ok.Worlds, raw) {
			return
		}
	}
	t.Errorf("the planet of %d did not come", timestamp)
}

// Another root probes this one from ports that it closes again. A planet sent there would be lost, and delay the one that it asks for.
func TestOtherRootGetsThePlanetWhenItAsks(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		l.publish(1000)
		other := l.client(1, "192.0.2.7:40000").attach()
		other.okHello(other.hello(nil))
		w := &vl1.World{Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: 2000, UpdateKey: l.PlanetKey.Public(), Roots: []vl1.Root{
			{Identity: l.Self.Identity, Endpoints: []netip.AddrPort{rootV4}}, {Identity: other.ID.Identity},
		}}
		w.Sign(l.PlanetKey)
		l.Apply(&fsm.PublishPlanet{World: w.AppendBinary(nil)})
		time.Sleep(8 * time.Second)
		if n := l.count(packetpath.WorldsSent); n != 0 {
			t.Fatalf("%d planets were sent unasked", n)
		}
		if got := other.okHello(other.hello(nil)).Worlds; !bytes.Equal(got, w.AppendBinary(nil)) {
			t.Errorf("the answer to HELLO brings %d bytes of worlds", len(got))
		}
	})
}
