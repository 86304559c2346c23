package main

// repairNotices returns a sentence for each member that repairs itself, or has done so.
func (m *member) repairNotices() (notices []string) {
	for _, r := range m.cluster.Repairs() {
		notices = append(notices, r.Notice())
	}
	return notices
}

func (m *member) repairSamples() (all []sample) {
	for _, r := range m.cluster.Repairs() {
		all = append(all, sample{value: 1, labels: []string{r.Member, string(r.Cause)}})
	}
	if len(all) == 0 { // so that the metric exists
		all = append(all, sample{labels: []string{m.cluster.Name(), "none"}})
	}
	return all
}
