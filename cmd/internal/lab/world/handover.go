package world

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/daemon"
	"github.com/rootd/rootd/cmd/internal/upgrade"
	"github.com/rootd/rootd/cmd/internal/upgrade/handover"
	"github.com/rootd/rootd/transport/mux/muxtest"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/udp/udptest"
)

// handOver replaces the member of a host by a new incarnation, with the code of an upgrade. The connections of TCP clients cannot be
// passed on in memory, so these clients connect again.
func (h *host) handOver(ctx context.Context) error {
	old := h.running()
	err := old.Replace(ctx, upgrade.Replacement{Commit: func() error { return nil }, Undo: func(error) {}})
	if err != nil {
		return fmt.Errorf("replace %s: %w", h.name, err)
	}
	if ended := <-old.done; !daemon.HasHandedOver(ended) {
		return fmt.Errorf("%s has not handed over: %w", h.name, ended)
	}
	return nil
}

// shared are the sockets of an incarnation for its successor, or those that it has inherited.
type shared struct {
	mu        sync.Mutex // guards the following
	datagrams []udp.Conn
	taken     map[udp.Conn]udp.Conn // the descriptor in use, for each inherited one
	listeners []net.Listener
}

// sharedUDP takes an inherited socket with the address, or else makes a new one.
func (l *incarnation) sharedUDP(a netip.AddrPort, o udp.Options) (c udp.Conn, err error) {
	if c = l.inherited.takeUDP(a); c == nil {
		if c, err = l.host.w.udp.Listen(a, o); err != nil {
			return nil, err
		}
	}
	l.shared.mu.Lock()
	defer l.shared.mu.Unlock()
	l.shared.datagrams = append(l.shared.datagrams, c)
	return c, nil
}

// sharedTCP is the same for a listener.
func (l *incarnation) sharedTCP(port uint16) (listener net.Listener, err error) {
	if listener = l.inherited.takeTCP(port); listener == nil {
		if listener, err = l.host.w.tcp.Host(l.host.v4).Listen(port); err != nil {
			return nil, err
		}
	}
	l.shared.mu.Lock()
	defer l.shared.mu.Unlock()
	l.shared.listeners = append(l.shared.listeners, listener)
	return listener, nil
}

// duplicate returns what a successor inherits.
func (s *shared) duplicate() *shared {
	s.mu.Lock()
	defer s.mu.Unlock()
	inherited := &shared{taken: map[udp.Conn]udp.Conn{}}
	for _, c := range s.datagrams {
		if udptest.IsOpen(c) {
			inherited.datagrams = append(inherited.datagrams, udptest.Duplicate(c))
		}
	}
	for _, listener := range s.listeners {
		inherited.listeners = append(inherited.listeners, muxtest.Duplicate(listener))
	}
	return inherited
}

func (s *shared) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.datagrams {
		_ = c.Close()
	}
	for _, listener := range s.listeners {
		_ = listener.Close()
	}
	s.datagrams, s.listeners = nil, nil
}

// takeUDP returns nil if there is no such socket. s may be nil.
func (s *shared) takeUDP(a netip.AddrPort) udp.Conn {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.datagrams {
		isFree := s.taken[c] == nil || !udptest.IsOpen(s.taken[c])
		if c.LocalAddr() == a && isFree {
			s.taken[c] = udptest.Duplicate(c)
			return s.taken[c]
		}
	}
	return nil
}

// takeTCP returns nil if there is no such listener. s may be nil.
func (s *shared) takeTCP(port uint16) net.Listener {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, listener := range s.listeners {
		if listener.Addr().(*net.TCPAddr).Port == int(port) {
			return muxtest.Duplicate(listener)
		}
	}
	return nil
}

// inProcess is the [daemon.Succession] of an incarnation.
type inProcess struct{ l *incarnation }

func (*inProcess) Share() ([]handover.Shared, func(), error) { return nil, func() {}, nil }
func (*inProcess) Disown()                                   {}

func (p *inProcess) Start(string, []handover.Shared) (*handover.Successor, error) {
	h := p.l.host
	here, there := net.Pipe()
	next := h.newIncarnation()
	next.inherited, next.simulation.Predecessor = p.l.shared.duplicate(), handover.NewChannel(there)
	next.inheritedSessions = p.l.Root.Stats().Sessions
	h.w.ending.Go(func() {
		if err := h.run(next, time.Hour); err != nil {
			h.w.Errorf("the successor at %s did not start: %v", h.name, err)
			_ = there.Close()
			next.inherited.close()
		}
	})
	return &handover.Successor{Channel: handover.NewChannel(here)}, nil
}

func (p *inProcess) Own() { p.l.inherited.close() }

func (*inProcess) Abort(s *handover.Successor) handover.Exit {
	s.Close()
	return handover.Exit{}
}

func (p *inProcess) StopReading(context.Context) error {
	s := &p.l.shared
	s.mu.Lock()
	for _, c := range s.datagrams {
		udptest.StopReading(c)
	}
	s.mu.Unlock()
	time.Sleep(time.Millisecond) // the readers finish their last batch
	return nil
}
