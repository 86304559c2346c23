package faultlab

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/vl1"
)

// A name that the table lacks would silently stand for its first city.
func TestGlobeIsInTheTable(t *testing.T) {
	d, err := loadDistances()
	if err != nil {
		t.Fatal(err)
	}
	var machines []string
	for _, m := range globeMembers(5) {
		machines = append(machines, m.Name)
		if got := d.table[d.cities[m.Name]].Cluster; got != m.Cluster {
			t.Errorf("%s is a member of %s, but the table has it in %q", m.Name, m.Cluster, got)
		}
	}
	for _, plan := range globeDevices {
		machines = append(machines, plan.Name)
	}
	if got := len(slices.Compact(slices.Sorted(slices.Values(machines)))); got != 12+len(globeDevices) {
		t.Errorf("%d different machines: %v", got, machines)
	}
	named := slices.Concat(machines, asiaAndAustralia, slices.Collect(maps.Keys(misplaced)), slices.Collect(maps.Values(misplaced)))
	for _, name := range named {
		if _, found := d.cities[name]; !found || !slices.Contains(machines, name) {
			t.Errorf("%s is not a machine in a city of the table", name)
		}
	}
}

func TestResetsAreSeenInPackets(t *testing.T) {
	ids, err := client.ReadIdentities(strings.NewReader(identities), 2)
	if err != nil {
		t.Fatal(err)
	}
	var seen traffic
	began := time.Unix(1000, 0)
	for _, c := range []struct {
		after    time.Duration
		reported string
		want     int
	}{
		{0, "45.20.0.1:9993", 0},
		{0, "45.1.0.1:0", 1},
		{time.Second, "45.1.0.1:0", 1}, // a repetition
		{time.Minute, "[2a00:1::1]:0", 2},
	} {
		hello := vl1.Hello{Protocol: 12, Identity: ids[0].Identity, SentTo: netip.MustParseAddrPort(c.reported)}
		header := make([]byte, 28)
		ids[0].Address.Put(header[13:])
		header[27] = byte(vl1.VerbHello)
		seen.noteReset(vl1.AppendHello(header, &hello, new(vl1.Key)), began.Add(c.after))
		if seen.resets != c.want {
			t.Errorf("%+v: %d resets", c, seen.resets)
		}
	}
}
