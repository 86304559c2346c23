package e2e_test

import (
	"crypto/tls"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// planetLinks requests a link from a member that has links turned off. Then it turns them on and fetches the planet as a device does.
func (b binaries) planetLinks(t *testing.T) {
	m := start(t, b.rootd())
	p := procs.StartTest(t, procs.Command{Path: b.rootctl(), Args: []string{"planet", "link", "--data-dir", m.DataDir}})
	if code, err := p.Wait(deadline(t)); err != nil || code != 1 || !strings.Contains(p.Output(), "under [console]") {
		t.Errorf("a member without links: exit code %d, %v\n%s", code, err, p.Output())
	}
	if err := m.Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	m.Args = append(m.Args, "-console-links", "127.0.0.1:0", "-tcp-listen", "127.0.0.1:0")
	startAndWait(t, m)
	out := b.ctl(t, m, "planet", "link")
	_, link, _ := strings.Cut(out, "https://")
	link, _, ok := strings.Cut(link, " | sudo sh\n")
	if !ok || !strings.Contains(out, "--pinnedpubkey sha256//") {
		t.Fatalf("no link for curl in\n%s", out)
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}} //nolint:gosec // install has a test of the pin
	r, err := http.NewRequestWithContext(deadline(t), http.MethodGet, "https://"+link, nil)
	if err != nil {
		t.Fatal(err)
	}
	answer, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	script, err := io.ReadAll(answer.Body)
	if err != nil || !strings.Contains(b.ctl(t, m, "planet", "install"), string(script)) {
		t.Errorf("status %s, %v\n%s", answer.Status, err, script)
	}
	if !regexp.MustCompile(`relay='127\.0\.0\.1/[1-9]\d*'`).Match(script) {
		t.Errorf("the script does not name the TCP port of the member:\n%s", script)
	}
}
