package adopt

import (
	"cmp"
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
	"github.com/rootd/rootd/transport/vl2/loose"
)

// storedDevice is a device of a network, with its record.
type storedDevice struct {
	admin.DeviceChange
	record map[string]any
}

// time returns a time of the record in ms, 0 if there is none.
func (d *storedDevice) time(key string) uint64 { return loose.Uint(d.record[key], 0) }

// neverDecided reports whether the record shows that the device was neither authorized nor shut out.
func (d *storedDevice) neverDecided() bool {
	return !d.Authorized && d.record["lastAuthorizedTime"] != nil && d.time("lastAuthorizedTime") == 0 && d.time("lastDeauthorizedTime") == 0
}

// onlyWaits reports whether the record has nothing but the request to join.
func (d *storedDevice) onlyWaits() bool {
	hasLists := len(d.Addresses)+len(d.Tags)+len(d.Capabilities) > 0
	hasSettings := hasLists || d.Name != "" || d.Bridge || d.NoAutoAssign
	return !d.Authorized && !hasSettings && d.time("lastDeauthorizedTime") == 0
}

// readDevices reads the devices of a network. There may be none.
func (h Home) readDevices(n *admin.Adopted, dir string) error {
	all, err := readDeviceRecords(n, dir)
	if err != nil {
		return err
	}
	settleAddresses(n, all, h.signsOfLife)
	waiting := 0
	for _, d := range all {
		if d.Identity != "" {
			d.Mark(&d.Identity)
		}
		switch {
		case d.record == nil:
			// The device sends its requests to the old machine for up to four minutes. With its identity, the cluster can reach it
			// as soon as it is authorized.
			if waiting++; d.Identity != "" && waiting <= network.MaxWaiting {
				n.Devices = append(n.Devices, admin.DeviceChange{Address: d.Address, Identity: d.Identity, Waiting: true})
			}
			continue
		case d.neverDecided() && n.Public:
			d.Authorized = true // the old controller would do that at its first request
			d.Mark(&d.Authorized)
		case d.neverDecided():
			d.Set = slices.DeleteFunc(d.Set, func(name string) bool { return name == "authorized" }) // it is prepared, and not shut out
		}
		n.Devices = append(n.Devices, d.DeviceChange)
	}
	if waiting > network.MaxWaiting {
		warn(n, "%d devices wait for authorization; only the first %d are listed here", waiting, network.MaxWaiting)
	}
	warnOfDevices(n, all)
	return nil
}

// readDeviceRecords returns the devices in a directory, ascending by address. Those that only wait have no record.
func readDeviceRecords(n *admin.Adopted, dir string) (all []*storedDevice, err error) {
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	read := map[vl1.Address]string{}
	for _, f := range slices.Backward(files) { // lower case first: the controller writes that name when the device asks
		text, ok := strings.CutSuffix(f.Name(), ".json")
		a, err := vl1.ParseAddress(strings.ToLower(text))
		if !ok || err != nil {
			continue
		}
		if other, twice := read[a]; twice {
			warn(n, "device %s has two files: %s is left out, %s counts", a, f.Name(), other)
			continue
		}
		m, err := readRecord(filepath.Join(dir, f.Name()))
		if err != nil {
			return nil, err
		}
		d := &storedDevice{*controllerapi.ReadDevice(m, nil), m}
		if d.Address, d.Identity = a, loose.String(m["identity"], ""); d.onlyWaits() {
			d.record = nil
		} else {
			warnOfDevice(n, d)
		}
		read[a], all = f.Name(), append(all, d)
	}
	slices.SortFunc(all, func(a, b *storedDevice) int { return cmp.Compare(a.Address, b.Address) })
	return all, nil
}

// settleAddresses leaves each IP address with one device. ZeroTier's controller lets several have it, such as a server and its successor.
func settleAddresses(n *admin.Adopted, all []*storedDevice, signsOfLife func(*storedDevice) []uint64) {
	holder := map[netip.Addr]*storedDevice{}
	for _, d := range all {
		for _, ip := range d.Addresses {
			if other := holder[ip]; other == nil || slices.Compare(signsOfLife(d), signsOfLife(other)) > 0 {
				holder[ip] = d
			}
		}
	}
	for _, d := range all {
		d.Addresses = slices.DeleteFunc(d.Addresses, func(ip netip.Addr) bool {
			keeper := holder[ip]
			if keeper != d {
				warn(n, "devices %s and %s both have %s: %s", keeper.Address, d.Address, ip, addressOutcome(keeper, d))
			}
			return keeper != d
		})
	}
}

// signsOfLife returns numbers that are larger for a device in use than for a retired one, the most reliable first.
func (h Home) signsOfLife(d *storedDevice) []uint64 {
	metLately := h.has(filepath.Join(dirPeers, d.Address.String()+".peer")) // zerotier-one removes the file after 30 days
	return []uint64{
		loose.Uint(d.Authorized, 0), loose.Uint(metLately, 0), loose.Uint(d.Identity != "", 0),
		d.time("lastAuthorizedTime"), d.time("creationTime"),
	}
}

func addressOutcome(keeper, loser *storedDevice) string {
	if !loser.Authorized {
		return fmt.Sprintf("%s keeps it, %s is not authorized", keeper.Address, loser.Address)
	}
	return fmt.Sprintf("%s keeps it, and %s, which is authorized too, loses it; rootctl network device set --address changes that",
		keeper.Address, loser.Address)
}
