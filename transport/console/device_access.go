package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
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

// networkDevice is the page of a device in a network: why it is in and until when, its connection, and its settings.
func networkDevice() *page {
	return &page{
		path: "/networks/{id}/devices/{address}", template: "device.html", tab: "/devices", show: showDevice,
		do: map[string]action{
			"save": {networks, inNetwork(saveDevice)}, "give": {networks, onDevice(giveDevice)},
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
	seconds, err := admin.ParseSeconds(q.PostForm.Get("for"))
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
		done += " for " + strings.TrimSpace(q.PostForm.Get("for"))
	}
	return q.saveDevices(&admin.DeviceChanges{Network: n.ID, Devices: []admin.DeviceChange{c}}, done)
}

func shutOutDevice(q *request, n *admin.Network, d *admin.Device) (string, error) {
	c := admin.DeviceChange{Address: d.Address}
	c.Mark(&c.Authorized)
	return q.saveDevices(&admin.DeviceChanges{Network: n.ID, Devices: []admin.DeviceChange{c}}, d.Address.String()+" shut out")
}

func giveDevice(q *request, n *admin.Network, d *admin.Device) (string, error) {
	source, err := optional[admin.DeviceOwners](q)
	if err != nil {
		return "", err
	}
	give := &admin.DeviceOwner{Network: n.ID, Device: d.Address, Owner: strings.TrimSpace(q.PostForm.Get("owner"))}
	if err := q.check(give); err != nil {
		return "", err
	}
	given, err := source.GiveDevice(q.recordedAs("give device: "+give.Detail()), give)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s belongs to %s", d.Address, cmp.Or(given.Owner, "nobody")), nil
}
