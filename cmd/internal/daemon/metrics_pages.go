package daemon

// pagesMetrics are the metrics about the certificates of the public pages, and whether devices can fetch those.
func pagesMetrics(all *metrics) {
	const expiry = "End of a certificate that browsers get, in seconds since 1970: by acme, from a file, or of the web_server in front."
	all.add("certificate_expiry_timestamp_seconds", gauge, expiry, []string{"source"}, func(m *member) (samples []sample) {
		for source, c := range m.portal.Load().Certificates() {
			samples = append(samples, sample{value: float64(c.NotAfter.Unix()), labels: []string{source}})
		}
		return samples
	})
	all.add("certificates_expiring", gauge, "Certificates in the last sixth of their life and their last 30 days, or expired.", nil,
		func(m *member) []sample { return one(float64(len(m.portal.Load().ExpiringCertificates()))) })
	all.add("pages_unreached", gauge, "1 if this member cannot reach its portal as a device would.", nil, func(m *member) []sample {
		return one(yes(m.portal.Load().LastStatus().Unreached != ""))
	})
}
