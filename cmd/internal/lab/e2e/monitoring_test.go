package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

const monitoring = "../../../../scripts/monitoring/"

// Each alert has a test of its fault, and its link leads to a section of the manual.
func TestAlertRules(t *testing.T) {
	rules, tests, manual := read(t, monitoring+"alerts.yml"), read(t, monitoring+"alerts_test.yml"), read(t, "../../../../docs/problems.md")
	alerts := regexp.MustCompile(`(?m)- alert: (\w+)$`).FindAllStringSubmatch(rules, -1)
	if len(alerts) == 0 {
		t.Fatal("alerts.yml has no alerts")
	}
	for _, alert := range alerts {
		name := alert[1]
		if strings.Count(rules, "- alert: "+name+"\n") > 1 {
			t.Errorf("two alerts have the name %s", name)
		}
		if !strings.Contains(tests, `alertname="`+name+`"`) {
			t.Errorf("%s fires in no test", name)
		}
		if !strings.Contains(rules, "/docs/problems.md#"+strings.ToLower(name)+"\n") || !strings.Contains(manual, "\n### "+name+"\n") {
			t.Errorf("%s has no link to a section of its name", name)
		}
	}
	promtool := exec.CommandContext(t.Context(), lookPrometheus(t, "promtool"), "test", "rules", monitoring+"alerts_test.yml")
	if out, err := promtool.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// A real Prometheus finds three members with the shipped configuration, has data for the dashboard and the alerts, and notices a death.
func TestPrometheus(t *testing.T) {
	program := lookPrometheus(t, "prometheus")
	members := startMembersOnOwnHosts(t)
	p := startPrometheus(t, program, members[0], members[1])
	p.await(t, `count(up{root!="",name=~"m[123]"} == 1) == 3 and count(up) == 3`)

	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(read(t, monitoring+"dashboard.json")), &dashboard); err != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("the dashboard has %d panels: %v", len(dashboard.Panels), err)
	}
	variables := strings.NewReplacer("$root", ".+", "$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			p.await(t, variables.Replace(target.Expr))
		}
	}
	p.await(t, `ALERTS{alertname="RootdNoBackups"}`)
	addStore(t, members[0]) // some series need a copy
	for _, selector := range regexp.MustCompile(`rootd_\w+(\{[^}]*\})?`).FindAllString(read(t, monitoring+"alerts.yml"), -1) {
		p.await(t, selector)
	}

	operator := admin.NewClient(members[0].Socket())
	err := eventually(t.Context(), "drain m2, demote m3", func(ctx context.Context) error {
		_, drain := operator.SetDrain(ctx, "m2", true, admin.DrainOptions{})
		_, demote := operator.DemoteMember(ctx, "m3", true) // so that the quorum survives it, whoever votes by now
		return errors.Join(drain, demote)
	})
	if err != nil {
		t.Fatal(err)
	}
	p.await(t, `ALERTS{alertname="RootdLeftDrained",name="m2"}`)
	members[2].Kill()
	p.await(t, `ALERTS{alertname="RootdUnreachable",name="m3"}`)
	p.await(t, `ALERTS{alertname="RootdMemberDown"}`)
}

func addStore(t *testing.T, m *procs.Member) {
	t.Helper()
	rootctl, key := filepath.Join(procs.Build(t, "../../../rootctl"), "rootctl"), filepath.Join(t.TempDir(), "recovery.key")
	set := exec.CommandContext(t.Context(), rootctl, "backup", "set", "--data-dir", m.DataDir, "--new-key", key, "--store", t.TempDir())
	if out, err := set.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// lookPrometheus returns the path of a program of the package prometheus, or skips the test.
func lookPrometheus(t *testing.T, name string) string {
	t.Helper()
	if testing.Short() {
		t.Skip("starts processes")
	}
	return testenv.Program(t, name)
}

// startMembersOnOwnHosts starts a cluster whose members have different addresses and the same port for metrics, like real ones.
func startMembersOnOwnHosts(t *testing.T) (members []*procs.Member) {
	t.Helper()
	needProcesses(t)
	bin := procs.Build(t, "../../../rootd", "../../../rootctl")
	for i := range byte(3) {
		name, host := fmt.Sprint("m", i+1), netip.AddrFrom4([4]byte{127, 0, 0, i + 1})
		m, err := procs.NewMemberAt(filepath.Join(bin, "rootd"), t.TempDir(), host)
		if err != nil {
			t.Fatal(err)
		}
		m.Args = []string{"-name", name, "-frontends-listen", "off", "-console-listen", "off", "-udp-workers", "1"}
		if i > 0 {
			m.HTTP = netip.AddrPortFrom(host, members[0].HTTP.Port())
			token, err := admin.NewClient(members[0].Socket()).CreateToken(t.Context(), admin.TokenRequest{})
			if err != nil {
				t.Fatal(err)
			}
			join := func(ctx context.Context) error { return m.Join(ctx, filepath.Join(bin, "rootctl"), name, token.Text) }
			if err := eventually(t.Context(), "join "+name, join); err != nil {
				t.Fatal(err)
			}
		}
		t.Cleanup(m.Kill)
		if err := errors.Join(m.Start(), eventually(t.Context(), "start "+name, m.WaitReady)); err != nil {
			t.Fatal(err)
		}
		members = append(members, m)
	}
	return members
}

// prometheus is the address of a running Prometheus.
type prometheus netip.AddrPort

// startPrometheus starts it with the shipped configuration, but faster.
func startPrometheus(t *testing.T, program string, first, second *procs.Member) prometheus {
	t.Helper()
	config := "global: {evaluation_interval: 1s}\n" + strings.NewReplacer(
		"203.0.113.1:9994", first.HTTP.String(), "203.0.113.2:9994", second.HTTP.String(),
		"15s", "1s", "/targets\n", "/targets\n        refresh_interval: 1s\n",
	).Replace(read(t, monitoring+"prometheus.yml"))
	dir := t.TempDir()
	listen, err := procs.FreePort(first.HTTP.Addr())
	if err := errors.Join(err,
		os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(config), 0o600),
		os.WriteFile(filepath.Join(dir, "alerts.yml"), []byte(read(t, monitoring+"alerts.yml")), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	procs.StartTest(t, procs.Command{Path: program, Args: []string{
		"--config.file", filepath.Join(dir, "prometheus.yml"), "--storage.tsdb.path", filepath.Join(dir, "data"),
		"--web.listen-address", listen.String(),
	}})
	return prometheus(listen)
}

// await waits until a query has a result.
func (p prometheus) await(t *testing.T, query string) {
	t.Helper()
	address := fmt.Sprintf("http://%s/api/v1/query?query=%s", netip.AddrPort(p), url.QueryEscape(query))
	err := eventually(t.Context(), query, func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, http.NoBody)
		if err != nil {
			return err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		var answer struct {
			Error string
			Data  struct{ Result []json.RawMessage }
		}
		if err := json.NewDecoder(response.Body).Decode(&answer); err != nil {
			return err
		}
		if len(answer.Data.Result) == 0 {
			return fmt.Errorf("no result %s", answer.Error)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
