package main

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/rootd/rootd/transport/vl1"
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

// prepareZeroTier makes the zerotier-one in dir the root of rootd's planet, and the controller of the same network.
func (l *lab) prepareZeroTier(dir string, root vl1.Address, clients []*vl1.SecretIdentity) error {
	planet, err := os.ReadFile(filepath.Join(l.root.DataDir, "planet"))
	if err != nil {
		return err
	}
	id := networkOf(root)
	network := filepath.Join("controller.d", "network", id.String())
	files := map[string]string{
		"planet":          string(planet),
		"local.conf":      `{"settings": {"portMappingEnabled": false, "allowTcpFallbackRelay": false, "allowSecondaryPort": false}}`,
		network + ".json": fmt.Sprintf(`{"id": "%s", "nwid": "%[1]s", "objtype": "network", "private": true}`, id),
	}
	for _, c := range clients {
		files[filepath.Join(network, "member", c.Address.String()+".json")] = fmt.Sprintf(
			`{"id": "%s", "address": "%[1]s", "nwid": "%s", "objtype": "member", "authorized": true}`, c.Address, id)
	}
	if err := os.MkdirAll(filepath.Join(dir, network, "member"), 0o700); err != nil {
		return err
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			return err
		}
	}
	return nil
}
