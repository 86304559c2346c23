package network

import "slices"

// ShutOut reports whether an operator has taken the device's access, or has refused it.
func (d *Device) ShutOut() bool {
	return !d.Authorized && (d.AuthorizedAt != 0 || d.DeauthorizedAt != 0)
}

// Barred reports whether only an operator can let the device in. After its access has ended, an invitation or a sign-in can, too.
func (d *Device) Barred() bool { return d.ShutOut() && !d.Lapsed }

// HasAccess reports whether the device is authorized at a time, in ms. The log learns of an end a moment later, and only with a quorum.
func (d *Device) HasAccess(now int64) bool { return d.Authorized && (d.Until == 0 || now < d.Until) }

// Passing reports whether the device is in the network only for a time, or has some of its rights only for a time.
func (d *Device) Passing() bool {
	lends := func(g Grant) bool { return (g.Until != 0 || g.Ephemeral) && g.HasRights() }
	return d.Until != 0 || d.Lapsed || d.Ephemeral && !d.Barred() || slices.ContainsFunc(d.Grants, lends)
}

// settleEnd makes the end of the access fit a change that has set some fields. An end belongs to one authorization.
func (d *Device) settleEnd(set Fields, wasAuthorized bool) {
	if !d.Authorized || !wasAuthorized && set&DeviceUntil == 0 {
		d.Until = 0
	}
	if d.Authorized || set&DeviceRefuse != 0 {
		d.Lapsed = false
	}
}

// Check returns why the log would refuse the settings of a device, whatever the other devices have.
func (d *Device) Check() error { return d.check() }
