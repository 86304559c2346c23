package e2e_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/swarm"
)

// meshOfASwarm lets the clients of rootswarm meet strangers in a network of a real rootd.
func (b binaries) meshOfASwarm(t *testing.T) {
	m := start(t, b.rootd())
	network := regexp.MustCompile(`\b[0-9a-f]{16}\b`).FindString(b.ctl(t, m, "network", "create", "mesh"))
	clients := []string{"-synthetic", "-clients", "60"}
	identities, code := b.runSwarm(t, append(clients, "-list"))
	if code != 0 {
		t.Fatal(identities)
	}
	table := []byte("address,authorized\n")
	for line := range strings.Lines(identities) {
		address, _, _ := strings.Cut(line, ":")
		table = fmt.Appendf(table, "%s,yes\n", address)
	}
	save := func(name string, content []byte) (file string) {
		file = filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	// On a busy machine, the validation of real identities takes longer than the warm-up.
	b.ctl(t, m, "device", "import", save("identities", []byte(identities)), "--unchecked", "--yes")
	b.ctl(t, m, "network", "device", "import", network, save("devices.csv", table))

	output, code := b.runSwarm(t, append(clients, "-planet", filepath.Join(m.DataDir, "planet"), "-loopback", "-nat", "port-restricted",
		"-network", network, "-mesh", "2s", "-warmup", "15s", "-duration", "4s", "-max-loss", "0", "-json", "-quiet"))
	if code != 0 && strings.Contains(output, "short of CPU") {
		t.Skipf("the machine is too busy: %s", output)
	}
	var report swarm.Report
	if err := json.Unmarshal([]byte(output), &report); err != nil || code != 0 || report.FramesGot < 60 || report.Rendezvous == 0 {
		t.Errorf("exit code %d, %v; want an answered request of each client, and introductions:\n%s", code, err, output)
	}
}

func (b binaries) runSwarm(t *testing.T, args []string) (output string, code int) {
	t.Helper()
	p := procs.StartTest(t, procs.Command{Path: b.rootswarm(), Args: args})
	code, err := p.Wait(deadline(t))
	if err != nil {
		t.Fatalf("rootswarm: %v:\n%s", err, p.Output())
	}
	return p.Output(), code
}
