package takeover

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/controllerapi"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/loose"
)

// HasNetworks reports whether the zerotier-one has the directory of a controller.
func (h Home) HasNetworks() bool { return h.has(dirNetworks) }

// Networks reads the networks that the controller stored.
func (h Home) Networks() ([]admin.Adopted, error) {
	root := h.path(dirNetworks)
	files, err := os.ReadDir(root)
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
			return nil, rulesError{fmt.Errorf("%s: %w", filepath.Join(root, f.Name()), err)}
		}
		n := adoptNetwork(id, m)
		if err := readDevices(&n, filepath.Join(root, text, "member")); err != nil {
			return nil, err
		}
		all = append(all, n)
	}
	return all, nil
}

// damagedError is the error for a record that is not valid JSON.
type damagedError struct{ error }

func (damagedError) Hint() string {
	return "restore the file from a backup, or remove it to continue without it"
}

// rulesError is the error for a network whose rules would change their meaning here.
type rulesError struct{ error }

func (rulesError) Hint() string {
	return "correct it in a copy of the directory, and take over the copy"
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
		return nil, damagedError{fmt.Errorf("%s is damaged: %w", path, err)}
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
			n.Warnings = append(n.Warnings,
				fmt.Sprintf("%d of %d %s left out: they are not valid", len(all)-part.taken, len(all), part.what))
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
			// The device sends its requests to the old machine for up to four minutes. With its identity, the cluster can reach it
			// as soon as it is authorized.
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
		n.Warnings = append(n.Warnings,
			fmt.Sprintf("%d devices wait for authorization; only the first %d are listed here", waiting, network.MaxWaiting))
	}
	return nil
}
