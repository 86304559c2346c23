package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/controllerapi"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/loose"
)

type networkAdoptOptions struct{ dryRun, force bool }

func newNetworkAdopt(e *env) *cobra.Command {
	var o networkAdoptOptions
	c := &cobra.Command{
		Use:   "adopt DIR",
		Short: "Take over the networks of a zerotier-one",
		Long: "adopt reads the networks and devices in controller.d of a home directory of zerotier-one, and creates them here with the same IDs, addresses and rules. " +
			"If the controller's identity differs from the root's, the cluster takes over that identity too, and every member answers for it. " +
			"adopt changes nothing in the directory, and nothing needs to be done on the devices.\n\n" +
			"First stop that zerotier-one permanently: two controllers with one identity contradict each other. adopt skips networks that already exist here, so you can run it again.",
		Example: "  rootctl network adopt /var/lib/zerotier-one --dry-run\n  rootctl network adopt /var/lib/zerotier-one",
		RunE:    func(cmd *cobra.Command, args []string) error { return networkAdopt(cmd.Context(), e, args[0], &o) },
	}
	c.Flags().BoolVar(&o.dryRun, "dry-run", false, "only show what would happen")
	c.Flags().BoolVar(&o.force, "force", false, "take over a controller that is also the root of another planet")
	return c
}

// adoption is the result of adopting one network.
type adoption struct {
	ID       vl2.NetworkID `json:"id"`
	Name     string        `json:"name"`
	Devices  int           `json:"devices"`
	State    string        `json:"state"` // adopted, exists, would be adopted, left out
	Warnings []string      `json:"warnings,omitempty"`
}

func networkAdopt(ctx context.Context, e *env, dir string, o *networkAdoptOptions) error {
	all, err := readController(dir)
	if err != nil {
		return err
	}
	if pid := runningIn(dir); pid != 0 {
		const running = "the zerotier-one in %s still runs (process %d)"
		if !o.dryRun {
			return &userError{what: fmt.Sprintf(running, dir, pid), hint: "stop it permanently, for example: systemctl disable --now zerotier-one"}
		}
		e.note("warning: "+running+": stop it before you adopt its networks", dir, pid)
	}
	controller, secret, err := controllerOf(ctx, e, dir, all, o)
	if err != nil {
		return err
	}
	// zerotier-one stores networks of other controllers, but does not serve them.
	served := slices.DeleteFunc(slices.Clone(all), func(n admin.Adopted) bool { return n.ID.Controller() != controller })
	existing, err := adoptAll(ctx, e, served, true) // so that a mistake in any network changes nothing
	if err == nil && secret != nil {
		err = takeController(ctx, e, secret, o.dryRun)
	}
	if err == nil && !o.dryRun {
		existing, err = adoptAll(ctx, e, served, false)
	}
	if err == nil && !o.dryRun {
		err = admin.Introduce(ctx, served, e.rootd())
	}
	if err != nil {
		return err
	}
	var done []adoption
	for i := range all {
		n := &all[i]
		a := adoption{ID: n.ID, Name: n.Name, State: "adopted", Warnings: n.Warnings}
		for i := range n.Devices {
			if !n.Devices[i].Waiting {
				a.Devices++
			}
		}
		switch {
		case n.ID.Controller() != controller:
			a.State, a.Warnings = "left out", []string{"its ID does not begin with " + controller.String() + ", the address of the controller, so no device can be in it"}
		case existing[n.ID]:
			a.State = "exists"
		case o.dryRun:
			a.State = "would be adopted"
		}
		done = append(done, a)
	}
	return e.print(done, nil, func() {
		for a, row := range rows(e, done, "ID", "NAME", "DEVICES", "STATE") {
			row(a.ID.String(), orDash(a.Name), count(a.Devices), a.State)
		}
		for _, a := range done {
			for _, w := range a.Warnings {
				e.note("warning: network %s: %s", a.ID, w)
			}
		}
	})
}

// adoptAll creates the networks, each of them whole, and returns those that existed already.
func adoptAll(ctx context.Context, e *env, all []admin.Adopted, dryRun bool) (map[vl2.NetworkID]bool, error) {
	const devicesPerChange = 100_000 // unless one network has more
	existing := map[vl2.NetworkID]bool{}
	for len(all) > 0 {
		n, devices := 1, len(all[0].Devices)
		for ; n < len(all) && devices+len(all[n].Devices) <= devicesPerChange; n++ {
			devices += len(all[n].Devices)
		}
		ids, err := e.rootd().AdoptNetworks(ctx, &admin.NetworksAdoption{Networks: all[:n], DryRun: dryRun})
		if errors.Is(err, admin.ErrNotFound) {
			ids, err = adoptInSteps(ctx, e, all[:n], dryRun)
		}
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			existing[id] = true
		}
		all = all[n:]
	}
	return existing, nil
}

// adoptInSteps is [admin.Client.AdoptNetworks] for an older rootd, which lacks that route.
func adoptInSteps(ctx context.Context, e *env, all []admin.Adopted, dryRun bool) (existing []vl2.NetworkID, err error) {
	have, err := e.rootd().Networks(ctx)
	for i := 0; i < len(all) && err == nil; i++ {
		if slices.ContainsFunc(have, func(h admin.Network) bool { return h.ID == all[i].ID }) {
			existing = append(existing, all[i].ID)
		} else if !dryRun {
			err = all[i].Create(ctx, e.rootd())
		}
	}
	return existing, err
}

// runningIn returns the process ID of the zerotier-one that uses a home directory, 0 if none does on this machine.
func runningIn(dir string) int {
	pid := readNumber(filepath.Join(dir, ztPID))
	if name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); err != nil || !strings.HasPrefix(string(name), "zerotier") {
		return 0
	}
	return pid
}

// controllerOf returns the address of the controller of a directory. It also returns its identity, unless the cluster serves it already.
func controllerOf(ctx context.Context, e *env, dir string, all []admin.Adopted, o *networkAdoptOptions) (vl1.Address, *vl1.SecretIdentity, error) {
	known, err := e.rootd().Controllers(ctx)
	if err != nil {
		return 0, nil, err
	}
	path := filepath.Join(dir, datadir.FileSecret)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && len(all) > 0 {
		for i := range known {
			if known[i].Address == all[0].ID.Controller() {
				return known[i].Address, nil, nil
			}
		}
		return 0, nil, &userError{what: fmt.Sprintf("%s is missing: it is the identity of controller %s, without which no device accepts an answer", path, all[0].ID.Controller()), hint: "copy it there from the machine of the controller"}
	}
	if err != nil {
		return 0, nil, err
	}
	id, err := vl1.ParseSecretIdentity(strings.TrimSpace(string(text)))
	if err != nil {
		return 0, nil, &userError{what: "cannot use " + path, err: err, hint: "restore it from a backup"}
	}
	if slices.ContainsFunc(known, func(c admin.NetworkController) bool { return c.Identity == id.Identity.String() }) {
		return id.Address, nil, nil
	}
	if w, _, err := readWorld(filepath.Join(dir, datadir.FilePlanet)); err == nil && !o.force && hasRoot(w, id.Identity) {
		return 0, nil, &userError{
			what: fmt.Sprintf("%s is the controller and the root of its devices, and this cluster is another root: they would not find it", id.Address),
			hint: "make a cluster with that identity: rootctl init --identity " + dir + "; or give the devices the planet of this cluster, then use --force",
		}
	}
	return id.Address, id, nil
}

// takeController makes the cluster serve the identity of a controller.
func takeController(ctx context.Context, e *env, id *vl1.SecretIdentity, dryRun bool) error {
	c, err := e.rootd().AddController(ctx, &admin.NewController{Identity: id.SecretString(), DryRun: dryRun})
	if err != nil {
		return err
	}
	if dryRun {
		e.note("the cluster would take over the identity of controller %s", c.Address)
	} else {
		e.note("the cluster is controller %s now", c.Address)
	}
	if c.Problem != "" {
		e.note("warning: %s", c.Problem)
	}
	return nil
}

// readController reads the networks that a zerotier-one stored.
func readController(dir string) ([]admin.Adopted, error) {
	root := filepath.Join(dir, ztNetworks)
	files, err := os.ReadDir(root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &userError{what: "there are no networks in " + dir, hint: "name the home directory of the zerotier-one that is the controller, such as /var/lib/zerotier-one"}
	}
	if err != nil {
		return nil, err
	}
	var all []admin.Adopted
	for _, f := range files {
		text, ok := strings.CutSuffix(f.Name(), ".json")
		id, err := vl2.ParseNetworkID(text)
		if !ok || err != nil {
			continue
		}
		m, err := readRecord(filepath.Join(root, f.Name()))
		if err != nil {
			return nil, err
		}
		if err := controllerapi.CheckRules(m); err != nil {
			const hint = "correct it in a copy of the directory, and adopt the copy"
			return nil, &userError{what: filepath.Join(root, f.Name()), err: err, hint: hint}
		}
		n := adoptNetwork(id, m)
		if err := readDevices(&n, filepath.Join(root, text, "member")); err != nil {
			return nil, err
		}
		all = append(all, n)
	}
	return all, nil
}

func readRecord(path string) (map[string]any, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	var m map[string]any
	if err := d.Decode(&m); err != nil {
		return nil, &userError{what: path + " is damaged", err: err, hint: "restore the file from a backup, or remove it to continue without it"}
	}
	return m, nil
}

// adoptNetwork reads the record of a network as the API for front ends does, and reports what rootd cannot take over.
func adoptNetwork(id vl2.NetworkID, m map[string]any) admin.Adopted {
	n := admin.Adopted{Change: *controllerapi.ReadNetwork(m, nil)}
	n.ID = id
	for _, what := range controllerapi.NetworkExcess(m) {
		n.Warnings = append(n.Warnings, "too large, so it is cut: "+what)
	}
	for _, part := range []struct {
		key, what string
		taken     int
	}{
		{"routes", "routes", len(n.Routes)},
		{"ipAssignmentPools", "address pools", len(n.Pools)},
		{"rules", "rules", len(n.Rules)},
		{"tags", "tags", len(n.Tags)},
		{"capabilities", "capabilities", len(n.Capabilities)},
	} {
		if all, _ := m[part.key].([]any); part.taken < len(all) {
			n.Warnings = append(n.Warnings, fmt.Sprintf("%d of %d %s left out: they are not valid", len(all)-part.taken, len(all), part.what))
		}
	}
	return n
}

// readDevices reads the devices of a network. There may be none.
func readDevices(n *admin.Adopted, dir string) error {
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	held, waiting := map[netip.Addr]vl1.Address{}, 0
	for _, f := range files {
		text, ok := strings.CutSuffix(f.Name(), ".json")
		a, err := vl1.ParseAddress(strings.ToLower(text))
		if !ok || err != nil {
			continue
		}
		m, err := readRecord(filepath.Join(dir, f.Name()))
		if err != nil {
			return err
		}
		d := *controllerapi.ReadDevice(m, nil)
		d.Address, d.Identity = a, loose.String(m["identity"], "")
		if !d.Authorized && d.Name == "" && len(d.Addresses) == 0 {
			// The device sends its requests to the old machine for up to four minutes. With its identity, the cluster can reach it as soon as it is
			// authorized.
			if waiting++; d.Identity != "" && waiting <= network.MaxWaiting {
				n.Devices = append(n.Devices, admin.DeviceChange{Address: a, Identity: d.Identity, Waiting: true})
			}
			continue
		}
		for _, what := range controllerapi.DeviceExcess(m) {
			n.Warnings = append(n.Warnings, fmt.Sprintf("device %s: too large, so it is cut: %s", a, what))
		}
		if d.Identity != "" {
			d.Mark(&d.Identity)
		}
		d.Addresses = slices.DeleteFunc(d.Addresses, func(ip netip.Addr) bool {
			other, taken := held[ip]
			if taken {
				n.Warnings = append(n.Warnings, fmt.Sprintf("devices %s and %s both have %s: %s gets another address", other, a, ip, a))
			} else {
				held[ip] = a
			}
			return taken
		})
		n.Devices = append(n.Devices, d)
	}
	if waiting > network.MaxWaiting {
		n.Warnings = append(n.Warnings, fmt.Sprintf("%d devices wait for authorization; only the first %d are listed here", waiting, network.MaxWaiting))
	}
	return nil
}

func newNetworkController(e *env) *cobra.Command {
	return group("controller", "List and remove the controller identities that the cluster serves",
		"The ID of a network begins with the address of its controller. That is the root itself, or a zerotier-one whose identity and networks were taken over: rootctl network adopt.",
		newNetworkControllerList(e), newNetworkControllerRemove(e))
}

func newNetworkControllerList(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the controllers",
		Example: "  rootctl network controller list\n  rootctl network controller list -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := e.rootd().Controllers(cmd.Context())
			return e.print(all, err, func() { e.showControllers(all) })
		},
	}
}

func (e *env) showControllers(all []admin.NetworkController) {
	for c, row := range rows(e, all, "ADDRESS", "IDENTITY", "NETWORKS", "SINCE") {
		whose, since := "taken over", stamp(c.Added)
		if c.Root {
			whose, since = "the root's", "-"
		}
		row(c.Address.String(), whose, count(c.Networks), since)
	}
	for i := range all {
		if p := all[i].Problem; p != "" {
			e.note("warning: the networks of %s are not served: %s", all[i].Address, p)
		}
	}
}

func newNetworkControllerRemove(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "remove ADDRESS",
		Short: "Remove a controller that has no networks",
		Long: "remove makes the cluster forget the identity of a controller that was taken over. Delete its networks first. " +
			"Keep identity.secret if you may need its network IDs again.",
		Example: "  rootctl network controller remove 8056c2e21c",
		RunE: func(cmd *cobra.Command, args []string) error {
			a, err := vl1.ParseAddress(args[0])
			if err != nil {
				return &userError{err: err, usage: true}
			}
			c, err := e.rootd().RemoveController(cmd.Context(), a)
			return e.print(c, err, func() { e.printf("removed controller %s\n", c.Address) })
		},
	}
}
