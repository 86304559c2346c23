package main

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
)

// operationMetrics are the metrics about what operators do and leave undone: versions, drains, upgrades and backups.
func operationMetrics(all *metrics) {
	add := all.add
	state := of(all, func(m *member) *fsm.State { return m.cluster.View().State() })
	program := build.Current()

	add("build_info", gauge, "Always 1; the labels name this program.", []string{"version", "commit"}, func(*member) []sample {
		return []sample{{value: 1, labels: []string{program.Version, program.Commit}}}
	})
	state("feature_level", gauge, "Feature level that the cluster uses.", func(s *fsm.State) float64 { return float64(s.Feature()) })
	add("feature_level_understood", gauge, "Highest feature level that this program understands.", nil, func(*member) []sample {
		return one(build.FeatureLevel)
	})
	add("draining", gauge, "1 while this member hands off its clients and takes no new ones.", nil, func(m *member) []sample {
		self, known := m.cluster.View().State().Member(m.cluster.ID())
		return one(yes(known && self.Draining()))
	})
	state("operation_running", gauge, "1 from the start of an upgrade or a rolling restart until it has ended or is abandoned.",
		func(s *fsm.State) float64 { return yes(s.Operation.Running()) })
	state("operation_step_timestamp_seconds", gauge, "Time of the last step of an upgrade or a rolling restart in seconds since 1970; 0: none.",
		func(s *fsm.State) float64 { return float64(s.Operation.Last) / 1000 })
	state("operation_failed", gauge, "1 if the cluster has taken back or given up its last upgrade or restart.",
		func(s *fsm.State) float64 { return yes(lastFailure(s) != "") })
	add("backup_scheduled", gauge, "1 if this member is configured to make backups.", nil, func(m *member) []sample {
		return one(yes(m.cfg.Backup.Store != ""))
	})
	add("problems", gauge, "Problems that rootctl status names at this member.", nil, func(m *member) []sample {
		_, problems := m.ready()
		return one(float64(len(problems)))
	})
}
