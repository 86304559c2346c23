package console

import "github.com/rootd/rootd/transport/admin"

// servicesData is what the page of services shows.
type servicesData struct {
	networkData
	Certificates *admin.Certificates // nil: the source has none
}

func showServices(q *request) (any, error) {
	n, err := q.network()
	if err != nil {
		return nil, err
	}
	d := &servicesData{Network: n, Part: "services"}
	if source, ok := q.Source.(admin.DeviceCertificates); ok {
		d.Certificates, err = source.Certificates(q.Context(), &admin.CertificatesQuery{Network: n.ID})
	}
	return d, err
}
