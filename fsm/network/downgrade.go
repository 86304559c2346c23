package network

import "slices"

// instructions are all fields that need feature level 4.
const instructions = ^Fields(1<<firstInstruction - 1)

// Downgrade returns a change without instructions that has the same effect as c on this Set. If it depends on the network, it applies
// only to the present revision.
func (s *Set) Downgrade(c *Change) Change {
	n := &Network{ID: c.To.ID}
	if e, ok := s.Network(c.To.ID); ok {
		n = e.Network
	}
	plain := Change{Op: c.Op, Set: c.Set &^ instructions, To: *n.With(c)}
	if c.Set&NetworkAssignParts != 0 {
		plain.Set |= NetworkAssign
	}
	if c.Set&(NetworkTraceTarget|NetworkTraceLevel) != 0 {
		plain.Set |= NetworkTrace
	}
	if c.Set&NetworkExtraPatch != 0 {
		plain.Set |= NetworkExtra
	}
	if c.Op == NetworkSet && c.Set&instructions&^(NetworkUniqueName|NetworkKeepMeaning) != 0 {
		plain.Set |= NetworkRevision
	}
	return plain
}

// DowngradeDevices returns changes without instructions that give the devices of this Set the same settings as cs.
func (s *Set) DowngradeDevices(cs DeviceChanges) DeviceChanges {
	plain := slices.Clone(cs)
	for i := range plain {
		c := &plain[i]
		if c.Set&DeviceExtraPatch != 0 {
			var stored []byte
			if d, ok := s.Device(c.To.Network, c.To.Address); ok {
				stored = d.Extra
			}
			c.Set, c.To.Extra = c.Set|DeviceExtra, patchExtra(stored, c.To.Extra)
		}
		if n, ok := s.Network(c.To.Network); ok && n.Public && c.Set&DeviceKeepAccess != 0 {
			if d, known := s.Device(n.ID, c.To.Address); !known || d.Pending() {
				c.Set, c.To.Authorized = c.Set|DeviceAuthorized, true
			}
		}
		c.Set &^= instructions
	}
	return plain
}

// PatchesExtra reports whether a change depends on the stored fields of other programs.
func (cs DeviceChanges) PatchesExtra() bool {
	return slices.ContainsFunc(cs, func(c DeviceChange) bool { return c.Set&DeviceExtraPatch != 0 })
}
