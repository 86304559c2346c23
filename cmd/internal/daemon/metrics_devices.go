package daemon

// maxWatchedSeries limits the series of one metric, because a watched tag can cover any number of devices.
const maxWatchedSeries = 1000

// deviceMetrics are the metrics about watched devices.
func deviceMetrics(all *metrics) {
	const help = "1 while a watched device is reported as offline, otherwise 0. Of more than 1,000 devices, those offline come first."
	all.add("network_device_offline", gauge, help, []string{"network", "address", "name"}, func(m *member) []sample {
		var offline, others []sample
		for _, d := range m.networks.Admin().WatchedDevices() {
			labels := []string{d.Network.String(), d.Address.String(), d.Name}
			if d.IsOffline {
				offline = append(offline, sample{value: 1, labels: labels})
			} else {
				others = append(others, sample{labels: labels})
			}
		}
		series := append(offline, others...)
		return series[:min(len(series), maxWatchedSeries)]
	})
}
