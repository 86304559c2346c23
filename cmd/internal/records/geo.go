package records

import (
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// GeoDatabase names the geo database of the cluster. It stays, because no backup has the file.
var GeoDatabase = declareSingle(Stays, Collection[Geo]{
	Name: "geo", Noun: "geo database", Level: asDocuments, SealedAs: sealedAs("geo URL"),
	Describe: func(g *Geo) string { return joinWords(g.Type, g.Hash) },
})

// Geo is a geo database.
type Geo struct {
	admin.GeoDatabase
	SHA256     string    `json:"sha256"`
	URL        Sealed    `json:"url,omitempty"` // it may hold a licence key
	Downloaded time.Time `json:"downloaded,omitzero"`
}
