package console

import (
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"rsc.io/qr"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl1"
)

type planetData struct {
	*admin.Planet
	Adoption *admin.Adoption
	Members  []admin.Member // members that clients cannot find, because they are not in the planet
	QR       string         // the link for phones, as the path of an SVG picture; "": the planet is too large
	QRSize   int
	Upstream *admin.Upstream // nil: none
	Curve    string          // adoption over time: points of an SVG polyline in a box of 100 by 24
	Old      []admin.Peer    // some peers that do not have the planet yet
	Stranded *admin.Stranded // nil: not known yet

	Shell, PowerShell string // scripts that install it
	PhoneLink, Base64 string // the forms that the apps for phones take
}

// planet is the page with the file that every device needs, and how many have it.
func planet() *page {
	return &page{
		path: "/planet", template: "planet.html", title: "Planet file", tab: clusterTab, every: 5 * time.Second,
		manual: "planet.md",
		show: func(q *request) (any, error) {
			p, err := q.Planet(q.Context())
			if err != nil {
				return nil, err
			}
			status, err := q.Status(q.Context())
			if err != nil {
				return nil, err
			}
			d := &planetData{Planet: p, Upstream: status.Upstream, Stranded: q.server.stranded.get(q.Context())}
			if d.Adoption = q.server.adoption.get(q.Context()); d.Adoption == nil {
				d.Adoption = &admin.Adoption{}
			}
			d.Curve = adoptionLine(d.Adoption.Curve)
			if d.Adoption.Adopted < d.Adoption.Peers {
				old, err := q.PeerPage(q.Context(), &admin.PeerQuery{Old: true, Limit: maxOld})
				if err != nil {
					return nil, err
				}
				d.Old = old.Peers
			}
			m, err := q.Members(q.Context())
			if err != nil {
				return nil, err
			}
			for i := range m.Members {
				if o := &m.Members[i]; o.Status == admin.StatusUp && len(o.Published) == 0 {
					d.Members = append(d.Members, *o)
				}
			}
			if w, _, err := vl1.DecodeWorld(p.Raw); err == nil {
				device := install.Planet{World: w, TCP: p.TCP}
				d.Shell, d.PowerShell = install.Shell(device), install.PowerShell(device)
			}
			d.PhoneLink, d.Base64 = install.PhoneLink(p.Raw), base64.StdEncoding.EncodeToString(p.Raw)
			d.QR, d.QRSize = qrCode(d.PhoneLink)
			return d, nil
		},
	}
}

const maxOld = 5

// adoptionLine draws the share of the devices that have the planet.
func adoptionLine(points []admin.AdoptionPoint) string {
	if len(points) < 2 {
		return ""
	}
	var b strings.Builder
	first, last := points[0].Time, points[len(points)-1].Time
	for _, p := range points {
		fmt.Fprintf(&b, "%.1f,%.1f ", 100*float64(p.Time.Sub(first))/float64(max(1, last.Sub(first))), 23-22*float64(p.Adopted)/float64(max(1, p.Peers)))
	}
	return strings.TrimSpace(b.String())
}

// qrCode returns the path of an SVG picture, and the length of its sides with a margin.
func qrCode(text string) (path string, size int) {
	const margin = 4
	c, err := qr.Encode(text, qr.L)
	if err != nil {
		return "", 0
	}
	var b strings.Builder
	for y := range c.Size {
		for x := 0; x < c.Size; x++ {
			from := x
			for x < c.Size && c.Black(x, y) {
				x++
			}
			if x > from {
				fmt.Fprintf(&b, "M%d %dh%dv1h-%dz", from+margin, y+margin, x-from, x-from)
			}
		}
	}
	return b.String(), c.Size + 2*margin
}

// planetFile is the download of the planet.
func planetFile() *page {
	return &page{path: "/planet/file", show: func(q *request) (any, error) {
		p, err := q.Planet(q.Context())
		if err != nil {
			return nil, err
		}
		return &file{"planet", p.Raw}, nil
	}}
}
