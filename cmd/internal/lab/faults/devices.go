package faults

import (
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// The random faults of devices.

// anyDevice chooses a device of Alice's network that meets a condition. It leaves out the gateway and its users.
func (t *Trial) anyDevice(fits func(*Device) bool) *Device {
	return pick(t, slices.DeleteFunc(slices.Clone(t.Devices), func(d *Device) bool { return d.Island || d.Gateway || d.User || !fits(d) }))
}

func always(*Device) bool           { return true }
func onlyIPv4(d *Device) bool       { return d.IPv6 == nil }
func dualStack(d *Device) bool      { return d.IPv4 != nil && d.IPv6 != nil }
func onlyTCP(d *Device) bool        { return d.OnlyTCP }
func fallsBackToTCP(d *Device) bool { return d.Relay != "" && !d.OnlyTCP }

func newAddress(t *Trial) []story.Step {
	return fault(story.Say("renumber", t.anyDevice(onlyIPv4).Name))
}

func ipv4Changes(t *Trial) []story.Step {
	return fault(story.Say("renumber", t.anyDevice(dualStack).Name))
}

func ipv6Breaks(t *Trial) []story.Step {
	return until("break-ipv6", "restore-ipv6", t.anyDevice(dualStack).Name)
}

func move(t *Trial) []story.Step {
	d := t.anyDevice(func(d *Device) bool { return onlyIPv4(d) && !d.OnlyTCP && d.LAN == "" })
	return fault(story.Say("move", d.Name))
}

func deviceSleeps(fits func(*Device) bool) plan {
	return func(t *Trial) []story.Step {
		d := t.anyDevice(fits)
		return faultAndRepair([]story.Line{story.Say("sleep", d.Name), continueAfter(t.Between(12, 35))}, story.Say("wake", d.Name))
	}
}

func clientRestart(t *Trial) []story.Step {
	return fault(story.Say("restart", t.anyDevice(always).Name))
}

func powerCut(t *Trial) []story.Step {
	d := t.Devices[slices.IndexFunc(t.Devices, func(d *Device) bool { return d.Gateway })]
	damage := []story.Line{story.Say("stop-client", d.Name), story.Say("renumber", d.Name), continueAfter(t.Between(2, 10))}
	return faultAndRepair(damage, story.Say("start-client", d.Name))
}

func udpBlocked(t *Trial) []story.Step {
	return until("block-udp", "allow-udp", t.anyDevice(fallsBackToTCP).Name)
}

// toRelay returns the step after which a device uses its TCP relay.
func toRelay(d *Device) story.Step {
	return story.Step{Title: "way to the relay", Lines: []story.Line{story.Say("block-udp", d.Name), continueAfter(beginsTCP + Noticed)}}
}

func relayLeft(t *Trial) []story.Step {
	d := t.anyDevice(fallsBackToTCP)
	cluster := t.Member(d.Relay).Cluster
	damage := []story.Line{story.Say("allow-udp", d.Name), story.Say("kill", cluster).Later(t.Between(0, 4))}
	return append([]story.Step{toRelay(d)}, faultAndRepair(damage, story.Say("start", cluster))...)
}

// restartAfterRelay restarts the client that pings a device, while that device returns to its direct paths.
func restartAfterRelay(t *Trial) []story.Step {
	d := t.anyDevice(fallsBackToTCP)
	partner := t.anyDevice(func(other *Device) bool { return other.Pings == d.Name })
	restart := story.Say("restart", partner.Name).Later(time.Duration(t.random.IntN(10_000)) * time.Millisecond)
	return append([]story.Step{toRelay(d)}, fault(story.Say("allow-udp", d.Name), restart, story.Say("watch for", Noticed))...)
}

// Guest chooses a device that may be shut out.
func (t *Trial) Guest() *Device {
	return t.anyDevice(func(d *Device) bool { return d.Guest })
}

func shutOut(t *Trial) []story.Step {
	d := t.Guest()
	damage := []story.Line{story.Say("block", d.Name), story.Say("restart", d.Pings).Later(settled)}
	return faultAndRepair(damage, story.Say("unblock", d.Name))
}
