package console

import (
	"math"
	"slices"
	"time"

	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/transport/admin"
)

// mapData is drawn over the world map. One unit is a degree, and the top edge is 84 degrees north.
type mapData struct {
	Members []mapMember
	Clients []mapClients
	Nowhere int             // clients without a known location
	Moves   []admin.Rescue  // failovers in progress
	Active  map[string]int  // clients of each member
	Lost    []*admin.Member // members without a known location
}

type mapMember struct {
	*admin.Member
	X, Y   float64
	Colour int
}

// mapClients are the clients of one member at one location, and the line to that member.
type mapClients struct {
	X, Y, R    float64
	ToX, ToY   float64
	Colour     int
	Peers      int
	Member     string
	Unattached bool // the member has no known location
}

const (
	north   = 84
	colours = 8
)

// worldMap is the page with the members and where their clients are.
func worldMap() *page {
	return &page{
		path: "/map", template: "map.html", title: "Map", tab: clusterTab, every: time.Second,
		manual: "steering.md",
		show: func(q *request) (any, error) {
			m, err := q.Members(q.Context())
			if err != nil {
				return nil, err
			}
			at, clients := q.server.geo.get(q.Context()), q.server.places.get(q.Context())
			d := &mapData{Moves: m.Rescues, Active: q.server.active.get(q.Context())}
			if at != nil && clients != nil {
				d.draw(m, at, clients)
			}
			return d, nil
		},
	}
}

func (d *mapData) draw(m *admin.Members, at *admin.GeoStatus, clients *admin.PeerPlaces) {
	places := map[string]geo.Point{}
	for _, g := range at.Members {
		if p, err := geo.ParsePoint(g.Position); err == nil {
			places[g.Name] = p
		}
	}
	for i := range m.Members {
		o := &m.Members[i]
		if p, ok := places[o.Name]; ok {
			d.Members = append(d.Members, mapMember{o, p.Lon + 180, north - p.Lat, i % colours})
		} else {
			d.Lost = append(d.Lost, o)
		}
	}
	d.Nowhere = clients.Unknown
	most := 1
	for _, p := range clients.Places {
		most = max(most, p.Peers)
	}
	for _, p := range clients.Places {
		c := mapClients{X: p.Longitude + 180, Y: north - p.Latitude, R: 0.8 + 3*math.Sqrt(float64(p.Peers)/float64(most)), Peers: p.Peers, Member: p.Member}
		if i := slices.IndexFunc(d.Members, func(m mapMember) bool { return m.Name == p.Member }); i >= 0 {
			to := d.Members[i]
			c.ToX, c.ToY, c.Colour = to.X, to.Y, to.Colour
		} else {
			c.Unattached = true
		}
		d.Clients = append(d.Clients, c)
	}
}
