package admin

import (
	"context"
	"io"
	"time"
)

// GeoDatabases is implemented by a [Source] that gives all members one geo database.
type GeoDatabases interface {
	// SetGeoDatabase returns when the log names the database. The members then fetch it from each other.
	SetGeoDatabase(ctx context.Context, q *GeoDatabaseFile) (*GeoDatabase, error)
	RemoveGeoDatabase(ctx context.Context) (*GeoDatabase, error)
}

// GeoDatabaseFile is a database in the MaxMind format: plain, with gzip, or in a tar file with gzip.
type GeoDatabaseFile struct {
	// FromURL means that the body is not the file but its URL, from which the leader gets it again every day.
	FromURL bool      `query:"url"`
	Body    io.Reader `body:"the file, or its URL"`
}

// GeoDatabase is the database of the cluster. Hash is empty if there is none.
type GeoDatabase struct {
	Hash  string    `json:"hash"` // as in [GeoMember]
	Type  string    `json:"type"`
	Built time.Time `json:"built,omitzero"`
	Bytes int64     `json:"bytes"`
	Host  string    `json:"host,omitempty"` // of its URL, which may hold a secret; "": it came as a file
}

var (
	setGeoDatabase = declare("PUT /v1/geo/database", "set the geo database", "Give all servers a geo database",
		GeoDatabases.SetGeoDatabase)
	removeGeoDatabase = plain("DELETE /v1/geo/database", "remove the geo database", "Take it from all servers",
		GeoDatabases.RemoveGeoDatabase)

	_ GeoDatabases = (*Client)(nil)
)

// SetGeoDatabase implements [GeoDatabases].
func (c *Client) SetGeoDatabase(ctx context.Context, q *GeoDatabaseFile) (*GeoDatabase, error) {
	return setGeoDatabase.do(ctx, c, q)
}

// RemoveGeoDatabase implements [GeoDatabases].
func (c *Client) RemoveGeoDatabase(ctx context.Context) (*GeoDatabase, error) {
	return removeGeoDatabase.do(ctx, c, &none{})
}
