package faults

import (
	"net/netip"
	"testing"
)

func TestPass(t *testing.T) {
	const v4, v6, clusterPort = "192.0.2.1:9993", "[2001:db8::1]:9993", "192.0.2.1:9995"
	for name, c := range map[string]struct {
		fault func(*Trial, *Member, *Device)
		to    string
		isTCP bool
		want  bool
	}{
		"no fault":                    {fault: func(*Trial, *Member, *Device) {}, to: v4, want: true},
		"unplugged":                   {fault: func(_ *Trial, m *Member, _ *Device) { m.unplugged = true }, to: v4, isTCP: true},
		"cut":                         {fault: func(t *Trial, _ *Member, _ *Device) { t.World.Cut("a1", "d", true) }, to: v4},
		"a closed port":               {fault: func(_ *Trial, m *Member, _ *Device) { m.State.Closed4 = true }, to: v4},
		"closed for the other family": {fault: func(_ *Trial, m *Member, _ *Device) { m.State.Closed4 = true }, to: v6, want: true},
		"another port":                {fault: func(_ *Trial, m *Member, _ *Device) { m.State.Closed4 = true }, to: clusterPort, want: true},
		"no UDP":                      {fault: func(_ *Trial, _ *Member, d *Device) { d.State.NoUDP = true }, to: v4},
		"no UDP, but TCP":             {fault: func(_ *Trial, _ *Member, d *Device) { d.State.NoUDP = true }, to: v4, isTCP: true, want: true},
		"no IPv6":                     {fault: func(_ *Trial, _ *Member, d *Device) { d.State.IPv6 = false }, to: v6},
		"no TCP":                      {fault: func(t *Trial, m *Member, d *Device) { t.tcpCuts = [][2]*Machine{{&m.Machine, &d.Machine}} }, to: v4, isTCP: true},
		"a link that is down":         {fault: func(t *Trial, _ *Member, _ *Device) { t.weather = []*Impairment{{Loss: 1}} }, to: v4},
	} {
		trial := New(Options{})
		m, d := trial.AddMember(MemberPlan{Name: "a1"}), trial.AddDevice(DevicePlan{Name: "d", IPv4: at(0, 0), IPv6: at(0, 0)}, "")
		c.fault(trial, m, d)
		p := &Packet{From: &d.Machine, To: &m.Machine, Destination: netip.MustParseAddrPort(c.to), UDP: !c.isTCP}
		if _, arrives := trial.Pass(p); arrives != c.want {
			t.Errorf("%s: arrives %v, want %v", name, arrives, c.want)
		}
	}
}
