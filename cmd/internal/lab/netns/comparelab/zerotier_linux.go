package comparelab

import (
	"fmt"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// zeroTierRoot implements [root] with zerotier-one. Its API changes one device at a time.
type zeroTierRoot struct {
	*world
	own        zerotier.Node
	planetFile []byte
}

func (z *zeroTierRoot) found(endpoints []netip.AddrPort) {
	id := z.takeIdentity()
	var err error
	z.planetFile, err = zerotier.Planet(id.Identity, endpoints...)
	z.must(err)
	z.own = zerotier.Node{On: z.servers[0].Machine, Program: z.controller, Dir: filepath.Join(z.out, z.servers[0].Name)}
	z.must(zerotier.Home{Planet: z.planetFile, Secret: id.SecretString(), Peers: z.crowdIDs}.Write(z.own.Dir))
	z.start()
	if z.subject.tcp {
		_, err := z.servers[1].Start(nil, z.options.relay)
		z.must(err)
	}
}

func (z *zeroTierRoot) start()               { z.must(z.own.Start(z.log(z.servers[0].Name))) }
func (z *zeroTierRoot) node() *zerotier.Node { return &z.own }
func (z *zeroTierRoot) planet() []byte       { return z.planetFile }
func (z *zeroTierRoot) relay() netip.Addr    { return z.servers[1].IPv4() }
func (z *zeroTierRoot) alarms() []string     { return nil }

func memberPath(network vl2.NetworkID, device vl1.Address) string {
	return fmt.Sprintf("/controller/network/%v/member/%v", network, device)
}

func (z *zeroTierRoot) admit(network vl2.NetworkID, devices []entry) {
	for _, d := range devices {
		z.must(z.post(memberPath(network, d.address), object{"authorized": true, "ipAssignments": []netip.Addr{d.ip}}))
	}
}

func (z *zeroTierRoot) block(devices []vl1.Address) {
	for _, d := range devices {
		z.must(z.post(memberPath(z.network, d), object{"authorized": false}))
	}
}

func (z *zeroTierRoot) forget(devices []vl1.Address) {
	for _, d := range devices {
		z.must(z.own.Call(z.ctx, http.MethodDelete, memberPath(z.network, d), "", nil))
	}
}

func (z *zeroTierRoot) restrict(ports int) {
	const arp, icmp = 0x0806, 1
	accept := object{"type": "ACTION_ACCEPT"}
	rules := []object{{"type": "MATCH_ETHERTYPE", "etherType": arp}, accept, {"type": "MATCH_IP_PROTOCOL", "ipProtocol": icmp}, accept}
	for port := range ports {
		rules = append(rules, matchPort(allowedPort(port)), accept)
	}
	z.changeNetwork(object{"rules": rules})
}

func (z *zeroTierRoot) running() int {
	return len(slices.DeleteFunc(z.peersOf(&z.own), func(p peer) bool { return len(p.Paths) == 0 }))
}

type peer struct{ Paths []struct{} }

func (w *world) peersOf(n *zerotier.Node) (peers []peer) {
	w.must(n.Call(w.ctx, http.MethodGet, "/peer", "", &peers))
	return peers
}

func allowedPort(i int) int { return 8000 + 10*i }

func matchPort(port int) object {
	return object{"type": "MATCH_IP_DEST_PORT_RANGE", "start": port, "end": port}
}
