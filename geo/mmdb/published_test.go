package mmdb_test

import (
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/geo/mmdb"
)

func TestPublishedDatabases(t *testing.T) {
	for _, name := range []string{"GeoIP2-City-Test.mmdb", "GeoLite2-City-Test.mmdb"} {
		db, err := mmdb.Open(filepath.Join("testdata", name))
		if err != nil {
			t.Fatal(err)
		}
		p, network, ok := db.City(netip.MustParseAddr("81.2.69.142"))
		if !ok || p.City != "London" || p.Country != "GB" || p.RadiusKm != 10 || network.String() != "81.2.69.142/31" {
			t.Errorf("%s: %+v in %s", name, p, network)
		}
		if p, ok := db.Locate(netip.MustParseAddr("81.2.69.142")); !ok || geo.Km(p.Unit, geo.Point{Lat: 51.51, Lon: -0.09}.Unit()) > 2 {
			t.Errorf("%s: %+v", name, p)
		}
	}
}
