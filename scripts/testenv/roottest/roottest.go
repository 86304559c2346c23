// Package roottest runs the packet paths of the members of a root in one process, in real or in virtual time. Their log has one writer and
// no Raft, and their links have no encryption. The worlds in cmd/internal/lab/world are for tests that need whole members.
package roottest

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/udp/udptest"
	"github.com/rootd/rootd/transport/vl1"
)

// The planets of every [Cluster] have this ID, and the first one has this time.
const (
	PlanetID        = 0xdecade
	PlanetTimestamp = 1000
)

// Cluster is a root and its members.
type Cluster struct {
	Net       *udptest.Network
	Self      *vl1.SecretIdentity
	PlanetKey *vl1.SigningKey
	Members   []*Member

	Delays   Delays        // set it before a member starts
	Ahead    time.Duration // of the time in the log
	NoQuorum atomic.Bool   // proposals wait; needs [Delays.Commit]

	t       testing.TB
	mu      sync.Mutex // guards the following, and all calls of [fsm.FSM.Apply]
	index   uint64     // of the last entry that was applied
	pending [][]byte   // entries after that
}

// Delays are what the network between the members costs. Without them, everything happens at once.
type Delays struct {
	Link   time.Duration // from one member to another
	Commit time.Duration // from a proposal until the log has it
	Apply  time.Duration // from then until the members have applied it
}

// New returns a cluster whose members are not in the log yet, and do not run.
func New(t testing.TB, members int) *Cluster {
	t.Helper()
	c := &Cluster{t: t, Net: udptest.NewNetwork(), Self: devicetest.Identity(t, 0)}
	var err error
	c.PlanetKey, err = vl1.GenerateSigningKey()
	if err != nil {
		t.Fatal(err)
	}
	for n := byte(1); int(n) <= members; n++ {
		m := &Member{
			cluster: c, ID: table.MemberID(n), listen: c.Net.Listen,
			V4: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, n}), 9993),
			V6: netip.AddrPortFrom(netip.AddrFrom16([16]byte{0xfd, 15: n}), 9993),
		}
		m.FSM, err = fsm.New(fsm.Options{})
		if err != nil {
			t.Fatal(err)
		}
		c.Members = append(c.Members, m)
	}
	c.Apply(&fsm.Bootstrap{ID: [16]byte{1}, Name: "test", Root: c.Self.Identity, Created: time.Now().UnixMilli()})
	return c
}

// Publish puts a planet with the endpoints of some members into the log, and returns it.
func (c *Cluster) Publish(timestamp uint64, members ...*Member) *vl1.World {
	c.t.Helper()
	root := vl1.Root{Identity: c.Self.Identity}
	for _, m := range members {
		root.Endpoints = append(root.Endpoints, m.Endpoints()...)
	}
	w := &vl1.World{Type: vl1.WorldPlanet, ID: PlanetID, Timestamp: timestamp, UpdateKey: c.PlanetKey.Public(), Roots: []vl1.Root{root}}
	w.Sign(c.PlanetKey)
	c.Apply(&fsm.PublishPlanet{World: w.AppendBinary(nil)})
	return w
}

// Device returns a device that names the first planet, with the identity of a number from 1.
func (c *Cluster) Device(n int) *devicetest.Device {
	c.t.Helper()
	d := devicetest.New(c.t, devicetest.Identity(c.t, n), c.Self.Identity)
	d.PlanetID, d.PlanetTimestamp = PlanetID, PlanetTimestamp
	return d
}
