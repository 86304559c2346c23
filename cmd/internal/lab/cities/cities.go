// Package cities has measured round trips between the cities of the world, for tests and simulations. WonderNetwork measured them;
// rtt.csv names the source.
package cities

import (
	_ "embed"
	"encoding/csv"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

//go:embed rtt.csv
var measured string

// Roots is the number of cities in which ZeroTier ran Alice and Bob. They come first in a [Table].
const Roots = 12

// City is a row of the table.
type City struct {
	Name     string
	Lat, Lon float64
	Cluster  string // "alice" or "bob" in the cities of the roots, else empty

	toRoots [Roots]time.Duration // unmeasured if the table has no sample
}

const unmeasured time.Duration = -1

// Table lists the cities. A city's number is its index.
type Table []City

// Load returns all cities.
func Load() (Table, error) {
	r := csv.NewReader(strings.NewReader(measured))
	r.Comment = '#'
	rows, err := r.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("read rtt.csv: %w", err)
	}
	var table Table
	for _, row := range rows[1:] {
		city, err := parseCity(row)
		if err != nil {
			return nil, fmt.Errorf("read rtt.csv: %s: %w", row[0], err)
		}
		table = append(table, city)
	}
	return table, nil
}

// parseCity reads the columns city, country, lat, lon and role, and then a round trip for each root.
func parseCity(row []string) (city City, err error) {
	city.Name = row[0]
	city.Lat, err = strconv.ParseFloat(row[2], 64)
	if err != nil {
		return city, err
	}
	city.Lon, err = strconv.ParseFloat(row[3], 64)
	if err != nil {
		return city, err
	}
	if row[4] != "client" {
		city.Cluster = row[4]
	}
	for root, field := range row[5:] {
		if field == "" {
			city.toRoots[root] = unmeasured
			continue
		}
		ms, err := strconv.ParseFloat(field, 64)
		if err != nil {
			return city, err
		}
		city.toRoots[root] = time.Duration(ms * float64(time.Millisecond))
	}
	return city, nil
}

// Of returns the numbers of the cities of a cluster, "alice" or "bob".
func (t Table) Of(cluster string) (numbers []int) {
	for number, city := range t {
		if city.Cluster == cluster {
			numbers = append(numbers, number)
		}
	}
	return numbers
}

// RoundTrip returns the round trip between two cities. Without a measurement, it is the shortest one through the city of a root.
func (t Table) RoundTrip(a, b int) time.Duration {
	switch {
	case a == b:
		return 0
	case b < Roots && t[a].toRoots[b] != unmeasured:
		return t[a].toRoots[b]
	case a < Roots && t[b].toRoots[a] != unmeasured:
		return t[b].toRoots[a]
	}
	shortest := time.Duration(math.MaxInt64)
	for root := range Roots {
		if there, onward := t[a].toRoots[root], t[b].toRoots[root]; there != unmeasured && onward != unmeasured {
			shortest = min(shortest, there+onward)
		}
	}
	return shortest
}
