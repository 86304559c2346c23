// Package judge decides whether devices got what rootd promises them. It reads no clock and sends nothing.
//
// A [World] holds what is broken, and gives what must work anyway. A [Probe] turns answers into outages. A [Step] holds the figures of one
// change of the world, and [Step.Violations] applies the rules to them.
package judge

// World is the state of all machines, by their names.
type World struct {
	Members map[string]*Member
	Devices map[string]*Device
	cuts    map[[2]string]bool
}

// Member is the state of a member.
type Member struct {
	Cluster          string
	Down             bool // killed, paused or unplugged
	Closed4, Closed6 bool // the UDP port for clients
}

// Device is the state of a device.
type Device struct {
	Roots      []string // the clusters in its planet
	Controller string   // the cluster of its network
	IPv4, IPv6 bool     // which families work
	NoUDP      bool
	Relay      string // the member that is its TCP relay; "": none
	Down       bool   // stopped or asleep
	ShutOut    bool
}

// Cut loses all packets between two machines, or ends that.
func (w *World) Cut(a, b string, cut bool) {
	if w.cuts == nil {
		w.cuts = map[[2]string]bool{}
	}
	for _, link := range [][2]string{{a, b}, {b, a}} {
		if cut {
			w.cuts[link] = true
		} else {
			delete(w.cuts, link) // each packet looks here, and an empty map answers at once
		}
	}
}

// IsCut reports whether the packets between two machines are lost.
func (w *World) IsCut(a, b string) bool { return w.cuts[[2]string{a, b}] }

// MustReach reports whether two devices must reach each other: both are in, and they can reach the same living member, or two members that
// hear each other.
func (w *World) MustReach(a, b string) bool {
	if w.Devices[a].ShutOut || w.Devices[b].ShutOut {
		return false
	}
	for _, first := range w.roots(a) {
		for _, second := range w.roots(b) {
			if !w.IsCut(first, second) {
				return true
			}
		}
	}
	return false
}

// HearsController reports whether a device can reach a living member of the cluster that controls its network.
func (w *World) HearsController(device string) bool {
	for name, m := range w.Members {
		if m.Cluster == w.Devices[device].Controller && w.reaches(device, name) {
			return true
		}
	}
	return false
}

// MustResolve reports whether a device must get answers from the DNS of its network.
func (w *World) MustResolve(device string) bool {
	return !w.Devices[device].ShutOut && w.HearsController(device)
}

// MustNotReach reports whether one of two devices is shut out, and the other can learn that.
func (w *World) MustNotReach(a, b string) bool {
	if w.Devices[a].Down || w.Devices[b].Down {
		return false
	}
	return w.Devices[a].ShutOut && w.HearsController(b) || w.Devices[b].ShutOut && w.HearsController(a)
}

// LacksRelay reports whether a device has no UDP, and cannot connect to its TCP relay. It then sends no data at all.
func (w *World) LacksRelay(device string) bool {
	d := w.Devices[device]
	return d.NoUDP && (d.Relay == "" || !w.reaches(device, d.Relay))
}

// roots returns the members in a device's planet that it can reach.
func (w *World) roots(device string) (names []string) {
	for _, cluster := range w.Devices[device].Roots {
		for name, m := range w.Members {
			if m.Cluster == cluster && w.reaches(device, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

func (w *World) reaches(device, member string) bool {
	d, m := w.Devices[device], w.Members[member]
	if d.Down || m.Down || w.IsCut(device, member) {
		return false
	}
	if d.NoUDP {
		return d.IPv4 && d.Relay == member
	}
	return d.IPv4 && !m.Closed4 || d.IPv6 && !m.Closed6
}
