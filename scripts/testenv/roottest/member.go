package roottest

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/udp"
)

// Member is one member of a [Cluster].
type Member struct {
	ID         table.MemberID
	V4, V6     netip.AddrPort
	SecondPort uint16 // for devices, at both addresses; 0: none
	FSM        *fsm.FSM
	CutOff     atomic.Bool // nothing passes between it and the other members

	// Each start replaces the following.
	Root  *packetpath.Root
	Links *packetpath.Receiver // takes what other members send

	cluster *Cluster
	listen  udp.ListenFunc
	sockets *packetpath.Sockets // that are open before a start; may be nil
	inbox   atomic.Pointer[inbox]
	stop    func()
}

// UseLoopback gives a member that has not started a real socket in place of its addresses in memory.
func (m *Member) UseLoopback() {
	m.cluster.t.Helper()
	m.V4, m.V6, m.listen = netip.MustParseAddrPort("127.0.0.1:0"), netip.AddrPort{}, udp.Listen
	m.openSockets()
	m.V4 = m.sockets.Addrs()[0]
}

func (m *Member) openSockets() {
	m.cluster.t.Helper()
	var err error
	m.sockets, err = packetpath.Listen(m.Endpoints(), 1, m.listen, udp.Options{})
	if err != nil {
		m.cluster.t.Fatal(err)
	}
}

// Endpoints returns where devices reach the member.
func (m *Member) Endpoints() []netip.AddrPort {
	all := []netip.AddrPort{m.V4, m.V6}
	if m.SecondPort != 0 {
		all = append(all, netip.AddrPortFrom(m.V4.Addr(), m.SecondPort), netip.AddrPortFrom(m.V6.Addr(), m.SecondPort))
	}
	return slices.DeleteFunc(all, func(endpoint netip.AddrPort) bool { return !endpoint.IsValid() })
}

// Announce puts into the log that the member is up, in a new epoch.
func (m *Member) Announce() {
	m.cluster.t.Helper()
	m.cluster.Apply(&fsm.MemberUp{ID: m.ID, Name: fmt.Sprint("m", m.ID), Endpoints: m.Endpoints(), Version: "test"})
}

// Epoch returns the epoch of the member in its own state.
func (m *Member) Epoch() uint16 {
	self, _ := m.FSM.View().State().Member(m.ID)
	return self.Epoch
}

// Start runs a new packet path until [Member.Stop] or the end of the test. change may change its options, and connect may give it a
// controller or services before it runs. Both may be nil.
func (m *Member) Start(change func(*packetpath.Options), connect func(*packetpath.Root)) {
	c := m.cluster
	c.t.Helper()
	if m.sockets == nil {
		m.openSockets()
	}
	o := packetpath.Options{
		Sockets: m.sockets, Member: m.ID, Identity: c.Self, View: m.FSM.View(), Sink: m, Limits: packetpath.DefaultLimits(),
		Groups: packetpath.NewGroupTable(packetpath.GroupLimits{}), Version: packetpath.Version{Major: 1},
	}
	m.sockets = nil
	if len(c.Members) > 1 {
		o.Link = func() packetpath.LinkSender { return &link{from: m} }
	}
	if change != nil {
		change(&o)
	}
	root := packetpath.New(o)
	m.Root = root
	if connect != nil {
		connect(root)
	}
	m.Links = root.NewReceiver()
	in := &inbox{receiver: m.Links, batches: make(chan []message, inboxSize)}
	m.inbox.Store(in)

	ctx, cancel := context.WithCancel(context.WithoutCancel(c.t.Context())) // it runs until its turn among the cleanups
	var running sync.WaitGroup
	running.Go(func() { in.run(ctx) })
	running.Go(func() {
		if err := root.Run(ctx); err != nil {
			c.t.Error(err)
		}
	})
	m.stop = func() {
		m.inbox.CompareAndSwap(in, nil)
		cancel()
		running.Wait()
	}
	c.t.Cleanup(m.stop)
}

// Stop ends the packet path, and tells nobody. It may be called twice.
func (m *Member) Stop() { m.stop() }

// Runs reports whether the member was started, and not stopped since.
func (m *Member) Runs() bool { return m.inbox.Load() != nil }
