package sim_test

import (
	"net/netip"
	"testing"
)

// TestAncientClient: a client of protocol 4 sends HELLO without worlds and does not know ECHO. It keeps its NAT open with empty datagrams,
// and treats a redirect as a plain push.
func TestAncientClient(t *testing.T) {
	w := newWorld(t, setting{family: "1.0", v4only: true, noBob: true})
	empty := 0
	trace := w.Trace
	w.Trace = func(from, to netip.AddrPort, b []byte) {
		if len(b) == 0 {
			empty++
			return
		}
		trace(from, to, b)
	}
	w.seconds(600)
	if s := w.log[0]; !s.hello || s.size != 28+13+71+7 {
		t.Errorf("first it sent %+v, want a HELLO of 119 bytes", s)
	}
	if n := w.count(func(s sent) bool { return s.size == sizeEcho }); n > 0 {
		t.Errorf("%d ECHOs", n)
	}
	if n := w.count(func(s sent) bool { return s.hello }); n < 4 || n > 10 {
		t.Errorf("%d HELLOs in ten minutes, want one each two minutes", n)
	}
	if empty < 20 {
		t.Errorf("%d empty datagrams in ten minutes", empty)
	}
	m, x := w.member(w.uses()), w.others()[0]
	m.Redirect(w.session(m), 1, x.Endpoints[0])
	w.seconds(1)
	for _, p := range w.c.Paths(w.alice.ID.Address, w.Now) {
		if p.Priority != 1 {
			t.Errorf("table %s after a redirect", w.table(w.alice))
		}
	}
	if x.Session(w.id.Address) == nil {
		t.Error("no HELLO to the endpoint that was pushed")
	}
}

// TestManyPaths: a path table stays within its limit, even if a root has more endpoints.
func TestManyPaths(t *testing.T) {
	for _, f := range all {
		w := newWorld(t, setting{family: f, v4only: true, noBob: true, members: 32, sockets: [2]int{3, 0}})
		w.seconds(1)
		m := w.member(w.uses())
		for range 20 {
			for _, x := range w.a {
				if s := m.Session(w.id.Address); s != nil {
					m.Rendezvous(s, w.alice.ID.Address, x.Endpoints[0])
				}
				w.Nop(x)
			}
			w.seconds(7)
			if n := len(w.c.Paths(w.alice.ID.Address, w.Now)); n > w.c.Family().MaxPaths {
				t.Fatalf("%s: %d paths", f, n)
			}
		}
	}
}
