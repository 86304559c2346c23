package world

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/network"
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

// A laptop is blocked in its sleep, with thousands of offline devices. It wakes at another member than that of the device that stays.
func TestBlockedDeviceThatWakesIsOutSoon(t *testing.T) {
	inLAN(t, 2, func(l *lan) {
		all := l.joinAt(l.hosts[0], l.hosts[1])
		stays, sleeper := all[0], all[1]
		sleeper.unplugged.Store(true)
		// At the end of the list, the sleeper would get a log entry of its own, and be no part of the bulk work.
		block := append(network.DeviceChanges{sleeper.authorized(false)}, l.addAbsent(3000)...)
		time.Sleep(15 * time.Minute)
		l.changeAt(l.hosts[0], block...)
		time.Sleep(5 * time.Second)
		if !stays.accepts(sleeper) {
			t.Fatal("the revocation of the sleeping device has not waited")
		}
		sleeper.unplugged.Store(false)
		sleeper.ask(askHello, nil)
		sleeper.renew()
		l.until("the device that has woken is refused", 15*time.Second, func() bool { return !stays.accepts(sleeper) })
	})
}

// Revocations of bulk work are slow, so the devices themselves lose their certificates.
func TestBulkWorkClosesItsDevices(t *testing.T) {
	for name, shutOut := range map[string]func(*laptop) network.DeviceChange{
		"blocked":   func(d *laptop) network.DeviceChange { return d.authorized(false) },
		"forgotten": (*laptop).forgotten,
	} {
		t.Run(name, func(t *testing.T) {
			inLAN(t, 2, func(l *lan) {
				all := l.joinAt(slices.Repeat(l.hosts, 7)...)
				stays, single, many := all[0], all[1], all[2:]
				var out, back network.DeviceChanges
				for _, d := range many {
					out, back = append(out, shutOut(d)), append(back, d.authorized(true))
				}
				l.changeAt(l.hosts[0], shutOut(single))
				time.Sleep(outWithin)
				l.changeAt(l.hosts[0], out...)
				areClosed := func() bool { return !slices.ContainsFunc(many, (*laptop).hasCertificate) }
				l.until("the devices have no certificates", time.Second, areClosed)
				if !stays.hasCertificate() || single.hasCertificate() {
					t.Error("the device that stays has no certificate, or the one that was shut out alone has one")
				}
				l.changeAt(l.hosts[0], back...)
				for _, d := range many {
					d.renew()
					l.until("a device that is authorized again is accepted", outWithin, func() bool { return stays.takesFrames(d) })
				}
			})
		})
	}
}

func (l *laptop) hasCertificate() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.membership.Certificate() != nil
}

// The rules name a blocked device only for as long as its certificate would be accepted.
func TestDropRulesEnd(t *testing.T) {
	inPrivateNetwork(t, 1, func(l *lan) {
		h := l.hosts[0]
		all := l.joinAt(h, h)
		stays, out := all[0], all[1]
		l.changeAt(h, out.authorized(false))
		time.Sleep(outWithin)
		h.kill()
		h.start()
		for end := time.Now().Add(3 * network.MinWindow); time.Now().Before(end); time.Sleep(5 * time.Second) {
			stays.mu.Lock()
			stays.membership.Forget() // as a client does for a device that it has not met
			stays.mu.Unlock()
			if stays.takesFrames(out) {
				t.Fatalf("the blocked device gets in %v before the end", time.Until(end))
			}
		}
		if stays.dropsFrames(out) {
			t.Error("the rules still name the device")
		}
	})
}
