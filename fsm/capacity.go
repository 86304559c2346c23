package fsm

import "github.com/rootd/rootd/transport/vl1"

// CapacityLevel is the feature level from which limits follow the memory of the members, and a full cluster keeps room for its own devices.
const CapacityLevel = 6

const defaultMaxPeers = 50_000_000

// The memory that a default limit reserves for each device, in bytes. It is several times the cost of the device, because the limits
// share the memory with each other, with snapshots, and with the garbage of the heap.
const (
	memoryPerPeer         = 1 << 10
	memoryPerPublicDevice = 64 << 10
)

// publicDevicesOtherwise is the default limit of a public network if no member knows its memory.
const publicDevicesOtherwise = 100_000

// IsOwn reports whether a device is the cluster's: a network authorizes it, an access rule allows it, or it is a root or a controller.
func (s *State) IsOwn(a vl1.Address) bool {
	rule, hasRule := s.Access.Rule(a)
	if hasRule && rule.Verdict == AccessAllow {
		return true
	}
	return s.Networks.Authorizes(a) || s.isRootOrController(a)
}

// PeerLimit returns how many peers the cluster should remember. memory is that of its smallest member in bytes, or 0 if it is unknown.
//
// Members apply this limit before they propose a peer. The state machine enforces only [Settings.MaxPeers], so its result does not
// depend on the memory of the machine that runs it.
func (s *State) PeerLimit(memory uint64) int {
	if memory == 0 || s.Feature() < CapacityLevel || s.Settings.ExplicitValue("max_peers") != "" {
		return s.Settings.MaxPeers
	}
	return int(min(memory/memoryPerPeer, uint64(s.Settings.MaxPeers)))
}

// HasRoomFor reports whether a new peer fits under a limit. The cluster's own devices always fit.
func (s *State) HasRoomFor(a vl1.Address, limit int) bool {
	return s.Peers < limit || s.Feature() >= CapacityLevel && s.IsOwn(a)
}

// PublicDeviceLimit returns the number of devices at which a public network stops admitting new ones. memory is as for [State.PeerLimit].
func (s *State) PublicDeviceLimit(memory uint64) int {
	switch {
	case s.Feature() < CapacityLevel:
		return mostDevices
	case s.Settings.MaxPublicDevices != 0:
		return s.Settings.MaxPublicDevices
	case memory == 0:
		return publicDevicesOtherwise
	}
	return int(min(memory/memoryPerPublicDevice, mostDevices))
}

// mostDevices is the highest value of a limit of devices.
const mostDevices = 1_000_000_000

// restoreLimit returns how many peers an archive with some settings may have. Own devices can exceed a low max_peers, and their backup must
// still restore.
func (s *State) restoreLimit(settings *Settings) int {
	if s.Feature() < CapacityLevel {
		return settings.MaxPeers
	}
	return max(settings.MaxPeers, defaultMaxPeers)
}
