package lastseen

import (
	"strings"
	"testing"
)

// Device 0 is watched. Each device is silent from its minute until minute 300.
func TestOutageOfTheUplink(t *testing.T) {
	const office, shop, lan, never = "81.2.69.7", "89.160.20.7", "192.168.1.9", 300
	const reported = "1 offline at 14, 1 back at 300"
	for name, c := range map[string]struct {
		from      []string
		silent    []int64
		restartAt int
		want      string
	}{
		"two sites fall silent":        {[]string{office, shop}, []int64{10, 10}, 0, ""},
		"a minute apart":               {[]string{office, shop}, []int64{10, 11}, 0, ""},
		"the leader restarts":          {[]string{office, shop}, []int64{10, 10}, 60, ""},
		"it restarts at once":          {[]string{office, shop}, []int64{10, 10}, 11, ""},
		"the LAN is still heard":       {[]string{office, shop, lan}, []int64{10, 10, never}, 0, ""},
		"so is one behind CGNAT":       {[]string{office, shop, "100.64.0.9"}, []int64{10, 10, never}, 0, ""},
		"a device in that LAN goes":    {[]string{lan, office, shop, lan}, []int64{10, 5, 5, never}, 0, reported},
		"another site is heard":        {[]string{office, shop, "51.15.0.7"}, []int64{10, 10, never}, 0, reported},
		"the only site goes dark":      {[]string{office, "81.2.69.8"}, []int64{10, 10}, 0, reported},
		"that site has two VLANs":      {[]string{lan, "192.168.2.9"}, []int64{10, 10}, 0, reported},
		"that site has two families":   {[]string{office, "2001:db8::7"}, []int64{10, 10}, 0, reported},
		"the other site has left long": {[]string{office, shop}, []int64{10, 6}, 0, reported},
	} {
		watches := make([]int64, len(c.from))
		watches[0] = 5 * minute
		cl := newCluster(watches, func(i int, at int64) bool { return at < c.silent[i]*minute || at >= never*minute })
		cl.from = c.from
		for minutes := range 320 {
			if minutes == c.restartAt {
				cl.restart()
			}
			cl.run(minute)
			if want := c.want == "" && minutes < never; (minutes == 200 || minutes == 319) && cl.tracker.HoldsAlerts() != want {
				t.Errorf("%s: at minute %d, alerts are held: %t", name, minutes, !want)
			}
		}
		if got := strings.Join(cl.told, ", "); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// Device 0 stays away after the outage, and device 2 has left before it.
func TestOutageOfTheUplinkIsNotTimeOffline(t *testing.T) {
	const end = 3 * day
	cl := newCluster([]int64{hour, 0, 0}, func(i int, at int64) bool {
		return at < hour || (i < 2 && at < 2*hour) || (i == 1 && at >= end)
	})
	cl.from = []string{"81.2.69.7", "89.160.20.7", "51.15.0.7"}
	cl.run(end + 55*minute)
	if len(cl.told) > 0 {
		t.Errorf("the outage has counted for the watch: %q", cl.told)
	}
	cl.run(15 * minute)
	if len(cl.told) != 1 {
		t.Errorf("notices: %q, want one an hour after the outage", cl.told)
	}
	ledger, devices := ReadLedger(cl.records), cl.poll(true).Devices
	for i, want := range map[int]int64{0: 70 * minute, 2: 130 * minute} {
		// The leader notices the start and the end of the outage with its polls of all devices.
		if got := ledger.Silence(&devices[i], cl.now); got < want-5*minute || got > want+5*minute {
			t.Errorf("device %d is offline for %d minutes, want about %d", i, got/minute, want/minute)
		}
	}
}

// The last requests before an outage are up to a minute apart, or two if one is lost.
func TestOutageOfTheUplinkWithTheShortestWatch(t *testing.T) {
	const office, shop, step = "81.2.69.7", "89.160.20.7", 15 * second
	for _, watches := range [][]int64{{3 * minute, 0, 0, 0}, {3 * minute, 3 * minute, 3 * minute, 3 * minute}} {
		for outage := int64(10 * minute); outage < 15*minute; outage += step {
			for _, lostFor := range []int64{0, minute} {
				cl := newCluster(watches, func(i int, at int64) bool { return at < outage-lostFor || (i > 0 && at < outage) })
				cl.from = []string{office, shop, shop, shop}
				cl.run(30 * minute)
				if len(cl.told) > 0 {
					t.Errorf("watches %v, outage after %d s, lost requests for %d s: %q", watches, outage/second, lostFor/second, cl.told)
				}
			}
		}
	}
}
