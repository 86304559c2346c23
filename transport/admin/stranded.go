package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// Stranded lists the devices that may know no working address of the root after a change of servers or endpoints. Such a device cannot
// fetch a newer planet, so somebody has to install one on it.
type Stranded struct {
	Count   int              `json:"count"`
	Devices []StrandedDevice `json:"devices,omitzero"` // up to 100: devices of networks first, then the most recently seen
	// Unknown counts the devices that were not checked, because the root does not know which planet they have.
	Unknown int `json:"unknown"`
	// OtherRoots is set if the planet has another root. Devices with the current planet are not counted then.
	OtherRoots bool `json:"other_roots,omitempty"`
}

// StrandedDevice is a device in [Stranded].
type StrandedDevice struct {
	Address  vl1.Address `json:"address"`
	Name     string      `json:"name,omitempty"` // in a network that authorizes it
	LastSeen time.Time   `json:"last_seen"`
	Planet   time.Time   `json:"planet"` // when its planet was made
}

// StrandedFinder is implemented by a [Source] that knows the planets of devices.
type StrandedFinder interface {
	// Stranded returns the devices that would be stranded if some endpoints stopped answering. Port 0 stands for all ports of an address.
	Stranded(ctx context.Context, without []netip.AddrPort) (*Stranded, error)
}

type strandedQuery struct {
	Without string `query:"without"` // addresses or endpoints, separated by commas
}

func (q *strandedQuery) endpoints() (all []netip.AddrPort, err error) {
	for text := range strings.FieldsFuncSeq(q.Without, func(r rune) bool { return r == ',' }) {
		endpoint, err := netip.ParseAddrPort(text)
		if address, bad := netip.ParseAddr(text); bad == nil {
			endpoint, err = netip.AddrPortFrom(address, 0), nil
		}
		if err != nil {
			why := fmt.Sprintf("request not understood: without has %q, which is neither an address nor an endpoint", text)
			return nil, &Error{Status: http.StatusBadRequest, Why: why}
		}
		all = append(all, endpoint)
	}
	return all, nil
}

var stranded = declare("GET /v1/planet/stranded", "find stranded devices",
	"Devices that know no working address of the root, now or without some addresses",
	func(s StrandedFinder, ctx context.Context, q *strandedQuery) (*Stranded, error) {
		without, err := q.endpoints()
		if err != nil {
			return nil, err
		}
		return s.Stranded(ctx, without)
	})

// Stranded implements [StrandedFinder].
func (c *Client) Stranded(ctx context.Context, without []netip.AddrPort) (*Stranded, error) {
	texts := make([]string, len(without))
	for i, endpoint := range without {
		texts[i] = endpoint.String()
	}
	return stranded.do(ctx, c, &strandedQuery{strings.Join(texts, ",")})
}
