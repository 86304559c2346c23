package controller

import (
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

func TestPresume(t *testing.T) {
	const a, b, lan = "0.0.0.0/0 via 10.1.0.1", "0.0.0.0/0 via 10.1.0.2", "192.168.7.0/24 via 10.1.0.3"
	const waits = "waits"
	for _, c := range []struct {
		name, wanted, earlier string
		isSettled             bool
		unknownFor            int64
		want                  string // the routes of the next push
	}{
		{"no gateways", "10.1.0.0/16", "", false, 0, ""},
		{"a stale device has not had the time to ask", a, "", true, staleAsksWithin - 1, waits},
		{"it would have asked", a, "", true, staleAsksWithin, a},
		{"a further route", a + ", " + lan, a, true, staleAsksWithin, a + ", " + lan},
		{"its gateway has just changed", b + ", " + lan, a + ", " + lan, true, 0, lan},
		{"it may have another gateway", a, "", false, anyAsksWithin - 1, waits},
		{"and its request may have been lost", a, "", false, anyAsksWithin + 3*staleAsksWithin, waits},
		{"and does not ask", a, "", false, requestArrivesWithin, ""},
	} {
		wanted := routesOfText(t, c.wanted)
		var earlier [][]vl2.Route
		if c.earlier != "" {
			earlier = append(earlier, routesOfText(t, c.earlier))
		}
		k := presume(wanted, earlier, c.isSettled, c.unknownFor)
		if k.awaitsRequest != (c.want == waits) {
			t.Errorf("%s: it waits: %t", c.name, k.awaitsRequest)
		} else if got := k.routes.next(wanted).routes; !k.awaitsRequest && !slices.Equal(got, routesOfText(t, c.want)) {
			t.Errorf("%s: it pushes %v, want %s", c.name, got, c.want)
		}
		if k.areRight(wanted) != (c.earlier == "") {
			t.Errorf("%s: a change of gateways concerns the device: %t", c.name, !k.areRight(wanted))
		}
	}
}

func TestRouteHistoryExpires(t *testing.T) {
	var h routeHistory
	device := deviceKey{1, 2}
	h.advance(routeBasis{networks: network.NewWriter(nil).Set()})
	const changed = 1000
	h.note(deviceKey{1, allDevices}, changed)
	for _, c := range []struct {
		age            int64
		recent         int // the current state is one of them
		changedEarlier bool
	}{{anyAsksWithin, 2, false}, {anyAsksWithin + 1, 1, true}, {lowBandwidthAsksWithin, 1, true}, {lowBandwidthAsksWithin + 1, 1, false}} {
		h.expire(changed + c.age)
		if recent, changedEarlier := h.of(device, changed+c.age); len(recent) != c.recent || changedEarlier != c.changedEarlier {
			t.Errorf("after %d ms: %d recent states, and earlier ones: %t", c.age, len(recent), changedEarlier)
		}
	}
	if len(h.changes) > 0 {
		t.Errorf("it keeps %v", h.changes)
	}
}
