package main

import (
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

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
	key, err := vl1.GenerateSigningKey()
	if err != nil {
		return err
	}
	planet := &vl1.World{
		Type: vl1.WorldPlanet, ID: l.seed + 1, Timestamp: 1, UpdateKey: key.Public(),
		Roots: []vl1.Root{{Identity: id.Identity, Endpoints: []netip.AddrPort{netip.AddrPortFrom(m.endpoint, clientPort)}}},
	}
	planet.Sign(key)
	network := id.Address.String() + "000001"
	l.networks[m.Cluster] = network
	type object = map[string]any
	documents := map[string]object{
		"local.conf": {"settings": object{"portMappingEnabled": false, "allowTcpFallbackRelay": false, "softwareUpdate": "disable"}},
		"controller.d/network/" + network + ".json": {
			"objtype": "network", "id": network, "nwid": network, "name": networkName, "private": true, "multicastLimit": 32,
			"routes": []object{{"target": subnet}}, "rules": []object{{"type": "ACTION_ACCEPT"}},
		},
	}
	for _, d := range l.devices {
		documents["controller.d/network/"+network+"/member/"+d.address.String()+".json"] = object{
			"objtype": "member", "id": d.address, "nwid": network, "authorized": true, "ipAssignments": []netip.Addr{d.ip},
		}
	}
	files := map[string][]byte{"identity.secret": []byte(secret), "planet": planet.AppendBinary(nil)}
	for name, document := range documents {
		if files[name], err = json.Marshal(document); err != nil {
			return err
		}
	}
	for name, data := range files {
		path := filepath.Join(m.dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600)); err != nil {
			return err
		}
	}
	m.process, err = m.machine.Start(m.log, l.otherRoot, "-U", m.dir)
	return err
}
