package daemon

import (
	"github.com/rootd/rootd/cmd/internal/upgrade"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/transport/admin"
)

// operationMetrics are the metrics about what operators do and leave undone: versions, drains, upgrades, backups and the second cluster.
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
	add("draining", gauge, "1 while this member hands off its devices and takes no new ones.", nil, func(m *member) []sample {
		self, known := m.cluster.View().State().Member(m.cluster.ID())
		return one(yes(known && self.Draining()))
	})
	add("state_confirmations_total", counter, "Times that a request has waited for a quorum to confirm the state of this member.", nil,
		func(m *member) []sample { return one(float64(m.cluster.Confirmations())) })
	state("operation_running", gauge, "1 from the start of an upgrade or a rolling restart until it has ended or is abandoned.",
		func(s *fsm.State) float64 { return yes(s.Operation.Running()) })
	state("operation_step_timestamp_seconds", gauge, "Time of the last step of an upgrade or a rolling restart in seconds since 1970; 0: none.",
		func(s *fsm.State) float64 { return float64(s.Operation.Last) / 1000 })
	state("operation_failed", gauge, "1 if the cluster has taken back or given up its last upgrade or restart.",
		func(s *fsm.State) float64 { return yes(upgrade.LastFailure(s) != "") })
	add("backup_scheduled", gauge, "1 if backups go to a store or to the second cluster.", nil, func(m *member) []sample {
		return one(yes(m.copies.Scheduled()))
	})
	add("backup_behind_seconds", gauge, "Longest time that a change has been waiting for a backup that this member writes.", nil,
		func(m *member) []sample {
			longest := 0.0
			for _, c := range m.copies.Copies() {
				longest = max(longest, c.Behind)
			}
			return one(longest)
		})
	copyMetrics(all)
	partner := func(name, help string, value func(h *admin.ClusterHealth, differs []string) int) {
		add(name, gauge, help, nil, func(m *member) []sample {
			if h, differs := m.fleet.Partner(); h != nil {
				return one(float64(value(h, differs)))
			}
			return one(0)
		})
	}
	partner("partner", "1 if there is a second cluster.", func(*admin.ClusterHealth, []string) int { return 1 })
	partner("partner_up", "1 if the second cluster answers.", func(h *admin.ClusterHealth, _ []string) int { return int(yes(h.Answers)) })
	partner("partner_problems", "Problems of the second cluster, and differences in access or planet.",
		func(h *admin.ClusterHealth, differs []string) int { return len(h.Wrong) + len(differs) })
	add("pages_admitted_total", counter, "Devices that this member has let in by an invitation or a sign-in.", nil, func(m *member) []sample {
		return one(float64(m.portal.Load().Admission.Admitted.Load()))
	})
	add("pages_guesses_total", counter, "Requests to the portal with a wrong code, link or token.", nil, func(m *member) []sample {
		return one(float64(m.portal.Load().Guesses.Load()))
	})
	deviceMetrics(all)
	webhookMetrics(all)
	problemMetrics(all)
}
