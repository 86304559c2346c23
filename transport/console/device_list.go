package console

import (
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// deviceRows is one page of a table of devices.
type deviceRows struct {
	*admin.DevicePage
	Search  string
	Page    string // "": the first one
	relayed *admin.RelayedDevices
}

// searchDevices returns the page of devices that the URL asks for, among those that a filter selects.
func (q *request) searchDevices(filter admin.DeviceSearch) (rows *deviceRows, err error) {
	rows = &deviceRows{Search: strings.TrimSpace(q.FormValue("search")), Page: q.FormValue("page")}
	filter.Search, filter.Page, filter.Limit = rows.Search, rows.Page, perPage
	source, err := optional[admin.DeviceSearcher](q)
	if err != nil {
		return nil, err
	}
	rows.DevicePage, err = source.SearchDevices(q.Context(), &filter)
	rows.relayed = q.relayed()
	return rows, err
}

// relayed returns nil if the session may not know it. As in the admin API, it is about the whole cluster: the traffic may belong to any
// network.
func (q *request) relayed() *admin.RelayedDevices {
	if q.session.rights.Limited() || q.server.relayed.ask == nil {
		return nil
	}
	return q.server.relayed.recent(q.Context())
}

// Relayed returns whether the cluster relays for a device, or "" if that is unknown.
func (r *deviceRows) Relayed(d admin.Device) string { return relayedText(r.relayed, &d) }

func relayedText(relayed *admin.RelayedDevices, d *admin.Device) string {
	if relayed == nil {
		return ""
	}
	_, byCluster := slices.BinarySearch(relayed.Devices, d.Address)
	byForeignRoot := d.Upstream != nil && !d.Upstream.Endpoint.IsValid()
	switch {
	case byCluster || byForeignRoot:
		return "yes"
	case !d.Online || len(relayed.Unasked) > 0:
		return ""
	}
	return "no"
}

// Link returns the URL of another page of the same search.
func (r *deviceRows) Link(page string) string {
	return "?" + url.Values{"search": {r.Search}, "page": {page}}.Encode()
}

// deviceListData is the devices of all networks.
type deviceListData struct {
	Rows   *deviceRows
	Others []admin.Peer // that use the root, and match the search, but are not among the rows
}

// deviceList is the page to find a device, whatever its network.
func deviceList() *page {
	return &page{
		path: "/devices", template: "devices.html", title: "Devices", tab: "/devices", every: 5 * time.Second, narrows: true,
		show: showDeviceList,
	}
}

func showDeviceList(q *request) (any, error) {
	d := new(deviceListData)
	search := strings.TrimSpace(q.FormValue("search"))
	var byAddress errgroup.Group // runs beside the other search, because both are slow
	if search != "" && isAddressPrefix(search) && q.FormValue("page") == "" && !q.session.rights.Limited() {
		byAddress.Go(func() error {
			peers, err := q.PeerPage(q.Context(), &admin.PeerQuery{Prefix: search, Limit: perPage})
			if err == nil {
				d.Others = peers.Peers
			}
			return err
		})
	}
	rows, err := q.searchDevices(admin.DeviceSearch{})
	if err := errors.Join(byAddress.Wait(), err); err != nil {
		return nil, err
	}
	d.Rows = rows
	d.Others = slices.DeleteFunc(d.Others, func(p admin.Peer) bool {
		return slices.ContainsFunc(rows.Devices, func(row admin.FoundDevice) bool { return row.Address == p.Address })
	})
	return d, nil
}

func isAddressPrefix(text string) bool {
	_, _, err := vl1.ParseAddressRange(strings.ToLower(text))
	return err == nil
}
