// Package zerotier runs ZeroTier's own program, zerotier-one, for tests and labs: as a client, as a root, and as a controller.
//
// Start it only on a machine that has no route out. It contacts ZeroTier's roots, and creates interfaces.
package zerotier

import (
	"encoding/json"
	"maps"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/rootd/rootd/transport/vl1"
)

// Home is the content of a home directory. All fields are optional.
type Home struct {
	Planet   []byte
	Secret   string         // the identity; without it, the program generates one
	Joined   []string       // IDs of networks
	Settings map[string]any // of local.conf. Port mapping, updates and the TCP relay are off unless they are set here

	Peers    []vl1.Identity // in its cache, so that it does not check them
	Controls []Network
}

// Network is a private network of the controller, which accepts all frames.
type Network struct {
	ID, Name, Subnet string
	Members          map[vl1.Address]netip.Addr // the authorized ones
}

// Planet returns a planet file with one root.
func Planet(root vl1.Identity, endpoints ...netip.AddrPort) ([]byte, error) {
	key, err := vl1.GenerateSigningKey()
	if err != nil {
		return nil, err
	}
	roots := []vl1.Root{{Identity: root, Endpoints: endpoints}}
	planet := &vl1.World{Type: vl1.WorldPlanet, ID: 1, Timestamp: 1, UpdateKey: key.Public(), Roots: roots}
	planet.Sign(key)
	return planet.AppendBinary(nil), nil
}

type object = map[string]any

// Write adds the files to a directory, and keeps the others there.
func (h Home) Write(dir string) (err error) {
	files := map[string][]byte{}
	if h.Planet != nil {
		files["planet"] = h.Planet
	}
	if h.Secret != "" {
		files["identity.secret"] = []byte(h.Secret)
	}
	for _, id := range h.Joined {
		files["networks.d/"+id+".conf"] = nil
	}
	for _, id := range h.Peers {
		const format, versionAndPaths = 2, 10 // see packetpath.DecodeKnownPeer
		files["peers.d/"+id.Address.String()+".peer"] = append(id.AppendBinary([]byte{format}), make([]byte, versionAndPaths)...)
	}
	for name, document := range h.documents() {
		if files[name], err = json.Marshal(document); err != nil {
			return err
		}
	}
	for name, content := range files {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(file, content, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// documents returns the JSON files by name.
func (h Home) documents() map[string]object {
	settings := object{"portMappingEnabled": false, "softwareUpdate": "disable", "allowTcpFallbackRelay": false}
	maps.Copy(settings, h.Settings)
	all := map[string]object{"local.conf": {"settings": settings}}
	for _, n := range h.Controls {
		base := "controller.d/network/" + n.ID
		all[base+".json"] = object{
			"objtype": "network", "id": n.ID, "nwid": n.ID, "name": n.Name, "private": true, "multicastLimit": 32,
			"routes": []object{{"target": n.Subnet}}, "rules": []object{{"type": "ACTION_ACCEPT"}},
		}
		for address, ip := range n.Members {
			all[base+"/member/"+address.String()+".json"] = object{
				"objtype": "member", "id": address, "address": address, "nwid": n.ID, "authorized": true, "ipAssignments": []netip.Addr{ip},
			}
		}
	}
	return all
}
