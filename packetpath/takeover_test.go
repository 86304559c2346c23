package packetpath_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

func TestClientWithoutARoundTripIsMadeToSendAHello(t *testing.T) {
	for _, c := range []struct {
		name                     string
		hasNewPort, hasKeepalive bool
		redirects                int
	}{
		{name: "its HELLO was answered on its path"},
		{name: "it has come after the reset", hasNewPort: true, hasKeepalive: true},
		{name: "it stays with the dead root", hasNewPort: true, redirects: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			inSteeredLab(t, func(l *steeredLab) {
				device := started(l.clientAt(0, 1, "192.0.2.7:40000"))
				if c.hasNewPort {
					device = &probedClient{client: device.roam("192.0.2.7:40001")}
				}
				device.live(10 * time.Second)
				l.root.SweepForFailedRoot()
				device.live(time.Second)
				if c.hasKeepalive {
					device.liveWithPulse(20 * time.Second)
				} else {
					device.live(20 * time.Second)
				}
				if len(device.redirects) != c.redirects {
					t.Errorf("redirected to %v, want %d times", device.redirects, c.redirects)
				}
			})
		})
	}
}

// A member that is cut off together with its devices cannot correct the log.
func TestKeepalivesOverruleALogThatNamesASilentMember(t *testing.T) {
	var isCutOff atomic.Bool
	options := func(o *packetpath.Options) {
		o.Silence = func(uint16) (time.Duration, bool) { return time.Minute, isCutOff.Load() }
	}
	inCluster(t, 2, options, func(l *lab) {
		l.rescue(nil) // publishes a planet
		c, sender := started(l.clientAt(0, 1, "192.0.2.7:40000")), started(l.clientAt(0, 2, "192.0.2.8:40000"))
		time.Sleep(5 * time.Second)
		c.at = l.nodes[1]
		started(c.client)
		synctest.Wait()
		l.Delays.Commit = time.Hour
		l.nodes[1].Stop()
		isCutOff.Store(true)
		time.Sleep(2 * time.Second)
		c.at = l.nodes[0]
		c.sendPulse()
		time.Sleep(200 * time.Millisecond)
		sender.raw(frame(sender.client, c.client, 0))
		for b, _ := c.datagram(); b != nil; b, _ = c.datagram() {
			if vl1.Packet(b).Source() == sender.ID.Address {
				return
			}
		}
		t.Error("the packet has not arrived")
	})
}

// A firewall may drop only what comes in. The client would return to such a path with any direct packet on it.
func TestIntroductionRevivesNoBrokenPath(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		silent, other := started(l.clientAt(0, 1, "192.0.2.7:40000")), started(l.clientAt(0, 2, "192.0.2.8:40000"))
		other.liveWithPulse(time.Minute)
		silent.ignoredHellos()
		other.raw(frame(other.client, silent.client, 0))
		silent.mute = true
		for p := silent.next(); p != nil; p = silent.next() {
			if p.Source() == silent.Root.Address && p.Verb() == vl1.VerbRendezvous {
				if p.Hops() == 0 {
					t.Error("the introduction is a direct packet")
				}
				return
			}
		}
		t.Error("no introduction")
	})
}
