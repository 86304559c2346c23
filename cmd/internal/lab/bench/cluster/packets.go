package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
)

// perPacket follows the name of a scenario in that of its figure.
const perPacket = ": CPU, ns"

// packets runs bench packets, whose servers are the reflector and then the builds. It needs a process of its own, which it binds to a core.
func (s *session) packets(ctx context.Context) error {
	subjects := []string{"reflector", this, baseline}
	args := []string{"packets", "-json", "-bin", s.builds[0].dir, "-rounds", fmt.Sprint(s.rounds), "-length", "500ms"}
	if len(s.builds) > 1 {
		args = append(args, "-than", s.builds[1].dir)
	}
	if s.wanted != nil {
		var scenarios []string
		for _, name := range s.wanted {
			scenarios = append(scenarios, regexp.QuoteMeta(strings.TrimSuffix(name, perPacket)))
		}
		args = append(args, "-only", "^("+strings.Join(scenarios, "|")+")$")
	}
	bench := exec.CommandContext(ctx, s.tool("bench"), args...)
	bench.Stderr = s.progress
	out, err := bench.Output()
	if err != nil {
		return err
	}
	var scenarios []struct {
		Name string      `json:"name"`
		NS   [][]float64 `json:"ns"` // by server and round
	}
	if err := json.Unmarshal(out, &scenarios); err != nil {
		return fmt.Errorf("read the output of bench: %w", err)
	}
	for _, scenario := range scenarios {
		for server, rounds := range scenario.NS {
			for _, ns := range rounds {
				s.table.add(figure{name: scenario.Name + perPacket}, subjects[server], ns)
			}
		}
	}
	return nil
}
