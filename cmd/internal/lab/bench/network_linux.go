package main

import (
	"context"
	"encoding/binary"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const configScenario = "configuration of a network"

// networkOf returns the private network in which all clients are authorized.
func networkOf(root vl1.Address) vl2.NetworkID { return vl2.MakeNetworkID(root, 1) }

func addNetwork(ctx context.Context, m *procs.Member, id vl2.NetworkID, clients []*vl1.SecretIdentity) error {
	a := admin.NewClient(m.Socket())
	defer a.Close()
	if _, err := a.CreateNetwork(ctx, &admin.Change{ID: id}); err != nil {
		return err
	}
	changes := &admin.DeviceChanges{Network: id}
	for _, c := range clients {
		changes.Devices = append(changes.Devices, admin.DeviceChange{
			Address: c.Address, Identity: c.Identity.String(), Set: []string{"authorized", "identity"},
			DeviceSettings: admin.DeviceSettings{Authorized: true},
		})
	}
	_, err := a.ChangeDevices(ctx, changes)
	return err
}

// requestOf114 is what a client of version 1.14 tells about itself, and that it has no configuration yet.
var requestOf114 = func() []byte {
	d := vl2.Dictionary(nil).AppendUint("v", 7).AppendUint("vend", 1).AppendUint("pv", 13).AppendUint("majv", 1).AppendUint("minv", 14).
		AppendUint("revv", 1).AppendUint("mr", 1024).AppendUint("mc", 128).AppendUint("mcr", 64).AppendUint("mt", 128).AppendUint("revr", 1)
	const revisionAndTime = 16
	return append(append(binary.BigEndian.AppendUint16(nil, uint16(len(d))), d...), make([]byte, revisionAndTime)...)
}()

func (l *load) configRequest(p *peer, buf []byte) []byte {
	pkt := vl1.NewPacket(buf[:0], l.rng.Uint64(), l.root.Address, p.id.Address, vl1.VerbNetworkConfigRequest)
	pkt = vl1.AppendNetworkConfigRequest(pkt, &vl1.NetworkConfigRequest{Network: uint64(networkOf(l.root.Address)), Rest: requestOf114})
	vl1.Armor(pkt, &p.key, vl1.SuiteSalsa)
	return pkt
}
