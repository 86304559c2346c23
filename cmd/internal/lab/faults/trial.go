// Package faults deals faults to members and devices, and judges what the devices get by the rules of package judge.
//
// It has the one list of faults. Two kinds of [Machines] carry them out: the lab, with real processes in network namespaces, and the
// world, with whole members in virtual time. A fault is a few statements of a story, so a random one can be written out and run again.
// The machines ask [Trial.Pass] about each packet, and report the answers of each [Probe].
package faults

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

// Machines run the members and the clients of a trial.
type Machines interface {
	// Kill ends members at the same moment, as SIGKILL does.
	Kill(members ...*Member) error
	// Stop ends a member as SIGTERM does.
	Stop(m *Member) error
	Start(m *Member) error
	Freeze(m *Member, frozen bool) error
	// Upgrade lets all members of the cluster of m hand over to new processes, one after the other.
	Upgrade(ctx context.Context, m *Member) error
	// ReplaceEndpoint makes a member publish another IPv4 address, and returns when the planet has it. The machine keeps the old one.
	ReplaceEndpoint(ctx context.Context, m *Member) error

	// Renumber gives the router of a machine a new IPv4 address.
	Renumber(ctx context.Context, machine string) error
	// Move takes a device to another LAN.
	Move(ctx context.Context, d *Device) error
	// Suspend puts a device to sleep, or wakes it.
	Suspend(ctx context.Context, d *Device, asleep bool) error
	StopClient(d *Device)
	StartClient(d *Device) error
	// SetAccess shuts a device out of its network, or lets it in.
	SetAccess(ctx context.Context, d *Device, out bool) error

	// AwaitWhole returns when all members are up, and as many vote as may.
	AwaitWhole(ctx context.Context) error
	// Reports returns the problems in the status of all living members.
	Reports(ctx context.Context) []string
}

// Simulator is machines that can do more, and can be looked into. Only stories need that.
type Simulator interface {
	// RestartRouter makes the router of a device forget its connections.
	RestartRouter(d *Device)
	// Rootctl runs a command at a member of a cluster.
	Rootctl(ctx context.Context, cluster string, args []string) error
	// ServerOf returns the member to which a device sends what it relays. With a cluster, it returns the one of that root. It may be nil.
	ServerOf(d *Device, cluster string) *Member
	// Leader returns nil if the cluster has none.
	Leader(cluster string) *Member
	// TakeResets returns the resets since the last call, by their reasons.
	TakeResets() map[string]uint64
}

// Options describe a trial.
type Options struct {
	Seed     uint64
	Machines Machines
	Wait     time.Duration // the longest wait for devices after an action
	Log      io.Writer     // gets the result of each step
	Diary    io.Writer     // gets the beginning of each step

	// These may be nil.
	Changed func()                                                 // is called after each [Trial.Change]
	Slow    func(ctx context.Context, s *judge.Step, out []*Probe) // is called once in a step whose outage nears the limit
	Broken  func(s *judge.Step, began time.Time) error             // is called after a step that has broken a rule
}

// Trial is the run of one seed.
type Trial struct {
	Members []*Member
	Devices []*Device
	Crowd   Machine // of all the devices that have no probe of their own
	Steps   []judge.Step

	o      Options
	random *rand.Rand
	gaveUp bool            // the last step ended while a device was out
	usual  map[string]bool // what status reports before the first fault

	// The mutex guards what follows, the probes, and all fields of members and devices but their plans.
	sync.Mutex
	World   judge.World
	Stalled time.Duration // for how long the machine did not run the trial in this step
	probes  []*Probe
	events  []*event
	drops   [causes]uint64
	tcpCuts [][2]*Machine
	weather []*Impairment
	losses  *rand.Rand // decides which packets the weather loses
}

// New returns a trial without members and devices.
func New(o Options) *Trial {
	return &Trial{
		o: o, Crowd: Machine{name: crowd}, random: rand.New(rand.NewPCG(o.Seed, 0)), losses: rand.New(rand.NewPCG(o.Seed, 1)),
		World: judge.World{Members: map[string]*judge.Member{}, Devices: map[string]*judge.Device{}},
	}
}

// Machine is an end of a packet. The zero value is a machine to which no fault happens.
type Machine struct {
	name      string
	unplugged bool
	member    *Member // nil for a device
	device    *Device // nil for a member
	traces    traces
}

// Member is the machine of a member.
type Member struct {
	MemberPlan
	Machine
	State judge.Member
}

// Device is a machine that runs a client.
type Device struct {
	DevicePlan
	Machine
	Version string // of its client
	State   judge.Device

	QuietUntil time.Time // until then it sends no pings and no queries
	Via        *Member   // gets its packets for other devices. The machines set it
	ViaIPv6    bool
}

func (d *Device) String() string { return d.Name + "/" + d.Version }

// AddMember adds a member that is down.
func (t *Trial) AddMember(plan MemberPlan) *Member {
	m := &Member{MemberPlan: plan, State: judge.Member{Cluster: plan.Cluster, Down: true}}
	m.Machine = Machine{name: plan.Name, member: m}
	t.World.Members[m.Name] = &m.State
	t.Members = append(t.Members, m)
	return m
}

// AddDevice adds a device whose client has a version.
func (t *Trial) AddDevice(plan DevicePlan, version string) *Device {
	d := &Device{DevicePlan: plan, Version: version}
	d.Machine = Machine{name: plan.Name, device: d}
	d.State = judge.Device{
		Roots: []string{Alice, Bob}, Controller: Alice,
		IPv4: plan.IPv4 != nil, IPv6: plan.IPv6 != nil, NoUDP: plan.OnlyTCP, Relay: plan.Relay,
	}
	if plan.Island || plan.Phone {
		d.State.Roots = []string{Foreign}
	}
	if plan.Island {
		d.State.Controller = Home
	}
	t.World.Devices[d.Name] = &d.State
	t.Devices = append(t.Devices, d)
	return d
}

// Change changes the world, and with it what the probes expect.
func (t *Trial) Change(edit func()) {
	t.Lock()
	edit()
	now := time.Now()
	for _, p := range t.probes {
		p.expect(now, &t.World)
	}
	t.Unlock()
	if t.o.Changed != nil {
		t.o.Changed()
	}
}

// ClockFormat is the format of the times in the output.
const ClockFormat = "15:04:05.000"

// Printf writes a line to the log.
func (t *Trial) Printf(format string, args ...any) {
	fmt.Fprintf(t.o.Log, "%s seed %d: %s\n", time.Now().Format(ClockFormat), t.o.Seed, fmt.Sprintf(format, args...))
}

// cluster returns the members of some clusters.
func (t *Trial) cluster(names ...string) []*Member {
	return slices.DeleteFunc(slices.Clone(t.Members), func(m *Member) bool { return !slices.Contains(names, m.Cluster) })
}

// fleet returns the members of Alice and Bob.
func (t *Trial) fleet() []*Member { return t.cluster(Alice, Bob) }

// Device returns the device with a name, or nil.
func (t *Trial) Device(name string) *Device {
	i := slices.IndexFunc(t.Devices, func(d *Device) bool { return d.Name == name })
	if i < 0 {
		return nil
	}
	return t.Devices[i]
}

// Member returns the member with a name, or nil.
func (t *Trial) Member(name string) *Member {
	i := slices.IndexFunc(t.Members, func(m *Member) bool { return m.Name == name })
	if i < 0 {
		return nil
	}
	return t.Members[i]
}

func names(members ...*Member) (all []string) {
	for _, m := range members {
		all = append(all, m.Name)
	}
	return all
}

// users returns the devices whose last relayed packet went to a member.
func (t *Trial) users(m *Member) []*Device {
	t.Lock()
	defer t.Unlock()
	return slices.DeleteFunc(slices.Clone(t.Devices), func(d *Device) bool { return d.Via != m || d.User || d.Gateway })
}

// serverOf returns the member that a device relays through, or with a cluster the one that it uses there. It may be nil.
func (t *Trial) serverOf(d *Device, cluster string) *Member {
	if simulator, ok := t.o.Machines.(Simulator); ok {
		return simulator.ServerOf(d, cluster)
	}
	t.Lock()
	defer t.Unlock()
	if d.Via != nil && cluster != "" && d.Via.Cluster != cluster {
		return nil
	}
	return d.Via
}

// Routes returns which member each device relays through, as " strict1:a1 dual1:a2/6".
func (t *Trial) Routes() (text string) {
	t.Lock()
	defer t.Unlock()
	for _, d := range t.Devices {
		if d.Via == nil || d.User {
			continue
		}
		text += " " + d.Name + ":" + d.Via.Name
		if d.ViaIPv6 {
			text += "/6"
		}
	}
	return text
}

func (t *Trial) setDown(down bool, members ...*Member) {
	t.Change(func() {
		for _, m := range members {
			m.State.Down = down
		}
	})
}

// Kill ends members at the same moment.
func (t *Trial) Kill(members ...*Member) error {
	t.setDown(true, members...)
	return t.o.Machines.Kill(members...)
}

// Start starts members.
func (t *Trial) Start(members ...*Member) (err error) {
	for _, m := range members {
		err = errors.Join(err, t.o.Machines.Start(m))
		t.setDown(false, m)
	}
	return err
}

func (t *Trial) stopClient(d *Device) {
	t.Change(func() { d.State.Down = true })
	t.o.Machines.StopClient(d)
}

func (t *Trial) startClient(d *Device) error {
	t.Change(d.traces.noteStart)
	err := t.o.Machines.StartClient(d)
	t.Change(func() { d.State.Down = false })
	return err
}

func (t *Trial) restartClient(d *Device) error {
	t.stopClient(d)
	return t.startClient(d)
}
