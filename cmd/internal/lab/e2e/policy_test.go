package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// TestPolicyCommands sets the policy of the manual, and gets it back after a restart and from an archive.
func TestPolicyCommands(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootctl")}
	m, dir := start(t, b.rootd()), t.TempDir()
	says := func(command string, texts ...string) {
		t.Helper()
		output := b.ctl(t, m, strings.Fields(strings.ReplaceAll(command, "DIR", dir))...)
		for _, text := range texts {
			if !strings.Contains(output, text) {
				t.Errorf("%s does not print %q:\n%s", command, text, output)
			}
		}
	}
	page, err := os.ReadFile("../../../../docs/policy.md")
	_, policy, _ := strings.Cut(string(page), "```text\n")
	policy, _, _ = strings.Cut(policy, "```")
	for name, text := range map[string]string{"home.policy": "\ufeff" + strings.ReplaceAll(policy, "\n", "\r\n"), "open.rules": "accept;"} {
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	says("network create home")
	for address, name := range map[string]string{"1000000001": "laptop", "1000000002": "printer", "1000000003": "pi", "1000000004": "vault"} {
		says("network device authorize home " + address)
		says("network device name home " + address + " " + name)
	}
	says("network service add home dns")
	b.ctl(t, m, "network", "set", "home", "--add-route", "192.168.7.0/24 through pi")

	says("network rules set home DIR/home.policy --check", "is good: a policy of 5 sentences")
	says("network rules set home DIR/home.policy --dry-run --show-devices", "+ everybody reaches dns", "can no longer reach")
	says("network policy set home DIR/home.policy", "network home has a policy of 5 sentences", "no route leads to internet")
	says("network device set home laptop --tag role=staff")
	says("network rules explain home laptop printer", `line 8: "staff reach printer on tcp/9100"`, "no sentence lets laptop reach printer")
	says("network rules explain home laptop 192.168.7.9 icmp", "no sentence lets laptop reach 192.168.7.9 on icmp")
	says("network device name home printer lp --dry-run", "they now have lp in place of printer")
	says("network device set home laptop --tag role=guest --dry-run", "laptop can no longer reach printer on tcp/9100")
	says("changes", "policy changed")

	says("snapshot save --no-secrets DIR/with-policy")
	says("network rules set home DIR/open.rules", "the rules replace the policy")
	says("snapshot restore DIR/with-policy --network home --yes", "staff reach printer")
	m.Kill()
	startAndWait(t, m)
	says("network rules show home", policy)
	says("network rules explain home laptop printer tcp/9100", "line 8")
}
