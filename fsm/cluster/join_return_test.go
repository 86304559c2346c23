package cluster

import (
	"net/netip"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/join"
)

func TestReturnReplacesOnlyALostMember(t *testing.T) {
	own, other := netip.MustParseAddrPort("192.0.2.2:9993"), netip.MustParseAddrPort("192.0.2.9:9993")
	for name, c := range map[string]struct {
		members          string // the second one is m2
		ordinary, silent bool
		at               netip.AddrPort
		replaces         bool
		refusal          string
	}{
		"down":             {members: "VvV", at: own, replaces: true},
		"up":               {members: "VVV", at: own, replaces: true, refusal: "is still up"},
		"does not answer":  {members: "VvV", at: own, silent: true, replaces: true, refusal: "does not answer"},
		"another machine":  {members: "VvV", at: other},
		"an ordinary join": {members: "VvV", at: own, ordinary: true},
	} {
		s := clusterOf(c.members)
		s.Members[1].Endpoints = []netip.AddrPort{own}
		r := &join.Request{KeyHash: fsm.KeyHash{1}}
		r.Name, r.Endpoints, r.Return = "m2", []netip.AddrPort{c.at}, !c.ordinary
		back := new(JoinHandler).comebackOf(s, r)
		why := ""
		if refusal := back.check(s, r, &join.Plan{Probes: []join.Probe{{Endpoint: c.at, OK: !c.silent}}}, time.Now()); refusal != nil {
			why = refusal.Why
			if refusal.Forceable {
				t.Errorf("%s: --force overrides %q", name, why)
			}
		}
		_, stays := back.suppose(s, r, time.Now()).Member(2)
		if stays == c.replaces || !matches(why, c.refusal) || len(s.Members) != 3 {
			t.Errorf("%s: the member stays: %v; refusal %q", name, stays, why)
		}
	}
}
