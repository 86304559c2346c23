package daemon

import (
	"net/netip"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/udp"
)

// useSecondPort makes a device send from another port until its member prefers that one. end closes it, as a restart of the client does.
func (d *device) useSecondPort() (end func()) {
	d.w.Helper()
	conn, err := d.w.udp.Listen(netip.AddrPortFrom(d.addr.Addr(), 40_000), udp.Options{})
	if err != nil {
		d.w.Fatal(err)
	}
	d.w.ending.Go(func() { d.listen(conn) })
	d.w.closers = append(d.w.closers, func() { _ = conn.Close() })
	sendFrom := func(c udp.Conn) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.out = c.NewSender(1)
	}
	sendFrom(conn)
	time.Sleep(25 * time.Second) // longer than a member stays with a silent path
	d.ask(askHello, nil)
	time.Sleep(time.Second)
	return func() {
		sendFrom(d.conn)
		_ = conn.Close()
	}
}

// TestRevocationAfterRestart: a device gets a revocation although its member prefers a port of the old process, or a packet is lost.
func TestRevocationAfterRestart(t *testing.T) {
	const withConfiguration = 500 * time.Millisecond
	for _, c := range []struct {
		name   string
		within time.Duration
		do     func(l *lan, d *laptop, shutOut func())
	}{
		{"the preferred port is closed", withConfiguration, func(_ *lan, d *laptop, shutOut func()) {
			shutOut()
			d.useSecondPort()()
			d.restart()
		}},
		{"the shut-out follows the restart", withConfiguration, func(_ *lan, d *laptop, shutOut func()) {
			d.useSecondPort()()
			d.restart()
			time.Sleep(5 * time.Second)
			shutOut()
		}},
		{"the first packet is lost", 2 * time.Second, func(l *lan, d *laptop, shutOut func()) {
			shutOut()
			time.Sleep(10 * time.Second)
			d.restart()
			time.Sleep(withConfiguration)
			d.mu.Lock()
			defer d.mu.Unlock()
			d.membership.Forget()
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inPrivateNetwork(t, 1, func(l *lan) {
				h := l.hosts[0]
				all := l.joinAt(h, h)
				d, out := all[0], all[1]
				c.do(l, d, func() { l.changeAt(h, out.authorized(false)) })
				l.until("the device refuses the one that was shut out", c.within, func() bool { return !d.accepts(out) })
			})
		})
	}
}
