package netadmin

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/lastseen"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// watchedIndex has the watched devices of one state. It follows the changes, because finding them again takes a pass over all devices.
type watchedIndex struct {
	mu      sync.Mutex // guards the following
	set     *network.Set
	devices []found // is replaced, and never changed
}

// watchedDevices returns the watched devices that have connected at least once, by network and address. Callers must not change the list.
func (svc *Service) watchedDevices() []found {
	index := &svc.watched
	index.mu.Lock()
	defer index.mu.Unlock()
	if nets := svc.networks(); nets != index.set {
		index.set, index.devices = nets, watchedAfter(index.devices, index.set, nets)
	}
	return index.devices
}

// watchedAfter returns the watched devices of a state, given those of an earlier one.
func watchedAfter(watched []found, old, nets *network.Set) (next []found) {
	consider := func(id vl2.NetworkID, d *network.Device) {
		if n, ok := nets.Network(id); ok && d != nil && isRemembered(d) && n.WatchOf(d) > 0 {
			next = append(next, found{n, d})
		}
	}
	for _, f := range watched {
		d, _ := nets.Device(f.in.ID, f.d.Address)
		consider(f.in.ID, d)
	}
	for was, n := range nets.ChangedNetworks(old) {
		if n != nil && (was == nil || !slices.Equal(was.Watches, n.Watches)) {
			for d := range nets.Devices(n.ID) {
				if isRemembered(d) && n.WatchOf(d) > 0 {
					next = append(next, found{n, d})
				}
			}
		}
	}
	if old != nil {
		for d := range nets.ChangedDevices(old.Changed()) {
			consider(d.Network, d)
		}
	}
	slices.SortFunc(next, func(a, b found) int {
		return cmp.Or(cmp.Compare(a.in.ID, b.in.ID), cmp.Compare(a.d.Address, b.d.Address))
	})
	return slices.Compact(next)
}

// WatchedDevice is a watched device, and whether it is reported as offline.
type WatchedDevice struct {
	Network   vl2.NetworkID
	Address   vl1.Address
	Name      string
	IsOffline bool
}

// WatchedDevices returns the watched devices, by network and address. All members return the same.
func (svc *Service) WatchedDevices() (all []WatchedDevice) {
	state := svc.view.State()
	for _, f := range svc.watchedDevices() {
		logged := lastseen.Read(state.Records, keyOf(f.d))
		all = append(all, WatchedDevice{f.in.ID, f.d.Address, f.d.Name, logged.HasActiveAlert()})
	}
	return all
}

// offlineProblems returns one problem for each network with watched devices that are offline.
func (svc *Service) offlineProblems() (all []problem.Problem) {
	const mostNamed = 5
	if svc.holdsAlerts.Load() {
		all = append(all, problem.DevicesUnheard.New("", "the devices of several sites fell silent together, so watched devices are not "+
			"reported as offline: check the internet connection and the firewall of the servers"))
	}
	offline := slices.DeleteFunc(svc.WatchedDevices(), func(d WatchedDevice) bool { return !d.IsOffline })
	for len(offline) > 0 {
		id, count := offline[0].Network, 0
		var named []string
		for ; count < len(offline) && offline[count].Network == id; count++ {
			if d := offline[count]; count < mostNamed {
				named = append(named, input.Clip(cmp.Or(d.Name, d.Address.String())))
			}
		}
		offline = offline[count:]
		list, name := human.ListOf(named, count), id.String()
		if n, exists := svc.view.State().Networks.Network(id); exists {
			name = cmp.Or(n.Name, name)
		}
		all = append(all, problem.DeviceOffline.Newf(id.String(), "offline in network %s: %s", name, list))
	}
	return all
}

func watchesToLog(all []admin.TagWatch, n *network.Network) error {
	n.Watches = each(all, func(w admin.TagWatch) network.Watch { return network.Watch{Tag: vl2.Tag(w.Tag), Seconds: w.Seconds} })
	return nil
}

func watchesFromLog(n *network.Network) (all []admin.TagWatch) {
	for _, w := range n.Watches {
		all = append(all, admin.TagWatch{Tag: admin.DeviceTag(w.Tag), Seconds: w.Seconds})
	}
	return all
}

func sameWatchedTag(a, b admin.TagWatch) bool { return a.Tag == b.Tag }

func wholeSeconds(d time.Duration) uint32 { return uint32(d / time.Second) }
