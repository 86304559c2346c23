package network

// ShutOut reports whether an operator has taken the device's access, or has refused it.
func (d *Device) ShutOut() bool {
	return !d.Authorized && (d.AuthorizedAt != 0 || d.DeauthorizedAt != 0)
}

// Check returns why the log would refuse the settings of a device, whatever the other devices have.
func (d *Device) Check() error { return d.check() }
