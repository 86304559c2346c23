package main

import (
	"crypto/x509"
	"time"
)

// pagesMetrics are the metrics about the certificates of the public pages, and whether devices can fetch those.
func pagesMetrics(all *metrics) {
	dates := func(name, help string, date func(*x509.Certificate) time.Time) {
		all.add(name, gauge, help, []string{"source"}, func(m *member) (samples []sample) {
			for source, c := range m.portal.Load().Certificates() {
				samples = append(samples, sample{value: float64(date(c).Unix()), labels: []string{source}})
			}
			return samples
		})
	}
	dates("certificate_start_timestamp_seconds", "Start of a certificate that browsers get, in seconds since 1970: by acme, from a file, or of the web_server in front.",
		func(c *x509.Certificate) time.Time { return c.NotBefore })
	dates("certificate_expiry_timestamp_seconds", "End of that certificate, in seconds since 1970.",
		func(c *x509.Certificate) time.Time { return c.NotAfter })
	all.add("pages_unreached", gauge, "1 if this member has failed to fetch the public pages as a device would.", nil, func(m *member) []sample {
		return one(yes(m.portal.Load().LastStatus().Unreached != ""))
	})
}
