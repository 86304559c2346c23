package admin

import (
	"context"
	"fmt"
	"net/http"

	"github.com/rootd/rootd/transport/vl1"
)

// PeerPager is implemented by a [Source] that lists peers in pages.
type PeerPager interface {
	PeerPage(ctx context.Context, q *PeerQuery) (*PeerPage, error)
}

// PeerQuery selects a page of peers.
type PeerQuery struct {
	Prefix string `query:"prefix"` // leading hexadecimal digits of the address
	Old    bool   `query:"old"`    // only peers that do not have the current planet
	Page   string `query:"page"`   // [PeerPage.Next] of the page before; "" = the first
	Limit  int    `query:"limit"`  // 0 = 50
}

// PeerPage is a part of all peers, in an unspecified order.
type PeerPage struct {
	Peers []Peer `json:"peers"`
	Next  string `json:"next,omitempty"` // "" = this is the last page
}

var peerPage = declare("GET /v1/peers-page", "list devices", "A page of devices", PeerPager.PeerPage)

func (c *Client) PeerPage(ctx context.Context, q *PeerQuery) (*PeerPage, error) {
	return peerPage.do(ctx, c, q)
}

// PeerMapper is implemented by a [Source] that counts peers by their place.
type PeerMapper interface {
	PeerPlaces(ctx context.Context) (*PeerPlaces, error)
}

// PeerPlaces counts the peers that are attached to a member.
type PeerPlaces struct {
	Places  []PeerPlace `json:"places"`
	Unknown int         `json:"unknown"` // peers without a place
}

// PeerPlace counts the peers of one member in a square of [PlaceSize] degrees.
type PeerPlace struct {
	Latitude  float64 `json:"latitude"` // of its centre
	Longitude float64 `json:"longitude"`
	Member    string  `json:"member"`
	Peers     int     `json:"peers"`
}

// PlaceSize is the side of a square on the map, in degrees.
const PlaceSize = 3

var peerPlaces = plain("GET /v1/peers-places", "locate devices", "Number of devices by location and server", PeerMapper.PeerPlaces)

func (c *Client) PeerPlaces(ctx context.Context) (*PeerPlaces, error) {
	return peerPlaces.do(ctx, c, &none{})
}

// MaxImport is the limit of identities in one request.
const MaxImport = 1000

// Importer is implemented by a [Source] that can add identities to its log before their peers send a HELLO. It does not validate
// them. A member that is not the leader forwards them.
type Importer interface {
	// ImportPeers returns when all identities are in the log. Peers that are in the log already do not change, so a call can be
	// repeated.
	ImportPeers(ctx context.Context, ids []vl1.Identity) (*Imported, error)
}

// Imported is the result of an import.
type Imported struct {
	Created int `json:"created"`
	Known   int `json:"known"` // were in the log already
	// Collisions lists addresses that belong to another identity. Their imports were refused.
	Collisions []vl1.Address `json:"collisions,omitzero"`
}

type identities struct {
	Binary []byte `body:"identities in binary form, one after the other"`
}

var importPeers = declare("POST /v1/peers", "import devices", "Add identities to the log before their devices send a HELLO",
	func(s Importer, ctx context.Context, q *identities) (*Imported, error) {
		ids, err := decodeIdentities(q.Binary)
		if err != nil {
			return nil, &Error{Status: http.StatusBadRequest, Why: err.Error()}
		}
		return s.ImportPeers(ctx, ids)
	}).limit(MaxImport * vl1.IdentityLen)

func decodeIdentities(b []byte) ([]vl1.Identity, error) {
	ids := make([]vl1.Identity, 0, len(b)/vl1.IdentityLen)
	for len(b) > 0 {
		id, n, err := vl1.DecodeIdentity(b)
		if err != nil {
			return nil, fmt.Errorf("identity %d: %w", len(ids)+1, err)
		}
		ids, b = append(ids, id), b[n:]
	}
	return ids, nil
}

var _ Importer = (*Client)(nil)

// ImportPeers implements [Importer], for at most [MaxImport] identities.
func (c *Client) ImportPeers(ctx context.Context, ids []vl1.Identity) (*Imported, error) {
	body := make([]byte, 0, len(ids)*vl1.IdentityLen)
	for i := range ids {
		body = ids[i].AppendBinary(body)
	}
	return importPeers.do(ctx, c, &identities{body})
}
