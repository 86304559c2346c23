package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// deviceData is the page of a device in a network.
type deviceData struct {
	networkData
	Device  *admin.Device
	Relayed string      // see [relayedText]
	Peer    *admin.Peer // nil: the root does not know it, or the session may not see it
}

// Title returns the name of the device.
func (d *deviceData) Title() string { return cmp.Or(d.Device.Name, d.Device.Address.String()) }

// networkDevice is the page of a device in a network: its connection, its settings, and why it has access.
func networkDevice() *page {
	return &page{
		path: "/networks/{id}/devices/{address}", template: "device.html", tab: "/devices", show: showDevice,
		manual: "networks.md#manage-devices",
		do: map[string]action{
			"save":      {networks, onDevice(saveDevice)},
			"authorize": {networks, onDevice(authorizeFor)}, "shut-out": {networks, onDevice(shutOutDevice)},
		},
	}
}

// device returns the device in the URL.
func (q *request) device(n *admin.Network) (*admin.Device, error) {
	if a, err := vl1.ParseAddress(q.PathValue("address")); err == nil {
		found, err := q.FindDevices(q.Context(), &admin.DeviceQuery{Network: n.ID, Search: a.String()})
		if err != nil {
			return nil, err
		}
		if len(found.Devices) == 1 {
			return &found.Devices[0].Device, nil
		}
	}
	why := fmt.Sprintf("there is no device %s in network %s", q.PathValue("address"), n.Name)
	return nil, &admin.Error{Status: http.StatusNotFound, Why: why}
}

func showDevice(q *request) (any, error) {
	n, err := q.network()
	if err != nil {
		return nil, err
	}
	device, err := q.device(n)
	if err != nil {
		return nil, err
	}
	d := &deviceData{networkData: networkData{Network: n}, Device: device, Relayed: relayedText(q.relayed(), device)}
	if q.session.rights.Limited() {
		return d, nil
	}
	d.Peer, err = q.Peer(q.Context(), device.Address)
	if errors.Is(err, admin.ErrNotFound) {
		return d, nil
	}
	return d, err
}

// onDevice gives an action the network and the device of the page.
func onDevice(run func(*request, *admin.Network, *admin.Device) (string, error)) func(*request) (string, error) {
	return inNetwork(func(q *request, n *admin.Network) (string, error) {
		d, err := q.device(n)
		if err != nil {
			return "", err
		}
		return run(q, n, d)
	})
}

func authorizeFor(q *request, n *admin.Network, d *admin.Device) (string, error) {
	seconds, err := readAccessEnd(q.PostForm, "for")
	if err != nil {
		return "", badInput(err)
	}
	c := admin.DeviceChange{Address: d.Address, ForSeconds: seconds}
	authorize(&c)
	if seconds != 0 || !d.Until.IsZero() { // older members refuse this setting
		c.Mark(&c.ForSeconds)
	}
	done := d.Address.String() + " authorized"
	if seconds != 0 {
		done += " for " + duration(seconds)
	}
	return q.saveDevices(&admin.DeviceChanges{Network: n.ID, Devices: []admin.DeviceChange{c}}, done)
}

func shutOutDevice(q *request, n *admin.Network, d *admin.Device) (string, error) {
	c := admin.DeviceChange{Address: d.Address}
	block(&c)
	return q.saveDevices(&admin.DeviceChanges{Network: n.ID, Devices: []admin.DeviceChange{c}}, d.Address.String()+" blocked")
}

func saveDevice(q *request, n *admin.Network, d *admin.Device) (string, error) {
	f := q.PostForm
	// The form has all settings. Without the revision, a page that was open for long would undo later changes, such as a deauthorization.
	c := admin.DeviceChange{Address: d.Address, Owner: admin.ParseOwner(f.Get("owner"))}
	c.Revision, _ = strconv.ParseUint(f.Get("revision"), 10, 64) // 0: any
	c.Mark(&c.Name, &c.Bridge, &c.NoAutoAssign, &c.Addresses, &c.Tags, &c.Capabilities)
	c.Name, c.Note = strings.TrimSpace(f.Get("name")), strings.TrimSpace(f.Get("note"))
	c.Authorized, c.Bridge, c.NoAutoAssign = f.Has("authorized"), f.Has("bridge"), !f.Has("auto")
	var addressesErr, tagsErr, capabilitiesErr, watchErr error
	c.Addresses, addressesErr = admin.ReadAll(admin.SplitWords(f.Get("addresses")), admin.ParseIP)
	c.Tags, tagsErr = readTags(n, f, "tags")
	c.Capabilities, capabilitiesErr = admin.ReadAll(admin.SplitWords(f.Get("capabilities")), n.ParseCapability)
	c.WatchSeconds, watchErr = readSeconds(f, "watch")
	if err := errors.Join(inField("addresses", addressesErr), tagsErr, inField("capabilities", capabilitiesErr), watchErr); err != nil {
		return "", badInput(err)
	}
	if c.Authorized != d.Authorized { // naming a device that is out does not revoke it again
		c.Mark(&c.Authorized)
	}
	if f.Has("owner") && c.Owner != d.Owner {
		c.Mark(&c.Owner)
	}
	if f.Has("note") && c.Note != d.Note {
		c.Mark(&c.Note)
	}
	if f.Has("watch") && c.WatchSeconds != d.WatchSeconds {
		c.Mark(&c.WatchSeconds)
	}
	done := "Settings of " + cmp.Or(c.Name, d.Address.String()) + " saved"
	return q.saveDevices(&admin.DeviceChanges{Network: n.ID, Devices: []admin.DeviceChange{c}}, done)
}
