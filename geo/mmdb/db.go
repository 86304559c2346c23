// Package mmdb looks up positions in a database file in the MaxMind format: GeoLite2 City, GeoIP2 City, DB-IP City and others whose
// records have a location, or a latitude and a longitude as in ip-location-db. It downloads nothing. The operator provides the file and
// may replace it at any time.
//
// A [DB] is an immutable, verified database. A [File] follows a file and always has the last good DB of it. Any goroutine may call
// anything.
//
// The whole file is read into memory, because truncating a memory-mapped file would kill the process. A damaged file is refused with
// the reason, and the previous database stays in use. A lookup does not allocate.
package mmdb

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"sync"
	"time"

	"github.com/oschwald/geoip2-golang/v2"
	"github.com/oschwald/maxminddb-golang/v2"

	"github.com/rootd/rootd/geo"
)

// ErrDatabase is wrapped when a file is not a usable database.
var ErrDatabase = errors.New("not a database of positions")

// Info identifies a database.
type Info struct {
	Type   string // from the file, such as "GeoLite2-City"
	Built  time.Time
	Size   int // bytes
	SHA256 [sha256.Size]byte
}

// Short returns the first bytes of the hash, enough to tell databases apart.
func (i Info) Short() string { return hex.EncodeToString(i.SHA256[:8]) }

// DB is a verified database. It is immutable.
type DB struct {
	Info
	reader  *maxminddb.Reader
	records sync.Pool // of *record, so that a lookup does not allocate
}

// record is the part of a database record that a position needs. Missing fields keep their old values.
type record struct {
	Location struct {
		Latitude  float64 `maxminddb:"latitude"`
		Longitude float64 `maxminddb:"longitude"`
		Radius    uint16  `maxminddb:"accuracy_radius"`
	} `maxminddb:"location"`

	// The flat layout of ip-location-db.
	Latitude  float64 `maxminddb:"latitude"`
	Longitude float64 `maxminddb:"longitude"`
}

// flatNames are the names of a place in the flat layout.
type flatNames struct {
	City    string `maxminddb:"city"`
	Country string `maxminddb:"country_code"`
}

// Parse verifies a database and keeps b. This takes a second or two for a large one.
func Parse(b []byte) (db *DB, err error) {
	defer func() {
		if r := recover(); r != nil { // the library can panic on a damaged file
			db, err = nil, fmt.Errorf("%w: reading it failed: %v", ErrDatabase, r)
		}
	}()
	reader, err := maxminddb.OpenBytes(b)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDatabase, err)
	}
	if v := reader.Metadata.BinaryFormatMajorVersion; v != 2 {
		return nil, fmt.Errorf("%w: it has format version %d, not 2", ErrDatabase, v)
	}
	db = &DB{
		reader: reader,
		Type:   cmp.Or(reader.Metadata.DatabaseType, "unnamed"), Built: reader.Metadata.BuildTime().UTC(),
		Size: len(b), SHA256: sha256.Sum256(b),
		records: sync.Pool{New: func() any { return new(record) }},
	}
	if err := db.holdsPositions(); err != nil {
		return nil, err
	}
	return db, nil
}

// holdsPositions walks the whole tree, decodes the position of every record, and refuses a database without positions. That is all that
// [DB.Locate] reads. The library's Verify also decodes all names in all languages, which takes seven times as long.
func (db *DB) holdsPositions() error {
	found, rec := false, new(record)
	seen := map[uintptr]bool{} // millions of networks share far fewer records
	for r := range db.reader.Networks() {
		if r.Err() == nil && seen[r.Offset()] {
			continue
		}
		seen[r.Offset()] = true
		_, ok, err := db.read(r, rec)
		if err != nil {
			return fmt.Errorf("%w: the record of %s: %w", ErrDatabase, r.Prefix(), err)
		}
		found = found || ok
	}
	if !found {
		return fmt.Errorf("%w: no record of this %s has a location: a City database is needed", ErrDatabase, db.Type)
	}
	return nil
}

// Locate implements [geo.Locator]. It returns no names: see [DB.City].
func (db *DB) Locate(a netip.Addr) (geo.Place, bool) {
	rec := db.records.Get().(*record)
	p, ok, err := db.read(db.reader.Lookup(a.Unmap().WithZone("")), rec)
	db.records.Put(rec)
	return p, ok && err == nil
}

// read returns the place in a record, and false if it has none.
func (db *DB) read(r maxminddb.Result, rec *record) (geo.Place, bool, error) {
	l := &rec.Location
	l.Latitude, l.Longitude, l.Radius = math.NaN(), math.NaN(), 0
	rec.Latitude, rec.Longitude = math.NaN(), math.NaN()
	if err := r.Decode(rec); err != nil {
		return geo.Place{}, false, err
	}
	flatIsZero := rec.Latitude == 0 && rec.Longitude == 0 // a converter's default for an empty column
	if math.IsNaN(l.Latitude) && !flatIsZero {
		l.Latitude, l.Longitude = rec.Latitude, rec.Longitude
	}
	if !(math.Abs(l.Latitude) <= 90 && math.Abs(l.Longitude) <= 180) { // also false for NaN
		return geo.Place{}, false, nil
	}
	return geo.Place{Unit: geo.Point{Lat: l.Latitude, Lon: l.Longitude}.Unit(), RadiusKm: int(l.Radius), Source: "database"}, true, nil
}

// City returns the place of an address with names, and the network it applies to.
func (db *DB) City(a netip.Addr) (geo.Place, netip.Prefix, bool) {
	p, ok := db.Locate(a)
	if !ok {
		return p, netip.Prefix{}, false
	}
	r := db.reader.Lookup(a.Unmap().WithZone(""))
	p.City, p.Country = names(r)
	return p, r.Prefix(), true
}

// names returns empty names if they are damaged: [Parse] does not check them.
func names(r maxminddb.Result) (city, country string) {
	defer func() { _ = recover() }() // the library can panic on a damaged file
	var flat flatNames
	if r.Decode(&flat) == nil && flat != (flatNames{}) {
		return flat.City, flat.Country
	}
	var full geoip2.City
	if r.Decode(&full) != nil {
		return "", ""
	}
	return full.City.Names.English, full.Country.ISOCode
}
