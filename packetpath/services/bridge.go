package services

import (
	"net/netip"
	"sync"

	"github.com/rootd/rootd/transport/vl1"
)

// bridged tracks the machines behind bridging devices. The controller does not assign their addresses. So the first machine that uses an
// address keeps it until it falls silent.
type bridged struct {
	mu  sync.Mutex // guards all
	all map[netip.Addr]machine
}

type machine struct {
	device vl1.Address // the bridge
	mac    mac
	heard  int64 // ms
}

const maxBridged = 4096 // of one network

// claim reports whether a machine behind a bridge may use an IP address. If so, it records the machine.
func (b *bridged) claim(ip netip.Addr, by vl1.Address, from mac, now int64) bool {
	if from[0]&1 != 0 || ip.IsUnspecified() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	have, ok := b.all[ip]
	if ok && have.device != by && now-have.heard < forgetAfter {
		return false
	}
	if !ok && len(b.all) >= maxBridged {
		for a, m := range b.all {
			if now-m.heard >= forgetAfter {
				delete(b.all, a)
			}
		}
		if len(b.all) >= maxBridged {
			return false
		}
	}
	if b.all == nil {
		b.all = map[netip.Addr]machine{}
	}
	b.all[ip] = machine{by, from, now}
	return true
}

// at returns the machine that has an IP address.
func (b *bridged) at(ip netip.Addr) (machine, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	m, ok := b.all[ip]
	return m, ok
}
