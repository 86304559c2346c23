package console

import (
	"errors"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// peersData is one page of the peer list.
type peersData struct {
	Search string
	Old    bool // only those without the current planet
	Page   string
	Peers  *admin.PeerPage
	Known  int
}

// peerList is the page with all devices that use the root, whether they are in a network or not.
func peerList() *page {
	return &page{
		path: "/peers", template: "peers.html", title: "Connected devices", tab: clusterTab,
		manual: "clients.md",
		show: func(q *request) (any, error) {
			d := &peersData{Search: strings.TrimSpace(q.FormValue("search")), Page: q.FormValue("page"), Old: q.FormValue("old") != ""}
			s, err := q.Status(q.Context())
			if err != nil {
				return nil, err
			}
			d.Known, d.Peers = s.Peers.Known, new(admin.PeerPage)
			if isAddressPrefix(d.Search) {
				d.Peers, err = q.PeerPage(q.Context(), &admin.PeerQuery{Prefix: d.Search, Old: d.Old, Page: d.Page, Limit: perPage})
			}
			return d, err
		},
	}
}

// peerData is everything about one device.
type peerData struct {
	Address  vl1.Address
	Peer     *admin.Peer // nil: it never contacted the root
	Networks []admin.FoundDevice
	Upstream *admin.UpstreamDevice // nil: it is not on the foreign planet
	Explain  *admin.Explanations   // nil: it is not attached to a member
}

// Title returns the device's address.
func (d *peerData) Title() string { return d.Address.String() }

// peerDetails is the page of one device: its connection to the root, why its member was chosen, and its networks.
func peerDetails() *page {
	return &page{
		path: "/devices/{address}", template: "peer.html", tab: "/devices", every: 2 * time.Second,
		manual: "steering.md",
		show: func(q *request) (any, error) {
			a, err := vl1.ParseAddress(strings.ToLower(q.PathValue("address")))
			if err != nil {
				return nil, &admin.Error{Status: 404, Why: err.Error()}
			}
			d := &peerData{Address: a}
			found, err := q.FindDevices(q.Context(), &admin.DeviceQuery{Search: a.String()})
			if err != nil {
				return nil, err
			}
			if d.Networks = found.Devices; len(d.Networks) > 0 && d.Networks[0].Upstream != nil {
				d.Upstream = d.Networks[0].Upstream
				return d, nil
			}
			if d.Peer, err = q.Peer(q.Context(), a); errors.Is(err, admin.ErrNotFound) && len(d.Networks) > 0 {
				return d, nil
			} else if err != nil {
				return nil, err
			}
			if d.Explain, err = q.Explain(q.Context(), a.String(), ""); err != nil {
				d.Explain = nil // the device is too new to be in the log
			}
			return d, nil
		},
	}
}
