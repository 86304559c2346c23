package faultlab

import (
	"net/netip"
	"strings"

	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/transport/vl1"
)

// startOtherRoot makes zerotier-one the root and the controller, on the machine of the first member.
func (l *lab) startOtherRoot() error {
	m := l.members[0]
	lines := strings.Fields(identities)
	secret := lines[len(lines)-1]
	id, err := vl1.ParseSecretIdentity(secret)
	if err != nil {
		return err
	}
	planet, err := zerotier.Planet(id.Identity, netip.AddrPortFrom(m.endpoint, clientPort))
	if err != nil {
		return err
	}
	network := zerotier.Network{ID: id.Address.String() + "000001", Name: networkName, Subnet: subnet, Members: map[vl1.Address]netip.Addr{}}
	l.networks[m.Cluster] = network.ID
	for _, d := range l.devices {
		network.Members[d.address] = d.ip
	}
	home := zerotier.Home{Planet: planet, Secret: secret, Controls: []zerotier.Network{network}}
	if err := home.Write(m.dir); err != nil {
		return err
	}
	node := zerotier.Node{On: m.machine, Program: l.otherRoot, Dir: m.dir}
	err = node.Start(m.log)
	m.process = node.Process
	return err
}
