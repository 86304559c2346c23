package world

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// loseConfigurations makes a device miss the packets that have its configuration, or get them again.
func (l *laptop) loseConfigurations(loses bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.system = func(p vl1.Packet) bool {
		isAnswer := p.Verb() == vl1.VerbOK && vl1.Verb(p.Payload()[0]) == vl1.VerbNetworkConfigRequest
		return loses && (isAnswer || p.Verb() == vl1.VerbNetworkConfig)
	}
}

// joinTwoSites adds a watched device, and one in another range of public addresses.
func (l *lan) joinTwoSites(h *host) []*laptop {
	l.Helper()
	watched, other := l.joinFrom(h, "81.2.69.7"), l.joinFrom(h, "89.160.20.7")
	to := network.Device{Network: l.id, Address: watched.id.Address, WatchSeconds: uint32(network.MinWatch.Seconds())}
	l.change(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceWatch, To: to}}})
	time.Sleep(time.Minute) // the leader records them
	return []*laptop{watched, other}
}

// joinFrom adds a device that has a certain IP address outside the network.
func (l *lan) joinFrom(h *host, ip string) *laptop {
	l.Helper()
	far := l.device(h, false)
	l.must(far.conn.Close())
	addr := netip.AddrPortFrom(netip.MustParseAddr(ip), clientPort)
	l.place(h.city, false, addr.Addr())
	conn, err := l.udp.Listen(addr, udp.Options{})
	l.must(err)
	far.mu.Lock()
	far.addr, far.conn, far.out = addr, conn, conn.NewSender(1)
	far.mu.Unlock()
	l.ending.Go(func() { far.listen(conn) })
	d, _ := l.joinAs(far)
	return d
}

func (h *host) listsProblem(kind *problem.Kind) bool {
	return slices.ContainsFunc(h.status().ListProblems(), func(p problem.Problem) bool { return p.Is(kind) })
}

func TestAllMembersListADeviceAsUnconfigured(t *testing.T) {
	inLAN(t, 3, func(l *lan) {
		d, _ := l.join(l.hosts[0])
		for _, loses := range []bool{true, false} {
			d.loseConfigurations(loses)
			l.until("another member lists the state", 2*time.Minute, func() bool { return l.listedAt(l.hosts[1], d).Unconfigured == loses })
			if got := l.hosts[0].listsProblem(problem.DeviceUnconfigured); got != loses {
				t.Errorf("it loses configurations: %t, but the problem is listed: %t", loses, got)
			}
		}
	})
}

func TestOutageOfTheUplinkReportsNoDevice(t *testing.T) {
	inLAN(t, 1, func(l *lan) {
		h := l.hosts[0]
		sites := l.joinTwoSites(h)
		switchSite(sites)
		time.Sleep(15 * time.Minute)
		if d := l.listedAt(h, sites[0]); d.Alert || !h.listsProblem(problem.DevicesUnheard) {
			t.Errorf("during the outage: %+v, problems %v", d, codesOf(h.status().ListProblems()))
		}
		switchSite(sites[1:])
		l.until("the device that stays away is reported", 12*time.Minute, func() bool { return l.listedAt(h, sites[0]).Alert })
		if h.listsProblem(problem.DevicesUnheard) {
			t.Error("the problem outlasts the outage")
		}
	})
}
