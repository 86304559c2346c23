package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// verb is a kind of statement.
type verb struct {
	form   story.Form
	about  string
	ending string        // the statement that ends the fault; "": it needs none
	hold   time.Duration // the least time for which its step is watched

	// do carries out the statement. It is nil for those that only say how the step is watched.
	do func(context.Context, *Trial, *statement) error
}

// The statements that say how a step is watched.
const (
	watchFor     story.Form = "watch for TIME"
	continueForm story.Form = "continue after TIME"
	settle       story.Form = "settle"
)

// beginsTCP is the time without UDP after which a client that sends little has a connection to its relay.
const beginsTCP = 65 * time.Second

func faultVerbs() []*verb {
	return []*verb{
		{"kill SERVERS", "ends them at the same moment, as SIGKILL does", "start", Noticed, killServers},
		{"stop SERVERS", "ends them as SIGTERM does", "start", 0, each(stopServer)},
		{"freeze SERVERS", "stops their processes", "thaw", Noticed, each(freeze)},
		{"unplug SERVERS", "loses all their packets", "plug", Noticed, each(unplug)},
		{"close-port SERVERS", "a firewall closes the UDP port for devices", "open-port", Noticed, each(closePort(true))},
		{"close-port-ipv4 SERVERS", "the same, for IPv4 only", "open-port", Noticed, each(closePort(false))},
		{"upgrade CLUSTER", "its servers hand over to new processes, one after the other", "", 0, upgradeCluster},
		{"replace-endpoint SERVERS", "they publish another IPv4 address, and keep the old one", "", Noticed, each(replaceEndpoint)},

		{"cut MACHINES from MACHINES", "loses all packets between them", "heal", Noticed, cut},
		{"cut-tcp MACHINES from MACHINES", "the same, for TCP only", "heal", Noticed, cutTCP},
		{"lose PERCENT between MACHINES and MACHINES", "loses a share of the packets", "clear", Noticed, impairing(false)},
		{"lose PERCENT from MACHINES to MACHINES", "the same, in one direction", "clear", Noticed, impairing(true)},
		{"queue TIME between MACHINES and MACHINES", "delays the packets by a queue that grows to this", "clear", Noticed, impairing(false)},
		{"queue TIME from MACHINES to MACHINES", "the same, in one direction", "clear", Noticed, impairing(true)},

		{"renumber MACHINES", "gives their routers new IPv4 addresses", "", 0, each(renumber)},
		{"restart-router DEVICES", "makes their routers forget all connections", "", 0, each(restartRouter)},
		{"move DEVICES", "takes them to another LAN", "", 0, each(moveDevice)},
		{"break-ipv6 DEVICES", "loses their IPv6 packets", "restore-ipv6", Noticed, each(breakIPv6)},
		{"block-udp DEVICES", "a firewall drops their UDP. They stop pinging for 65 s, or they would never begin TCP", "allow-udp", Noticed, each(blockUDP)},
		{"sleep DEVICES", "suspends their machines", "wake", 0, each(sleep)},
		{"stop-client DEVICES", "stops their clients", "start-client", 0, each(stopDevice)},
		{"restart DEVICES", "restarts their clients", "", 0, each(restartDevice)},
		{"block DEVICES", "shuts them out of the network", "unblock", Noticed, each(block)},
	}
}

// verbs returns all statements of a step.
func verbs() []*verb {
	all := faultVerbs()
	var endings []string
	for _, v := range all {
		if v.ending != "" && !slices.Contains(endings, v.ending) {
			endings = append(endings, v.ending)
		}
	}
	for _, ending := range endings {
		hold := time.Duration(0)
		if ending == "start" {
			hold = Noticed
		}
		all = append(all, &verb{form: story.Form(ending), hold: hold, do: endFaults}, &verb{form: story.Form(ending + " MACHINES"), hold: hold, do: endFaults})
	}
	return append(all,
		&verb{form: "repair", about: "ends all faults that last", do: repair},
		&verb{form: "at CLUSTER rootctl ARGS", about: "begins a command. The step waits for it, and fails if it fails", hold: Noticed, do: rootctl},
		&verb{form: watchFor, about: "lets the step last at least so long after its last statement"},
		&verb{form: continueForm, about: "ends the step so long after its last statement, whether or not all is well"},
		&verb{form: settle, about: "after the step, waits until all servers are up, and restarts the clients that are still out"},
	)
}

// Statement describes a statement of a step.
type Statement struct {
	Form   story.Form
	About  string
	Ending string // the statement that ends the fault; "": it needs none
}

// Statements returns the statements of a step, without those that end a fault.
func Statements() (all []Statement) {
	for _, v := range verbs() {
		if v.about != "" {
			all = append(all, Statement{v.form, v.about, v.ending})
		}
	}
	return all
}

// each returns a statement that is an event of its own at each machine. begin fills in its end and the check of its effect.
func each(begin func(context.Context, *Trial, *Machine, *event) error) func(context.Context, *Trial, *statement) error {
	return func(ctx context.Context, t *Trial, s *statement) error {
		for _, m := range s.these {
			e := t.newEvent(m)
			if err := begin(ctx, t, m, e); err != nil {
				return err
			}
			t.record(s, e)
		}
		return nil
	}
}

func (t *Trial) newEvent(m *Machine) *event {
	e := &event{machines: []*Machine{m}}
	if m.member != nil {
		e.users = slices.DeleteFunc(slices.Clone(t.Devices), func(d *Device) bool { return t.serverOf(d, m.member.Cluster) != m.member })
	}
	return e
}

// changing returns the end of a fault that only [Trial.Pass] applies.
func (t *Trial) changing(edit func()) func(context.Context) error {
	return func(context.Context) error {
		t.Change(edit)
		return nil
	}
}

// toggle begins a fault that only [Trial.Pass] applies.
func (t *Trial) toggle(e *event, why cause, set func(isBroken bool)) error {
	e.shows, e.undo = t.dropsPackets(why), t.changing(func() { set(false) })
	t.Change(func() { set(true) })
	return nil
}

func killServers(_ context.Context, t *Trial, s *statement) error {
	var members []*Member
	var events []*event
	for _, m := range s.these {
		members, events = append(members, m.member), append(events, t.newEvent(m))
	}
	if err := t.Kill(members...); err != nil {
		return err
	}
	for i, m := range members {
		events[i].shows, events[i].undo = staysSilent(&m.Machine), func(context.Context) error { return t.Start(m) }
		t.record(s, events[i])
	}
	return nil
}

func stopServer(_ context.Context, t *Trial, m *Machine, e *event) error {
	t.setDown(true, m.member)
	err := t.o.Machines.Stop(m.member)
	e.shows, e.undo = staysSilent(m), func(context.Context) error { return t.Start(m.member) }
	return err
}

func freeze(_ context.Context, t *Trial, m *Machine, e *event) error {
	set := func(isFrozen bool) error {
		t.setDown(isFrozen, m.member)
		return t.o.Machines.Freeze(m.member, isFrozen)
	}
	err := set(true)
	e.shows, e.undo = staysSilent(m), func(context.Context) error { return set(false) }
	return err
}

func unplug(_ context.Context, t *Trial, m *Machine, e *event) error {
	return t.toggle(e, byPlug, func(isBroken bool) { m.unplugged, m.member.State.Down = isBroken, isBroken })
}

func closePort(alsoIPv6 bool) func(context.Context, *Trial, *Machine, *event) error {
	return func(_ context.Context, t *Trial, m *Machine, e *event) error {
		state := &m.member.State
		return t.toggle(e, byPort, func(isBroken bool) { state.Closed4, state.Closed6 = isBroken, isBroken && alsoIPv6 })
	}
}

func upgradeCluster(ctx context.Context, t *Trial, s *statement) error {
	return t.o.Machines.Upgrade(ctx, t.cluster(s.args.Word(0))[0])
}

func replaceEndpoint(ctx context.Context, t *Trial, m *Machine, _ *event) error {
	return t.o.Machines.ReplaceEndpoint(ctx, m.member)
}

// links returns the pairs of machines on the two sides of a statement.
func (s *statement) links() (links [][2]*Machine) {
	for _, a := range s.these {
		for _, b := range s.those {
			if a != b {
				links = append(links, [2]*Machine{a, b})
			}
		}
	}
	return links
}

func cut(_ context.Context, t *Trial, s *statement) error {
	e := &event{machines: s.these, others: s.those}
	defer t.record(s, e)
	return t.toggle(e, byCut, func(isBroken bool) {
		for _, link := range s.links() {
			t.World.Cut(link[0].name, link[1].name, isBroken)
		}
	})
}

func cutTCP(_ context.Context, t *Trial, s *statement) error {
	e, links := &event{machines: s.these, others: s.those}, s.links()
	defer t.record(s, e)
	return t.toggle(e, byTCPCut, func(isBroken bool) {
		t.tcpCuts = slices.DeleteFunc(t.tcpCuts, func(link [2]*Machine) bool { return slices.Contains(links, link) })
		if isBroken {
			t.tcpCuts = append(t.tcpCuts, links...)
		}
	})
}

func renumber(ctx context.Context, t *Trial, m *Machine, e *event) error {
	if m.device == nil && (m.member == nil || m.member.Cluster != Home) {
		return fmt.Errorf("%s has no router: name a device, or the server at home", m.name)
	}
	e.shows = t.leavesAddress(m)
	return t.o.Machines.Renumber(ctx, m.name)
}

var errOnlyInTheWorld = errors.New("only the simulator can do that")

func restartRouter(_ context.Context, t *Trial, m *Machine, _ *event) error {
	simulator, ok := t.o.Machines.(Simulator)
	if !ok {
		return errOnlyInTheWorld
	}
	simulator.RestartRouter(m.device)
	return nil
}

func moveDevice(ctx context.Context, t *Trial, m *Machine, e *event) error {
	if m.device.LAN != "" {
		return fmt.Errorf("%s shares its LAN, and cannot leave it: give it one of its own", m.name)
	}
	e.shows = t.leavesAddress(m)
	return t.o.Machines.Move(ctx, m.device)
}

func breakIPv6(_ context.Context, t *Trial, m *Machine, e *event) error {
	return t.toggle(e, byIPv6, func(isBroken bool) { m.device.State.IPv6 = !isBroken && m.device.IPv6 != nil })
}

func blockUDP(_ context.Context, t *Trial, m *Machine, e *event) error {
	d := m.device
	return t.toggle(e, byUDP, func(isBroken bool) {
		d.State.NoUDP, d.QuietUntil = isBroken || d.OnlyTCP, time.Time{}
		if isBroken {
			d.QuietUntil = time.Now().Add(beginsTCP)
		}
	})
}

func sleep(ctx context.Context, t *Trial, m *Machine, e *event) error {
	d := m.device
	t.Change(func() { d.State.Down = true })
	err := t.o.Machines.Suspend(ctx, d, true)
	t.Change(func() { d.unplugged = true })
	e.shows = staysSilent(m)
	e.undo = func(ctx context.Context) error {
		t.Change(func() { d.State.Down, d.unplugged = false, false })
		return t.o.Machines.Suspend(ctx, d, false)
	}
	return err
}

func stopDevice(_ context.Context, t *Trial, m *Machine, e *event) error {
	t.stopClient(m.device)
	e.shows, e.undo = staysSilent(m), func(context.Context) error { return t.startClient(m.device) }
	return nil
}

func restartDevice(_ context.Context, t *Trial, m *Machine, e *event) error {
	t.stopClient(m.device)
	t.Lock()
	e.sinceHello = time.Since(m.traces.cycleBegan)
	t.Unlock()
	e.shows = saysHello(m.device)
	return t.startClient(m.device)
}

// block lets the rule on access apply from the moment when the change has succeeded.
func block(ctx context.Context, t *Trial, m *Machine, e *event) error {
	d := m.device
	set := func(ctx context.Context, isOut bool) error {
		wasDown := false
		t.Change(func() { wasDown, d.State.Down = d.State.Down, true }) // meanwhile, answers are neither owed nor forbidden
		err := t.o.Machines.SetAccess(ctx, d, isOut)
		t.Change(func() { d.State.Down, d.State.ShutOut = wasDown, isOut })
		return err
	}
	e.shows, e.undo = t.isTested(d), func(ctx context.Context) error { return set(ctx, false) }
	return set(ctx, true)
}

func endFaults(ctx context.Context, t *Trial, s *statement) error {
	ending := s.verb.form.Verb()
	ended, err := t.end(ctx, func(e *event) bool {
		return e.verb.ending == ending && (len(s.args) == 0 || slices.ContainsFunc(s.these, e.hits))
	})
	if ended == 0 {
		return errors.New("there is no such fault to end")
	}
	return err
}

func repair(ctx context.Context, t *Trial, _ *statement) error {
	_, err := t.end(ctx, func(*event) bool { return true })
	return err
}

func rootctl(ctx context.Context, t *Trial, s *statement) error {
	simulator, ok := t.o.Machines.(Simulator)
	if !ok {
		return errOnlyInTheWorld
	}
	args, err := t.resolveServers(s.args[1])
	if err != nil {
		return err
	}
	s.background.Go(func() error { return simulator.Rootctl(ctx, s.args.Word(0), args) })
	return nil
}
