package mux

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
)

// backlog is the number of unaccepted connections per protocol.
const backlog = 64

// listener returns the connections of one protocol.
type listener struct {
	mux   *Mux
	proto Proto
	queue chan *Conn
	once  sync.Once
	done  chan struct{} // closed by Close
}

// Accept waits for the next connection, a [*Conn].
func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.done:
		return nil, net.ErrClosed
	default:
	}
	select {
	case c := <-l.queue:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close ends Accept and closes unaccepted connections. Accepted ones stay open.
func (l *listener) Close() error {
	l.once.Do(func() {
		l.mux.mu.Lock()
		delete(l.mux.listeners, l.proto)
		l.mux.mu.Unlock()
		close(l.done)
	})
	l.drain()
	return nil
}

// drain closes unaccepted connections.
func (l *listener) drain() {
	for {
		select {
		case c := <-l.queue:
			c.cut()
		default:
			return
		}
	}
}

func (l *listener) Addr() net.Addr { return l.mux.Addr() }

// Serve calls f for each connection of a listener, in a goroutine of its own, until ctx ends or the listener is closed. Then it closes
// the listener, waits for all calls and returns nil. The context of f ends at the same time.
func Serve(ctx context.Context, ln net.Listener, f func(context.Context, net.Conn)) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		<-ctx.Done()
		_ = ln.Close()
	})
	for {
		c, err := ln.Accept()
		switch {
		case err == nil:
			wg.Go(func() { f(ctx, c) })
		case ctx.Err() != nil, errors.Is(err, net.ErrClosed):
			return nil
		default:
			return fmt.Errorf("accept connections: %w", err)
		}
	}
}
