package netadmin

import (
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
)

// deviceSetting connects one setting of a device in the admin API with its field in the log.
type deviceSetting struct {
	name    string // in [admin.DeviceChange.Set]
	field   network.Fields
	toLog   func(*admin.DeviceSettings, *network.Device)
	fromLog func(*network.Device, *admin.DeviceSettings)
}

// Short names for the table.
type (
	deviceInAPI = *admin.DeviceSettings
	deviceInLog = *network.Device
)

// plainDeviceSettings has a row for each setting with one form in the API and the log. [logDevice] converts the others.
var plainDeviceSettings = []deviceSetting{
	copied(network.DeviceName, func(a deviceInAPI, d deviceInLog) (*string, *string) { return &a.Name, &d.Name }),
	copied(network.DeviceAuthorized, func(a deviceInAPI, d deviceInLog) (*bool, *bool) { return &a.Authorized, &d.Authorized }),
	copied(network.DeviceBridge, func(a deviceInAPI, d deviceInLog) (*bool, *bool) { return &a.Bridge, &d.Bridge }),
	copied(network.DeviceNoAutoAssign, func(a deviceInAPI, d deviceInLog) (*bool, *bool) { return &a.NoAutoAssign, &d.NoAutoAssign }),
	copied(network.DeviceAddresses, func(a deviceInAPI, d deviceInLog) (*[]netip.Addr, *[]netip.Addr) { return &a.Addresses, &d.Addresses }),
	copied(network.DeviceCapabilities, func(a deviceInAPI, d deviceInLog) (*[]uint32, *[]uint32) { return &a.Capabilities, &d.Capabilities }),
	copied(network.DeviceNote, func(a deviceInAPI, d deviceInLog) (*string, *string) { return &a.Note, &d.Note }),
	copied(network.DeviceWatch, func(a deviceInAPI, d deviceInLog) (*uint32, *uint32) { return &a.WatchSeconds, &d.WatchSeconds }),
	copied(network.DeviceShared, func(a deviceInAPI, d deviceInLog) (*[]netip.Addr, *[]netip.Addr) {
		return &a.SharedAddresses, &d.Shared
	}),
}

func copied[T any](field network.Fields, both func(deviceInAPI, deviceInLog) (*T, *T)) deviceSetting {
	var named admin.DeviceChange
	api, _ := both(&named.DeviceSettings, new(network.Device))
	named.Mark(api)
	return deviceSetting{
		name: named.Set[0], field: field,
		toLog:   func(a deviceInAPI, d deviceInLog) { from, to := both(a, d); *to = *from },
		fromLog: func(d deviceInLog, a deviceInAPI) { to, from := both(a, d); *to = *from },
	}
}

// deviceSettings maps the names in [admin.DeviceChange.Set] to fields of the log.
var deviceSettings = func() map[string]network.Fields {
	byName := map[string]network.Fields{}
	for _, s := range plainDeviceSettings {
		byName[s.name] = s.field
	}
	var d admin.DeviceChange
	for setting, field := range map[any]network.Fields{
		&d.Tags: network.DeviceTags, &d.Identity: network.DeviceKey, &d.ForSeconds: network.DeviceUntil,
		&d.Extra: network.DeviceExtra, &d.ExtraPatch: network.DeviceExtraPatch,
	} {
		d.Mark(setting)
		byName[d.Set[len(d.Set)-1]] = field
	}
	return byName
}()

// describeDeviceSettings converts the settings of a device for the admin API.
func describeDeviceSettings(d *network.Device) admin.DeviceSettings {
	a := admin.DeviceSettings{Tags: make([]admin.DeviceTag, len(d.Tags)), Extra: d.Extra}
	for _, s := range plainDeviceSettings {
		s.fromLog(d, &a)
	}
	for i, t := range d.Tags {
		a.Tags[i] = admin.DeviceTag(t)
	}
	a.Addresses, a.Capabilities = orEmpty(a.Addresses), orEmpty(a.Capabilities)
	return a
}

// omitUnusedFields removes empty fields from a change while the cluster's feature level lacks them. Forms and files
// send all settings, and must work during an upgrade.
func omitUnusedFields(state *fsm.State, c *network.DeviceChange) {
	if state.Feature() < network.InventoryLevel && c.To.Note == "" && c.To.WatchSeconds == 0 {
		c.Set &^= network.DeviceNote | network.DeviceWatch
	}
	if state.Feature() < network.SharedLevel && len(c.To.Shared) == 0 {
		c.Set &^= network.DeviceShared
	}
}
