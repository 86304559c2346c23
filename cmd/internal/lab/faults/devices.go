package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// The faults of devices.

// anyDevice chooses a device of Alice's network that meets a condition. It leaves the office out.
func (t *Trial) anyDevice(fits func(*Device) bool) *Device {
	return pick(t, slices.DeleteFunc(slices.Clone(t.Devices), func(d *Device) bool { return d.Island || d.Gateway || d.User || !fits(d) }))
}

func always(*Device) bool           { return true }
func onlyIPv4(d *Device) bool       { return d.IPv6 == nil }
func dualStack(d *Device) bool      { return d.IPv4 != nil && d.IPv6 != nil }
func onlyTCP(d *Device) bool        { return d.OnlyTCP }
func fallsBackToTCP(d *Device) bool { return d.Relay != "" && !d.OnlyTCP }

func (t *Trial) renumbering(ctx context.Context, d *Device) Action {
	return Action{What: d.String(), Do: func() error { return t.o.Machines.Renumber(ctx, d.Name) }}
}

func newAddress(ctx context.Context, t *Trial) (damage, repair Action) {
	return t.renumbering(ctx, t.anyDevice(onlyIPv4)), Action{}
}

func ipv4Changes(ctx context.Context, t *Trial) (damage, repair Action) {
	return t.renumbering(ctx, t.anyDevice(dualStack)), Action{}
}

func ipv6Breaks(_ context.Context, t *Trial) (damage, repair Action) {
	d := t.anyDevice(dualStack)
	return t.Toggle(d.String(), func(broken bool) { d.State.IPv6 = !broken })
}

func move(ctx context.Context, t *Trial) (damage, repair Action) {
	d := t.anyDevice(func(d *Device) bool { return onlyIPv4(d) && !d.OnlyTCP })
	const why = "the client looks for new local addresses every 30 s (ZT_BINDER_REFRESH_PERIOD, osdep/Binder.hpp:66 of 1.14.1)"
	limit := &clientLimit{device: d, delay: 30 * time.Second, why: why}
	return Action{What: d.String(), Do: func() error { return t.o.Machines.Move(ctx, d) }, limit: limit}, Action{}
}

func deviceSleeps(fits func(*Device) bool) plan {
	return func(ctx context.Context, t *Trial) (damage, repair Action) {
		d := t.anyDevice(fits)
		hold := t.Between(12, 35)
		what := fmt.Sprintf("%v for %v", d, hold)
		damage = Action{What: what, Hold: hold, Timed: true, Do: func() error {
			t.Change(func() { d.State.Down = true })
			err := t.o.Machines.Suspend(ctx, d, true)
			t.Change(func() { d.unplugged = true })
			return err
		}}
		return damage, Action{What: what, Do: func() error {
			t.Change(func() {
				d.State.Down = false
				d.unplugged = false
			})
			return t.o.Machines.Suspend(ctx, d, false)
		}}
	}
}

func (t *Trial) stopClient(d *Device) {
	t.Change(func() { d.State.Down = true })
	t.o.Machines.StopClient(d)
}

func (t *Trial) startClient(d *Device) error {
	err := t.o.Machines.StartClient(d)
	t.Change(func() { d.State.Down = false })
	return err
}

func (t *Trial) restartClient(d *Device) error {
	t.stopClient(d)
	return t.startClient(d)
}

// Restarting returns the action that restarts a client, as a service manager does.
func (t *Trial) Restarting(d *Device) Action {
	return Action{What: d.String(), Do: func() error { return t.restartClient(d) }}
}

func clientRestart(_ context.Context, t *Trial) (damage, repair Action) {
	return t.Restarting(t.anyDevice(always)), Action{}
}

func powerCut(ctx context.Context, t *Trial) (damage, repair Action) {
	d := t.Devices[slices.IndexFunc(t.Devices, func(d *Device) bool { return d.Gateway })]
	hold := t.Between(2, 10)
	what := fmt.Sprintf("%v for %v", d, hold)
	damage = Action{What: what, Hold: hold, Timed: true, Do: func() error {
		t.stopClient(d)
		return t.o.Machines.Renumber(ctx, d.Name)
	}}
	return damage, Action{What: what, Do: func() error { return t.startClient(d) }}
}

// beginsTCP is the time without UDP after which a client that sends little has a connection to its relay.
const beginsTCP = 65 * time.Second

func udpBlocked(_ context.Context, t *Trial) (damage, repair Action) {
	d := t.anyDevice(fallsBackToTCP)
	const why = "the client begins TCP with its first packet after 60 s without UDP, which may come 5 s later, " +
		"and only if it has sent nothing for 2.5 s (service/OneService.cpp:143 and 3652 of 1.14.1)"
	damage, repair = t.Toggle(d.String(), func(broken bool) {
		d.State.NoUDP = broken
		if broken {
			d.QuietUntil = time.Now().Add(beginsTCP)
		}
	})
	damage.limit = &clientLimit{device: d, delay: beginsTCP, why: why}
	return damage, repair
}

// relayLeft judges only the end of the cluster. The fault udp-blocked judges the way to the relay.
func relayLeft(ctx context.Context, t *Trial) (damage, repair Action) {
	d := t.anyDevice(fallsBackToTCP)
	members := t.cluster(t.World.Members[d.Relay].Cluster)
	pause := t.Between(0, 4)
	what := fmt.Sprintf("%s, %v after %v", members[0].Cluster, pause, d)
	damage = Action{What: what, Hold: Noticed, Do: func() error {
		return errors.Join(t.visitRelay(ctx, d), Sleep(ctx, pause), t.Kill(members...))
	}}
	return damage, t.starting(what, members...)
}

// restartAfterRelay restarts the client that pings a device, while that device returns to its direct paths.
func restartAfterRelay(ctx context.Context, t *Trial) (damage, repair Action) {
	d := t.anyDevice(fallsBackToTCP)
	partner := t.anyDevice(func(other *Device) bool { return other.Pings == d.Name })
	pause := time.Duration(t.random.IntN(10_000)) * time.Millisecond
	what := fmt.Sprintf("%v, %v after %v", partner, pause, d)
	return Action{What: what, Hold: Noticed, Do: func() error {
		return errors.Join(t.visitRelay(ctx, d), Sleep(ctx, pause), t.restartClient(partner))
	}}, Action{}
}

// visitRelay blocks UDP at a device until it uses its TCP relay, and then allows it again. The device is not judged meanwhile.
func (t *Trial) visitRelay(ctx context.Context, d *Device) error {
	t.Change(func() {
		d.State.Down = true
		d.State.NoUDP = true
		d.QuietUntil = time.Now().Add(beginsTCP)
	})
	err := Sleep(ctx, beginsTCP+Noticed)
	t.Change(func() {
		d.State.Down = false
		d.State.NoUDP = false
	})
	return err
}

// Guest chooses a device that may be shut out.
func (t *Trial) Guest() *Device {
	return t.anyDevice(func(d *Device) bool { return d.Guest })
}

// SettingAccess returns the action that shuts a device out, or lets it in. The rule applies from the moment when that has succeeded.
func (t *Trial) SettingAccess(ctx context.Context, d *Device, out bool) Action {
	return Action{What: d.String(), Do: func() error {
		t.Change(func() { d.State.Down = true }) // meanwhile, answers are neither owed nor forbidden
		err := t.o.Machines.SetAccess(ctx, d, out)
		t.Change(func() {
			d.State.Down = false
			d.State.ShutOut = out
		})
		return err
	}}
}

func shutOut(ctx context.Context, t *Trial) (damage, repair Action) {
	d := t.Guest()
	damage = Action{What: d.String(), Hold: Noticed, Do: func() error {
		if err := t.SettingAccess(ctx, d, true).Do(); err != nil {
			return err
		}
		if err := Sleep(ctx, settled); err != nil {
			return err
		}
		return t.restartClient(t.Device(d.Pings))
	}}
	return damage, t.SettingAccess(ctx, d, false)
}
