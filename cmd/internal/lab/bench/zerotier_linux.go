package main

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// zerotier-one serves no loopback address, and calls ZeroTier's roots. So the comparison with it runs in a network namespace without a way
// out, in which public addresses are local. They are on a card, because zerotier-one binds its socket to one.
var isolatedHost = netip.AddrFrom4([4]byte{81, 0, 0, 1})

func makeAddressesLocal(ctx context.Context) error {
	for _, command := range []string{
		"link set lo up", "link add br0 up type bridge", "addr add 81.0.0.1/32 dev br0", "route add local 81.0.0.0/8 dev br0",
	} {
		if out, err := exec.CommandContext(ctx, "ip", strings.Fields(command)...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %s: %w: %s", command, err, out)
		}
	}
	return nil
}

// prepareZeroTier makes the zerotier-one in dir the root of rootd's planet, and the controller of the same networks. The clients are in its
// cache of peers, because it would refuse a synthetic identity in a HELLO.
func (l *lab) prepareZeroTier(dir string, clients *population) error {
	planet, err := os.ReadFile(filepath.Join(l.root.DataDir, "planet"))
	if err != nil {
		return err
	}
	files := map[string]string{
		"planet":     string(planet),
		"local.conf": `{"settings": {"portMappingEnabled": false, "allowTcpFallbackRelay": false, "allowSecondaryPort": false}}`,
	}
	for i, id := range clients.identities {
		const format, versionAndPaths = "\x02", 10 // see packetpath.DecodeKnownPeer
		files[filepath.Join("peers.d", id.Address.String()+".peer")] = format + string(id.AppendBinary(nil)) + string(make([]byte, versionAndPaths))
		if clients.networks == 0 {
			continue
		}
		network, ip := clients.placeOf(i)
		base := filepath.Join("controller.d", "network", network.String())
		files[base+".json"] = fmt.Sprintf(
			`{"id": "%s", "nwid": "%[1]s", "objtype": "network", "private": true, "routes": [{"target": "%s"}]}`, network, subnet)
		files[filepath.Join(base, "member", id.Address.String()+".json")] = fmt.Sprintf(
			`{"id": "%s", "address": "%[1]s", "nwid": "%s", "objtype": "member", "authorized": true, "ipAssignments": ["%s"]}`,
			id.Address, network, ip)
	}
	for name, content := range files {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			return err
		}
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			return err
		}
	}
	return nil
}
