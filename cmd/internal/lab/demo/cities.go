package main

import (
	"context"
	"fmt"
	"math"
	"net/netip"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// city is a simulated location of clients. The members are in the first cities of the list.
type city struct {
	name     string
	lat, lon float64
}

// cities has one city for each source prefix of the swarm.
var cities = []city{
	{"Amsterdam", 52.37, 4.89},
	{"New York", 40.71, -74.01},
	{"Singapore", 1.35, 103.82},
	{"Sao Paulo", -23.55, -46.63},
	{"Tokyo", 35.68, 139.69},
	{"Johannesburg", -26.2, 28.05},
	{"Sydney", -33.87, 151.21},
	{"San Francisco", 37.77, -122.42},
	{"London", 51.51, -0.13},
	{"Frankfurt", 50.11, 8.68},
	{"Mumbai", 19.08, 72.88},
	{"Toronto", 43.65, -79.38},
	{"Lagos", 6.52, 3.38},
	{"Moscow", 55.76, 37.62},
	{"Dubai", 25.2, 55.27},
	{"Mexico City", 19.43, -99.13},
	{"Santiago", -33.45, -70.67},
	{"Seoul", 37.57, 126.98},
	{"Madrid", 40.42, -3.7},
	{"Chicago", 41.88, -87.63},
}

func (c city) point() geo.Point { return geo.Point{Lat: c.lat, Lon: c.lon} }

// source returns the address prefix of the clients of city i.
func source(i int) netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{127, byte(64 + i), 0, 0}), 16)
}

func sources() string {
	var all []string
	for i := range cities {
		all = append(all, source(i).String())
	}
	return strings.Join(all, ",")
}

// mapCities sets the locations of the clients in the root. All round trips on loopback are alike, so steering can use only locations.
func (d *demo) mapCities(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	c := admin.NewClient(d.members[0].Socket())
	defer c.Close()
	set := [][2]string{
		{"steering_measured", "off"},
		// On a busy machine a member can stall, and its clients go to the second best one. By default they would stay there for ten
		// minutes, or for good if the gain is small.
		{"steering_dwell", "1m"},
		{"steering_hold_down", "1m"},
		{"steering_margin", "1ms"},
		{"steering_margin_percent", "0"},
	}
	for i, city := range cities {
		set = append(set, [2]string{"geo/" + source(i).String(), city.point().String() + " " + city.name})
	}
	for _, kv := range set {
		if _, err := c.SetSetting(ctx, kv[0], kv[1]); err != nil {
			return err
		}
	}
	return nil
}

type placement struct{ city, member int }

// where returns the city and the member of every client, from the first member that answers.
func (d *demo) where(ctx context.Context) (all map[vl1.Address]placement, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for _, m := range d.members {
		all = map[vl1.Address]placement{}
		c := admin.NewClient(m.Socket())
		err = c.Peers(ctx, admin.PeerFilter{}, func(p *admin.Peer) error {
			for _, path := range p.Paths {
				for i := range cities {
					if at := int(path.MemberID) - 1; at >= 0 && at < len(d.members) && source(i).Contains(path.Endpoint.Addr()) {
						all[p.Address] = placement{i, at}
						return nil
					}
				}
			}
			return nil
		})
		if c.Close(); err == nil {
			break
		}
	}
	return all, err
}

// atNearest counts the clients that are at the nearest member.
func (d *demo) atNearest(all map[vl1.Address]placement) (n int) {
	for _, w := range all {
		if w.member == nearest(w.city, len(d.members)) {
			n++
		}
	}
	return n
}

func nearest(from, members int) (best int) {
	least := math.Inf(1)
	for i := range members {
		if km := geo.Km(cities[i].point().Unit(), cities[from].point().Unit()); km < least {
			best, least = i, km
		}
	}
	return best
}

func (d *demo) print(title string, all map[vl1.Address]placement) {
	fmt.Fprintf(d.stderr, "\n%s: %d of %d clients are at the member nearest to them\n", title, d.atNearest(all), len(all))
	counts := map[placement]int{}
	for _, w := range all {
		counts[w]++
	}
	t := tabwriter.NewWriter(d.stderr, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(t, "clients in\t")
	for i := range d.members {
		fmt.Fprintf(t, "at m%d %s\t", i+1, cities[i].name)
	}
	fmt.Fprintln(t, "nearest\t")
	for i, city := range cities {
		fmt.Fprintf(t, "%s\t", city.name)
		for m := range d.members {
			fmt.Fprintf(t, "%d\t", counts[placement{i, m}])
		}
		fmt.Fprintf(t, "m%d\t\n", nearest(i, len(d.members))+1)
	}
	_ = t.Flush()
	fmt.Fprintln(d.stderr)
}

// steer prints where the clients started and how they move to the nearest member.
func (d *demo) steer(ctx context.Context) {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	first := map[vl1.Address]placement{}
	began, printed, shown := time.Now(), time.Now(), false
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now, err := d.where(ctx)
		if err != nil {
			continue // the member was killed or is busy
		}
		for a, w := range now {
			if _, ok := first[a]; !ok {
				first[a] = w
			}
		}
		if !shown && len(first) >= d.clients {
			d.print("at the start", first)
			shown = true
		}
		switch {
		case shown && d.atNearest(now) >= d.clients:
			d.print(fmt.Sprintf("after %v", time.Since(began).Round(time.Second)), now)
			return
		case len(now) > 0 && time.Since(printed) >= time.Second:
			printed = time.Now()
			fmt.Fprintf(d.stderr, "steering: %d of %d clients are at the member nearest to them\n", d.atNearest(now), len(now))
		}
	}
}
