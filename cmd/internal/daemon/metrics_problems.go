package daemon

import (
	"context"
	"slices"

	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/problem"
)

// problemMetrics are the metrics that count problems.
func problemMetrics(all *metrics) {
	const help = "Problems that rootctl status lists at this member, by their code."
	all.add("problem", gauge, help, []string{"code", "severity"}, (*member).problemSamples)
	all.add("problems", gauge, "Problems of this member that an upgrade must not add to.", nil, func(m *member) []sample {
		_, problems := m.Ready()
		return one(float64(len(problems)))
	})
}

// problemSamples returns a sample for each declared code, so that a series exists before its problem does.
func (m *member) problemSamples() (all []sample) {
	counts := map[string]float64{}
	for _, p := range problem.Fold(m.listProblems(context.Background())) {
		counts[p.Code]++
	}
	for _, k := range problem.Kinds() {
		all = append(all, sample{value: counts[k.Code], labels: []string{k.Code, string(k.Severity)}})
	}
	return all
}

// unreachedSamples returns a sample for each endpoint of each member.
func (m *member) unreachedSamples() (all []sample) {
	state := m.cluster.View().State()
	for i := range state.Members {
		o := &state.Members[i]
		unreached := cluster.Unreached(state, o)
		for _, endpoint := range o.Endpoints {
			all = append(all, sample{value: yes(slices.Contains(unreached, endpoint)), labels: []string{o.Name, endpoint.String()}})
		}
	}
	return all
}

// repairSamples returns a sample for each member that repairs itself, or has done so.
func (m *member) repairSamples() (all []sample) {
	for _, r := range m.cluster.Repairs() {
		all = append(all, sample{value: 1, labels: []string{r.Member, string(r.Cause)}})
	}
	if len(all) == 0 { // so that the metric exists
		all = append(all, sample{labels: []string{m.cluster.Name(), "none"}})
	}
	return all
}
