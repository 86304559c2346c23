package console

import (
	"net/http"

	"github.com/rootd/rootd/transport/admin"
)

// whyData is a question about a connection, and its answer.
type whyData struct {
	networkData
	Query     admin.WhyQuery
	Known     []string // names to choose from
	Mistake   *admin.Error
	Diagnosis *admin.Diagnosis // nil: nothing was asked yet
}

// networkWhy is the page that finds out why a device does not reach something.
func networkWhy() *page {
	return &page{
		path: "/networks/{id}/why", template: "why.html", tab: "/networks", show: showWhy,
		manual: "troubleshooting.md#devices-do-not-reach-each-other",
	}
}

func showWhy(q *request) (any, error) {
	const mostNames = 200
	n, err := q.network()
	if err != nil {
		return nil, err
	}
	source, err := optional[admin.Diagnoser](q)
	if err != nil {
		return nil, err
	}
	form := q.URL.Query()
	d := &whyData{Network: n, Part: "why"}
	d.Query = admin.WhyQuery{Network: n.ID, From: form.Get("from"), To: form.Get("to"), Protocol: form.Get("protocol")}
	if d.Query.From != "" && d.Query.To != "" {
		d.Diagnosis, err = source.Why(q.Context(), &d.Query)
		if err != nil && errorOf(err).Status >= http.StatusInternalServerError {
			return nil, err
		}
		if err == nil {
			return d, nil // without the names: listing devices waits for members that are cut off
		}
		d.Mistake = errorOf(err)
	}
	found, err := q.FindDevices(q.Context(), &admin.DeviceQuery{Network: n.ID, Limit: mostNames})
	if err != nil {
		return nil, err
	}
	for i := range found.Devices {
		if name := found.Devices[i].Name; name != "" {
			d.Known = append(d.Known, name)
		}
	}
	return d, nil
}

// Remedy returns the page on which the cause can be removed. Its path is empty if there is none.
func (d *whyData) Remedy() item {
	network := "/networks/" + d.ID.String()
	switch cause := d.Diagnosis.Cause; {
	case cause == admin.CauseRule:
		return item{network + "/rules", "Open the policy"}
	case cause == admin.CausePlanet:
		return item{network + "/invitations", "Make an invitation"}
	case cause == admin.CauseGateway, cause == admin.CauseNoRoute:
		return item{network + "/routes", "Open the routes"}
	case d.Diagnosis.Device != 0:
		return item{network + "/devices/" + d.Diagnosis.Device.String(), "Open the device"}
	}
	return item{}
}
