package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestStrandedDevices: a camera knows only the first server, and a laptop both. Each way to lose the first address names only the camera.
func TestStrandedDevices(t *testing.T) {
	t.Parallel()
	s, dir := newSite(t, 1), t.TempDir()
	first := s.Members[0]
	camera := s.asking(s.home, 1)[0]
	waitKnown(t, first, camera.id.Address)
	camera.deaf.Store(true) // it is switched off, and gets no new planet
	second := s.Grow()
	eventually(t, "the planet has both servers", func() bool { return len(readPlanet(t, second).Roots[0].Endpoints) == 2 })
	laptop := devices(t, 2, readPlanet(t, second), second.UDP)[1]
	laptop.hello(t)
	for name, d := range map[string]*device{"camera": camera, "laptop": laptop} {
		waitKnown(t, first, d.id.Address)
		s.ctl("network", "device", "authorize", "home", d.id.Address.String())
		s.ctl("network", "device", "name", "home", d.id.Address.String(), name)
	}
	namesCamera := func(what, output string) {
		t.Helper()
		if !strings.Contains(output, "1 device may know no working address") || !strings.Contains(output, "camera") {
			t.Errorf("%s does not name the camera alone:\n%s", what, output)
		}
	}

	namesCamera("a drain", s.ctl("server", "drain", "m1", "--dry-run"))
	if output := s.ctl("server", "drain", "m2", "--dry-run"); strings.Contains(output, "no working address") {
		t.Errorf("a drain of the new server strands a device:\n%s", output)
	}

	archive, passphrase := filepath.Join(dir, "archive"), filepath.Join(dir, "passphrase")
	if err := os.WriteFile(passphrase, []byte("correct horse battery staple"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.ctl("backup", "save", archive, "--passphrase-file", passphrase)

	next := filepath.Join(dir, "planet")
	s.ctl("config", "set", "planet_auto", "off")
	s.ctl("planet", "make", "--from", "current", "--remove", first.UDP.String(), "--out", next)
	namesCamera("a new planet", s.ctl("planet", "publish", next, "--yes"))

	first.Kill()
	second.Kill()
	restore := []string{"init", "--from", archive, "--passphrase-file", passphrase, "--endpoint", second.UDP.String(), "--dry-run"}
	namesCamera("the plan of a restore", s.bin.ctl(t, s.Machine("new"), restore...))
}
