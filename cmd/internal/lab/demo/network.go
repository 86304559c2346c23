package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	networkName    = "home"
	waitingDevices = 2 // left for the user to authorize
)

// createNetwork makes a network with names, as an operator does, and lets most clients in.
func (d *demo) createNetwork(ctx context.Context, clients []vl1.Identity) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	out, err := d.operate(ctx, "network", "create", networkName, "-o", "json")
	if err != nil {
		return err
	}
	var created admin.Network
	if err := json.Unmarshal(out, &created); err != nil {
		return fmt.Errorf("read the answer of rootctl network create: %w", err)
	}
	d.network = created.ID
	if _, err := d.operate(ctx, "network", "service", "add", networkName, "dns"); err != nil || len(clients) <= waitingDevices {
		return err
	}
	kinds := []string{"laptop", "phone", "server", "printer"}
	changes := &admin.DeviceChanges{Network: d.network}
	for i, client := range clients[waitingDevices:] {
		settings := admin.DeviceSettings{Name: fmt.Sprintf("%s-%d", kinds[i%len(kinds)], i/len(kinds)+1), Authorized: true}
		changes.Devices = append(changes.Devices, admin.DeviceChange{
			Address: client.Address, Set: []string{"name", "authorized"}, DeviceSettings: settings,
		})
	}
	c := admin.NewClient(d.members[0].Socket())
	defer c.Close()
	_, err = c.ChangeDevices(ctx, changes)
	return err
}

// operate runs rootctl at the first member.
func (d *demo) operate(ctx context.Context, args ...string) ([]byte, error) {
	var complaint strings.Builder
	cmd := exec.CommandContext(ctx, d.rootctl(), append(args, "--data-dir", d.members[0].DataDir)...)
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("rootctl %s: %w\n%s", strings.Join(args, " "), err, &complaint)
	}
	return out, nil
}

// consoleLink returns a link that logs in to the console of the first member, or why there is none.
func (d *demo) consoleLink() string {
	ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
	defer cancel()
	c := admin.NewClient(d.members[0].Socket())
	defer c.Close()
	link, err := c.OpenConsole(ctx, admin.ConsoleRequest{Name: "demo"})
	if err != nil {
		return err.Error()
	}
	return link.URL
}

func (d *demo) printNetwork() {
	ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
	defer cancel()
	c := admin.NewClient(d.members[0].Socket())
	defer c.Close()
	n, err := c.ShowNetwork(ctx, d.network)
	if err != nil {
		fmt.Fprintln(d.stderr, "demo:", err)
		return
	}
	fmt.Fprintf(d.stderr, "network %s: %d devices are in, %d wait\n", networkName, n.Authorized, n.Waiting)
}
