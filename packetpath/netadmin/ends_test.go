package netadmin

import (
	"bytes"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// leading is a leader with one network, in virtual time.
type leading struct {
	*testing.T
	*ends
	memory *logtest.Log
	home   vl2.NetworkID
}

func whileLeading(t *testing.T, test func(*leading)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)))
		c, memory := newAdminAPI(t)
		memory.Dated = true
		test(&leading{t, newEnds(c), memory, createHome(t, c, false).ID})
	})
}

func (l *leading) pass(d, every time.Duration) {
	for range d / every {
		time.Sleep(every)
		l.step(l.Context())
	}
}

func (l *leading) stored(a vl1.Address) *network.Device {
	return l.view.State().Networks.DeviceOrEmpty(l.home, a)
}

func (l *leading) asks(a vl1.Address) {
	noteRequest(l.Service, a)
}

func (l *leading) letIn(a vl1.Address, terms *Admission) {
	l.Helper()
	d := *l.stored(a)
	d.Network, d.Address = l.home, a
	if _, err := l.memory.Change(l.Context(), "admit", l.Admit(l.view.State(), &d, terms)); err != nil {
		l.Fatal(err)
	}
	l.asks(a)
}

func (l *leading) authorize(a vl1.Address, yes bool, seconds ...uint32) {
	l.Helper()
	change := admin.DeviceChange{Address: a, Authorized: yes}
	if change.Mark(&change.Authorized); len(seconds) > 0 {
		change.ForSeconds = seconds[0]
		change.Mark(&change.ForSeconds)
	}
	if _, err := l.ChangeDevices(l.Context(), &admin.DeviceChanges{Network: l.home, Devices: []admin.DeviceChange{change}}); err != nil {
		l.Fatal(err)
	}
}

func TestAccessEnds(t *testing.T) {
	whileLeading(t, func(l *leading) {
		const guest, kept, barred = 1, 2, 3
		for _, a := range []vl1.Address{guest, kept, barred} {
			l.authorize(a, true, 60)
		}
		l.authorize(guest, true) // as front ends do with every edit
		l.authorize(kept, true, 0)
		if l.pass(59*time.Second, endsEvery); !l.stored(guest).Authorized {
			l.Fatal("the access has ended early")
		}
		l.memory.Down = true
		if l.pass(2*time.Second, endsEvery); l.stored(guest).HasAccess(l.date()) {
			l.Error("without a quorum, a member serves the device after its end")
		}
		l.memory.Down = false
		l.pass(endsEvery, endsEvery)
		l.authorize(barred, false)
		if d := l.stored(guest); d.Authorized || d.Barred() || len(l.view.State().Networks.Revocations(0)) < 2 {
			l.Errorf("after its end: %+v", d)
		}
		if !l.stored(kept).Authorized || !l.stored(barred).Barred() {
			l.Errorf("an operator has kept %+v, and shut out %+v", l.stored(kept), l.stored(barred))
		}
		l.authorize(guest, true)
		if l.pass(time.Hour, time.Minute); !l.stored(guest).Authorized {
			l.Error("the old end has ended a new authorization")
		}
	})
}

func TestEphemeralDevices(t *testing.T) {
	whileLeading(t, func(l *leading) {
		const gone, running, barred = 1, 2, 3
		for _, a := range []vl1.Address{gone, running, barred} {
			l.letIn(a, &Admission{Ephemeral: true})
		}
		l.authorize(barred, false)
		l.pass(time.Second, time.Second)
		time.Sleep(5 * time.Hour) // the whole cluster stands still
		if l.pass(5*time.Minute, time.Second); !l.stored(gone).Authorized {
			l.Fatal("an outage has counted as silence")
		}
		for range silentRounds + 1 { // the silence counts from the second round in which a device is heard
			l.asks(running)
			l.pass(time.Minute, time.Second)
		}
		if l.stored(gone).Authorized || !l.stored(running).Authorized || !l.stored(barred).Barred() {
			l.Errorf("gone: %+v\nrunning: %+v\nbarred: %+v", l.stored(gone), l.stored(running), l.stored(barred))
		}
	})
}

func TestOutageOfTheUplinkForgetsNoDevice(t *testing.T) {
	for name, hasLAN := range map[string]bool{"nobody is heard": false, "the LAN is heard": true} {
		whileLeading(t, func(l *leading) {
			const runner, gone, laptop, nas = 1, 2, 3, 4
			asksFrom := func(a vl1.Address, ip string) {
				l.presence.(seenHere)[a] = Observation{Asked: l.date(), From: netip.MustParseAddr(ip)}
			}
			for _, a := range []vl1.Address{runner, gone} {
				l.letIn(a, &Admission{Ephemeral: true})
				asksFrom(a, "81.2.69.7")
			}
			for range 2 * 24 * 60 {
				if hasLAN {
					asksFrom(nas, "192.168.1.9")
				}
				l.pass(time.Minute, time.Minute)
			}
			for minute := range 12 {
				asksFrom(laptop, "89.160.20.7")
				if minute >= 3 {
					asksFrom(runner, "81.2.69.7")
				}
				l.pass(time.Minute, time.Minute)
			}
			if !l.stored(runner).Authorized || l.stored(gone).Authorized {
				l.Errorf("%s: runner %+v\ngone %+v", name, l.stored(runner), l.stored(gone))
			}
		})
	}
}

func TestFilesLeavePassingDevicesAlone(t *testing.T) {
	whileLeading(t, func(l *leading) {
		const guest = vl1.Address(0x1000000001)
		l.authorize(guest, true, 60)
		exported, err := l.ExportNetwork(l.Context(), l.home)
		if err != nil {
			l.Fatal(err)
		}
		for _, in := range []bool{true, false} {
			_, err := l.ApplyNetwork(l.Context(), &admin.NetworkFile{File: []byte(exported.File), Prune: true})
			if d := l.stored(guest); err != nil || d.Authorized != in || d.Lapsed == in {
				l.Errorf("%+v, %v", d, err)
			}
			l.pass(time.Minute, time.Second)
		}
	})
}

func TestHostsWithOneName(t *testing.T) {
	whileLeading(t, func(l *leading) {
		for i, want := range []string{"Laptop", "Laptop-2", "Laptop-3"} {
			a := vl1.Address(i + 1)
			if l.letIn(a, &Admission{Name: "Laptop"}); l.stored(a).Name != want {
				l.Errorf("device %d is called %s", a, l.stored(a).Name)
			}
		}
	})
}

// TestEphemeralDay lets in 1,000 devices an hour, each of which is gone at once.
func TestEphemeralDay(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	whileLeading(t, func(l *leading) {
		var early int64
		for i := range vl1.Address(24_000) {
			l.letIn(i+1, &Admission{Ephemeral: true, Name: fmt.Sprint("runner", i)})
			l.pass(3600*time.Millisecond, 3600*time.Millisecond)
			if (i+1)%4000 != 0 {
				continue
			}
			n, _ := l.view.State().Networks.Network(l.home)
			size, known := snapshotSize(l.T, l.memory.Machine), len(l.silence[l.home])
			l.Logf("hour %d: %d devices, %d records in memory, a snapshot of %d bytes", (i+1)/1000, n.Devices, known, size)
			if early == 0 {
				early = size
			}
			if n.Devices > 250 || known > 250 || size > early*11/10 {
				l.Fatal("something grows")
			}
		}
	})
}

func snapshotSize(t *testing.T, machine *fsm.FSM) int64 {
	t.Helper()
	frozen, err := machine.Freeze()
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Release()
	var snapshot bytes.Buffer
	if err := frozen.Write(&snapshot); err != nil {
		t.Fatal(err)
	}
	return int64(snapshot.Len())
}
