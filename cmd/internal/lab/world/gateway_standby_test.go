package world

import (
	"net/netip"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// putBehindNewNAT admits packets to a device only from the members that it has sent to in the last 30 s. At first, that is its own member.
func (o *office) putBehindNewNAT(d *laptop) {
	lastSent := map[netip.Addr]time.Time{d.at.v4: time.Now()}
	o.dropAlso(func(from, to netip.Addr) bool {
		if from == d.addr.Addr() {
			lastSent[to] = time.Now()
		}
		return to == d.addr.Addr() && time.Since(lastSent[from]) > 30*time.Second
	})
}

// cutOffFromStandby drops what a device sends to other members than its own.
func (o *office) cutOffFromStandby(d *laptop) {
	o.dropAlso(func(from, to netip.Addr) bool { return from == d.addr.Addr() && to != d.at.v4 })
}

func (d *laptop) echoToMember() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.send(d.Packet(vl1.VerbEcho))
}

func (o *office) awaitState(gateway *laptop, want string) {
	o.Helper()
	o.until("the gateway is "+want, 10*time.Second, func() bool { return o.stateOf(gateway) == want })
}

// whileUnplugged calls f while the first gateway is down, and returns as soon as that gateway is back.
func (o *office) whileUnplugged(f func()) {
	o.plug(o.pi1, false)
	o.awaitState(o.pi1, admin.GatewayDown)
	f()
	o.plug(o.pi1, true)
	o.awaitState(o.pi1, admin.GatewayBack)
}

func (o *office) restartMembersExcept(kept *host) {
	for _, h := range o.hosts {
		if h != kept {
			h.kill()
			h.start()
			o.settle()
		}
	}
}

// A gateway survives the death of its member only if its standby has a path to it. Each case makes the standby lose that path first.
func TestStandbyRegainsItsPathToAGateway(t *testing.T) {
	long(t)
	const standbyRetry = 1500 * time.Millisecond // a standby without a path asks each second
	for name, losePath := range map[string]func(*office){
		"the standby restarts while the gateway is down": func(o *office) {
			o.whileUnplugged(func() { o.restartMembersExcept(o.pi1.at) })
		},
		"the NAT closes while the gateway is down": func(o *office) {
			o.whileUnplugged(func() { o.putBehindNewNAT(o.pi1) })
		},
		"the NAT closes, and the gateway returns before the next probe": func(o *office) {
			o.whileUnplugged(func() {
				o.putBehindNewNAT(o.pi1)
				o.plug(o.pi1, true)
				o.pi1.echoToMember()
			})
		},
		"the gateway is heard before packets reach it": func(o *office) {
			o.whileUnplugged(func() {
				o.dropAlso(func(_, to netip.Addr) bool { return to == o.pi1.addr.Addr() })
				o.plug(o.pi1, true)
				o.pi1.echoToMember()
				time.Sleep(500 * time.Millisecond)
				o.putBehindNewNAT(o.pi1)
			})
		},
		"the first packets of the returned gateway to its standby are lost": func(o *office) {
			o.whileUnplugged(func() { o.cutOffFromStandby(o.pi1) })
			o.putBehindNewNAT(o.pi1)
			time.Sleep(standbyRetry)
		},
		"the NAT closes while the gateway is up": func(o *office) {
			o.putBehindNewNAT(o.pi1)
			time.Sleep(3*time.Second + standbyRetry) // the standby first waits for answers
		},
		"the NAT closes while the standby is unreachable for minutes": func(o *office) {
			o.cutOffFromStandby(o.pi1)
			time.Sleep(3 * time.Minute)
			o.putBehindNewNAT(o.pi1)
			time.Sleep(standbyRetry)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inOffice(t, 3, func(o *office) {
				losePath(o)
				o.pi1.at.kill()
				time.Sleep(45 * time.Second) // a gateway to which no member has a path is down after half a minute
				if state := o.stateOf(o.pi1); state != admin.GatewayUp && state != admin.GatewayBack {
					o.Errorf("after the death of its member, the gateway is %q", state)
				}
			})
		})
	}
}
