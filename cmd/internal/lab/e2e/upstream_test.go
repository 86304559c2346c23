package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// TestUpstreamCommands has another rootd stand in for the foreign root.
func TestUpstreamCommands(t *testing.T) {
	t.Parallel()
	s, foreign := newSite(t, 1), newSite(t, 1)
	planet, home := readPlanet(t, foreign.Members[0]), t.TempDir()
	controller := devices(t, 1, planet, foreign.Members[0].UDP)[0].id
	for name, content := range map[string]string{
		"planet": string(planet.AppendBinary(nil)), "identity.secret": controller.SecretString(),
		"controller.d/network/" + controller.Address.String() + "000001.json": `{"name":"office"}`,
	} {
		path := filepath.Join(home, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.refuses("own planet", "upstream", "set", s.Members[0].DataDir)
	s.refuses("no foreign planet", "upstream", "forward", "on")
	s.says("rootctl upstream set "+filepath.Join(home, "planet"), "network", "adopt", home, "--dry-run")
	s.says(planet.Roots[0].Identity.Address.String(), "upstream", "set", home, "--dry-run")
	s.says("none", "upstream", "status")

	s.says("is a guest", "network", "adopt", home, "--upstream")
	if again := s.ctl("network", "adopt", home); strings.Contains(again, "other roots") {
		t.Errorf("adopt warns of the upstream:\n%s", again)
	}
	s.says("1 of 1 foreign root answer", "status")
	if metrics := s.metrics(0); !strings.Contains(metrics, `rootd_upstream_roots{state="answers"} 1`) {
		t.Errorf("the metrics lack the root:\n%s", metrics)
	}
	var written struct{ File string }
	s.decode(&written, "upstream", "moon", filepath.Join(home, "moons.d"))
	raw, _ := os.ReadFile(written.File)
	if moon, _, err := vl1.DecodeWorld(raw); err != nil || !moon.Verify(&moon.UpdateKey) || moon.Roots[0].Identity != planet.Roots[0].Identity {
		t.Errorf("moon %+v, %v", moon, err)
	}

	foreign.Members[0].Kill() // what it has answered before does not count
	s.refuses("no foreign root has answered", "upstream", "set", home, "--wait", "1s", "--forward")
	var u admin.Upstream
	if s.decode(&u, "upstream", "status"); !u.Forward || u.Serves() {
		t.Errorf("after a set without an answer: %+v", u)
	}
	s.ctl("upstream", "off")
	s.ctl("upstream", "off")
	s.says("none", "upstream", "status")
}
