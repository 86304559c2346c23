package judge

import "testing"

// newWorld returns Alice with a1 and a2, Bob with b1, and the devices x and y of Alice's network, which have only IPv4.
func newWorld() *World {
	device := func() *Device { return &Device{Roots: []string{"alice", "bob"}, Controller: "alice", IPv4: true} }
	return &World{
		Members: map[string]*Member{"a1": {Cluster: "alice"}, "a2": {Cluster: "alice"}, "b1": {Cluster: "bob"}},
		Devices: map[string]*Device{"x": device(), "y": device()},
	}
}

func (w *World) kill(members ...string) {
	for _, name := range members {
		w.Members[name].Down = true
	}
}

func (w *World) closeIPv4() {
	for _, m := range w.Members {
		m.Closed4 = true
	}
}

// separate leaves x only a1, and y only b1.
func (w *World) separate() {
	w.kill("a2")
	w.Cut("x", "b1", true)
	w.Cut("a1", "y", true)
}

func TestWorld(t *testing.T) {
	type promises struct{ reach, notReach, xResolves bool }
	all := promises{reach: true, xResolves: true}
	for name, c := range map[string]struct {
		change func(w *World, x, y *Device)
		want   promises
	}{
		"nothing is broken":         {func(*World, *Device, *Device) {}, all},
		"a member is down":          {func(w *World, _, _ *Device) { w.kill("a1") }, all},
		"Alice is down":             {func(w *World, _, _ *Device) { w.kill("a1", "a2") }, promises{reach: true}},
		"Bob is not in the planet":  {func(w *World, x, _ *Device) { w.kill("a1", "a2"); x.Roots = x.Roots[:1] }, promises{}},
		"all members are down":      {func(w *World, _, _ *Device) { w.kill("a1", "a2", "b1") }, promises{}},
		"a device sleeps":           {func(_ *World, x, _ *Device) { x.Down = true }, promises{}},
		"two members in touch":      {func(w *World, _, _ *Device) { w.separate() }, all},
		"two members apart":         {func(w *World, _, _ *Device) { w.separate(); w.Cut("b1", "a1", true) }, promises{xResolves: true}},
		"a cut has ended":           {func(w *World, _, _ *Device) { w.separate(); w.Cut("b1", "a1", true); w.Cut("a1", "b1", false) }, all},
		"IPv4 is closed":            {func(w *World, _, _ *Device) { w.closeIPv4() }, promises{}},
		"IPv6 is left for both":     {func(w *World, x, y *Device) { w.closeIPv4(); x.IPv6, y.IPv6 = true, true }, all},
		"each has another family":   {func(_ *World, x, _ *Device) { x.IPv4, x.IPv6 = false, true }, all},
		"no UDP, and no relay":      {func(_ *World, x, _ *Device) { x.NoUDP = true }, promises{}},
		"no UDP, but a relay":       {func(_ *World, x, _ *Device) { x.NoUDP, x.Relay = true, "a1" }, all},
		"the relay is down":         {func(w *World, x, _ *Device) { x.NoUDP, x.Relay = true, "a1"; w.kill("a1") }, promises{}},
		"x is shut out":             {func(_ *World, x, _ *Device) { x.ShutOut = true }, promises{notReach: true}},
		"y cannot learn of it":      {func(w *World, x, _ *Device) { x.ShutOut = true; w.separate() }, promises{}},
		"x is shut out, and sleeps": {func(_ *World, x, _ *Device) { x.ShutOut, x.Down = true, true }, promises{}},
	} {
		w := newWorld()
		c.change(w, w.Devices["x"], w.Devices["y"])
		for _, pair := range [][2]string{{"x", "y"}, {"y", "x"}} {
			got := promises{w.MustReach(pair[0], pair[1]), w.MustNotReach(pair[0], pair[1]), w.MustResolve("x")}
			if got != c.want {
				t.Errorf("%s, %v: %+v, want %+v", name, pair, got, c.want)
			}
		}
	}
}
