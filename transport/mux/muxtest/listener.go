package muxtest

import (
	"net"
	"net/netip"
)

// openPort accepts connections while one of its listeners is open.
type openPort struct {
	net       *Network
	at        netip.AddrPort
	queue     chan *memConn
	listeners int // guarded by net.mu
}

// listen returns a new listener. The network is locked.
func (p *openPort) listen() *memListener {
	p.listeners++
	return &memListener{openPort: p, done: make(chan struct{})}
}

// end closes the port. The network is locked.
func (p *openPort) end() {
	if p.net.listeners[p.at] == p {
		delete(p.net.listeners, p.at)
		close(p.queue)
	}
}

func (p *openPort) Addr() net.Addr { return net.TCPAddrFromAddrPort(p.at) }

type memListener struct {
	*openPort
	done   chan struct{}
	closed bool // guarded by net.mu
}

// Duplicate returns a second listener on the port of an open listener of a [Network], as a process inherits it.
func Duplicate(of net.Listener) net.Listener {
	l := of.(*memListener)
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	return l.listen()
}

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case c, ok := <-l.queue:
		if ok {
			return c, nil
		}
	case <-l.done:
	}
	return nil, net.ErrClosed
}

func (l *memListener) Close() error {
	if l.leave() {
		for c := range l.queue {
			_ = c.Close()
		}
	}
	return nil
}

// leave reports whether the port has no listener left.
func (l *memListener) leave() (wasLast bool) {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if !l.closed {
		l.closed = true
		l.listeners--
		close(l.done)
	}
	if l.listeners == 0 {
		l.end()
	}
	return l.listeners == 0
}
