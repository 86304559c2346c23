package mux

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"sync"
	"time"
)

// ServeProgress serves [Progress] alone until ctx ends, and must return before [Mux.Run] begins. It is for a member without a usable log,
// which cannot know whom to admit to the other protocols. It leaves the listener open.
func (m *Mux) ServeProgress(ctx context.Context, answer func(context.Context, net.Conn)) {
	accepted := make(chan net.Conn)
	go m.acceptUntil(ctx, accepted)
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case raw := <-accepted:
			source := host(raw.RemoteAddr())
			if !m.guests.take(source) {
				_ = raw.Close()
				continue
			}
			wg.Go(func() {
				defer m.guests.release(source)
				m.serveProgress(ctx, raw, answer)
			})
		}
	}
}

// acceptUntil passes connections on until ctx ends. Accept cannot be interrupted without closing the listener, so this function closes
// the first connection after that, and its client dials again.
func (m *Mux) acceptUntil(ctx context.Context, accepted chan<- net.Conn) {
	for ctx.Err() == nil {
		raw, err := m.o.Listener.Accept()
		if err != nil {
			return
		}
		select {
		case accepted <- raw:
		case <-ctx.Done():
			_ = raw.Close()
		}
	}
}

func (m *Mux) serveProgress(ctx context.Context, raw net.Conn, answer func(context.Context, net.Conn)) {
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	_ = raw.SetDeadline(time.Now().Add(m.o.HandshakeTimeout))
	onlyProgress := func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if !slices.Equal(hello.SupportedProtos, []string{string(Progress)}) {
			return nil, ErrNotServed
		}
		return m.configFor(hello)
	}
	t := tls.Server(raw, &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: onlyProgress})
	if _, err := t.Write(appendGreeting(nil, nil)); err == nil { // the first write makes the handshake
		answer(ctx, &Conn{netConn: t, raw: raw, proto: Progress, onClose: func() {}})
	}
}
