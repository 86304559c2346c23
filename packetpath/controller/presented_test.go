package controller

import (
	"log/slog"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// TestPresentedCertificate: only a genuine certificate of its own lets a device have certificates beyond the horizon.
func TestPresentedCertificate(t *testing.T) {
	self := logtest.Identity(t)
	machine, l := logtest.New(t)
	id := vl2.MakeNetworkID(self.Address, 1)
	in := network.DeviceChange{Set: network.DeviceAuthorized, To: network.Device{Network: id, Address: 1, Authorized: true}}
	for _, command := range []fsm.Command{
		&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: id}},
		fsm.Devices{DeviceChanges: network.DeviceChanges{in}},
	} {
		if _, err := l.Propose(t.Context(), command); err != nil {
			t.Fatal(err)
		}
	}
	later := machine.View().State().Time + hourMS
	sign := func(m vl2.Membership) []byte { return vl2.AppendMembership(nil, &m, self) }
	own := vl1.Identity{Address: 1}
	genuine := sign(vl2.Membership{Network: id, Device: own, Issued: later})
	postdated := sign(vl2.Membership{Network: id, Device: own, Issued: later})
	postdated[18]++
	for _, c := range []struct {
		name        string
		certificate []byte
		want        int64
	}{
		{"genuine", genuine, later},
		{"with two times", sign(vl2.Membership{Network: id, Device: own, Issued: later, Renewed: later + hourMS}), later},
		{"postdated", postdated, 0},
		{"cut short", genuine[:len(genuine)-1], 0},
		{"of another device", sign(vl2.Membership{Network: id, Device: vl1.Identity{Address: 2}, Issued: later}), 0},
		{"of another network", sign(vl2.Membership{Network: id + 1, Device: own, Issued: later}), 0},
	} {
		controller := newController(self, machine.View(), l, nil, slog.New(slog.DiscardHandler))
		controller.acceptCertificate(1, c.certificate)
		if got := controller.devices.get(deviceKey{id, 1}).membership.Load(); got != c.want {
			t.Errorf("%s: the device counts as having a certificate of %d, want %d", c.name, got, c.want)
		}
	}

	controller := newController(self, machine.View(), l, nil, slog.New(slog.DiscardHandler))
	controller.expectCertificates()
	if allocs := testing.AllocsPerRun(2*presentedQueue, func() { controller.Presented(1, genuine) }); allocs != 0 {
		t.Errorf("Presented allocates %v times, want 0", allocs)
	}
}
