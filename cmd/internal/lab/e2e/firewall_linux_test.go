package e2e_test

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

// TestGrowsBehindTheFirewallOfTheReadme follows the manual on a terminal from one server to three. Each firewall has only the ports that
// the manual names.
func TestGrowsBehindTheFirewallOfTheReadme(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	testenv.Program(t, "nft")
	testenv.Program(t, "script")
	t.Parallel()
	const quietFor = time.Minute // longer than a closed port needs to show, which the end of the test checks
	files, names := release(t), []string{"fra1", "ams1", "nyc1"}
	r := &reader{T: t, machines: map[string]server{}, on: names[0]}
	firewall := readmeFirewall(t)
	for i, name := range names {
		r.machines[name] = boot(t, files)
		r.plug(name, i+1)
		r.machines[name].run(t, "nft", firewall)
	}
	r.copyPrograms(names...)
	typeOn := func(name, command string) string {
		t.Helper()
		r.on = name
		output, err := r.runCommand(command, "yes")
		t.Logf("%s: %s\n%s", name, command, output)
		if err != nil {
			t.Fatal(err)
		}
		return output
	}

	var watch criticalWatch
	typeOn("fra1", "rootctl init")
	watch.add(t, r.machines["fra1"])
	typeOn("fra1", "rootctl network create home")
	typeOn("fra1", "rootctl network invite home")
	for _, name := range names {
		r.machines[name].run(t, "nft", "add rule inet host input ip saddr 203.0.113.1-203.0.113.3 meta l4proto { tcp, udp } th dport 9995 accept")
	}
	for _, name := range names[1:] {
		typeOn(name, regexp.MustCompile(`rootctl join \S+`).FindString(typeOn("fra1", "rootctl token create")))
		watch.add(t, r.machines[name])
	}
	if (testenv.Waiter{Limit: quietFor, Pause: time.Second}).Poll(func() bool { return len(watch.found()) > 0 }) {
		t.Fatalf("critical problems: %v", watch.found())
	}
	if list := typeOn("nyc1", "rootctl server list"); len(regexp.MustCompile(` up +(leader|voter) `).FindAllString(list, -1)) != 3 {
		t.Fatal("not all three servers vote")
	}

	r.machines["fra1"].run(t, "nft", "insert rule inet host input udp dport 9993 drop")
	isUnreached := func(p problem.Problem) bool { return p.Is(problem.EndpointUnreached) }
	isNoticed := func() bool { return slices.ContainsFunc(watch.found(), isUnreached) }
	if !(testenv.Waiter{Limit: quietFor, Pause: time.Second}).Poll(isNoticed) {
		t.Errorf("a closed port is not noticed within %v, so the time without problems proves nothing", quietFor)
	}
}

// readmeFirewall returns the nftables rules that open the ports of the README's sentence, and drop all else.
func readmeFirewall(t *testing.T) string {
	t.Helper()
	readme, err := os.ReadFile("../../../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	sentence := regexp.MustCompile(`Open [^.;]* firewall`).FindString(string(readme))
	ports := regexp.MustCompile(`(UDP|TCP) port (\d+)`).FindAllStringSubmatch(sentence, -1)
	if len(ports) != 2 {
		t.Fatalf("the README does not name two ports: %q", sentence)
	}
	rules := "iif lo accept; ct state established,related accept;"
	for _, port := range ports {
		rules += fmt.Sprintf(" %s dport %s accept;", strings.ToLower(port[1]), port[2])
	}
	return "table inet host { chain input { type filter hook input priority 0; policy drop; " + rules + " }; }"
}

// criticalWatch collects the critical problems that servers report.
type criticalWatch struct {
	mu  sync.Mutex
	all []problem.Problem
}

// add reads the status of a server twice a second, until the test ends.
func (w *criticalWatch) add(t *testing.T, s server) {
	t.Helper()
	var polling sync.WaitGroup
	t.Cleanup(polling.Wait)
	polling.Go(func() {
		for tick := time.Tick(500 * time.Millisecond); t.Context().Err() == nil; <-tick {
			output, _ := s.command("rootctl", "status", "-o", "json").Output() // the exit code is not 0 while a server is not ready
			var status admin.Status
			if err := json.Unmarshal(output, &status); err != nil && t.Context().Err() == nil {
				t.Errorf("status: %v\n%s", err, output)
				return
			}
			w.note(status.ListProblems())
		}
	})
}

func (w *criticalWatch) note(reported []problem.Problem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range reported {
		isKnown := slices.ContainsFunc(w.all, func(known problem.Problem) bool { return known.Text == p.Text })
		if p.Severity == problem.Critical && !isKnown {
			w.all = append(w.all, p)
		}
	}
}

func (w *criticalWatch) found() []problem.Problem {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.all)
}
