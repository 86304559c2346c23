package e2e_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// The tests in this file show what docs/security.md says about copies of the root's secrets.

// elsewhere starts a root of its own, which rootctl init prepares with some flags.
func (s *site) elsewhere(flags ...string) *procs.Member {
	s.Helper()
	m := s.Machine("other")
	s.bin.ctl(s.T, m, append([]string{"init", "--name", "other", "--endpoint", m.UDP.String()}, flags...)...)
	s.Start(m)
	return m
}

func (s *site) planetIn(file string) *vl1.World {
	s.Helper()
	raw, err := os.ReadFile(file)
	w, _, decodeErr := vl1.DecodeWorld(raw)
	if err := errors.Join(err, decodeErr); err != nil {
		s.Fatal(err)
	}
	return w
}

func TestCopyOfTheIdentity(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	first := s.Members[0]
	spare := filepath.Join(first.DataDir, "spare", datadir.FileSecret)
	eventually(t, "the member has a spare", func() bool { _, err := os.Stat(spare); return err == nil })
	create := []string{"network", "create", "home", "--id", s.home.String(), "--public", "--yes"}

	impostor := s.elsewhere("--identity", spare)
	s.bin.ctl(t, impostor, create...)
	d := devices(t, 1, readPlanet(t, first), impostor.UDP)[0] // it checks packets and configurations with the key of the real root
	d.hello(t)
	if code, _ := d.join(t, s.home); code != 0 {
		t.Errorf("the copy does not act as the controller: %v", code)
	}

	fresh := s.elsewhere()
	output, err := exec.CommandContext(deadline(t), s.bin.rootctl(), append(create, "--data-dir", fresh.DataDir)...).CombinedOutput()
	if err == nil || !strings.Contains(string(output), s.home.Controller().String()) {
		t.Errorf("a root with a new identity takes the old ID of a network: %v\n%s", err, output)
	}
}

func TestCopyOfThePlanetKey(t *testing.T) {
	t.Parallel()
	s, dir := newSite(t, 1), t.TempDir()
	m, in := s.Members[0], func(name string) string { return filepath.Join(dir, name) }
	installed := readPlanet(t, m)
	m.Kill()
	if err := os.Rename(filepath.Join(m.DataDir, datadir.FileKey), in("planet.key")); err != nil {
		t.Fatal(err)
	}
	s.Start(m)

	// The key and the public planet are enough to replace the root.
	other := devices(t, 1, installed, m.UDP)[0].id.Identity
	s.ctl("planet", "make", "--root", other.String()+"=192.0.2.1:9993", "--id", fmt.Sprintf("%x", installed.ID),
		"--key", in("planet.key"), "--out", in("foreign"))
	if w := s.planetIn(in("foreign")); installed.ReplacedBy(w) != nil || len(w.Roots) != 1 || w.Roots[0].Identity != other {
		t.Errorf("devices do not go to the other root: %v, %+v", installed.ReplacedBy(w), w)
	}

	// Devices do not take a planet with a new key from the network.
	s.ctl("planet", "make", "--root", installed.Roots[0].Identity.String()+"="+m.UDP.String(), "--id", fmt.Sprintf("%x", installed.ID),
		"--key", in("new.key"), "--out", in("rekeyed"))
	rekeyed := s.planetIn(in("rekeyed"))
	stolen := s.planetIn(in("foreign"))
	stolen.Timestamp = rekeyed.Timestamp + 1
	key, err := datadir.ReadKey(in("planet.key"))
	if err != nil {
		t.Fatal(err)
	}
	stolen.Sign(key)
	if installed.ReplacedBy(rekeyed) == nil || rekeyed.ReplacedBy(stolen) == nil {
		t.Error("a planet is replaced by one with another key")
	}

	// The root works without the key, and takes a planet that was signed where the key is.
	s.refuses("planet.key", "planet", "make", "--from", "current", "--add", "127.0.0.1:1", "--out", in("next"))
	s.ctl("planet", "make", "--from", "current", "--add", "127.0.0.1:1", "--unsigned", "--out", in("next"))
	s.ctl("planet", "sign", in("next"), "--key", in("planet.key"))
	s.ctl("planet", "publish", in("next"))
	s.says("127.0.0.1:1", "planet", "inspect", "current")
}

func TestCopyOfTheCAKey(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	dir, address, ctx := s.directory(), s.Members[0].Cluster.String(), deadline(t)
	key := must(pki.NewKey())

	// The log lists the keys of operators.
	chain := must(dir.Authority.SignOperator(must(pki.NewRequest(key)), "eve", time.Now(), time.Hour))
	pass := must(pki.NewPass(key, chain, dir.Keys.Bundle))
	if _, err := mux.DialAdmin(ctx, mux.DialTCP, address, pass); !errors.Is(err, pki.ErrNotAdmitted) {
		t.Errorf("an operator that the log does not list: %v", err)
	}

	self := dir.Keys.Credential.Self().Member
	self.ID, self.Name = 7, "eve"
	credential, _, err := dir.Authority.Issue(key, self, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	dial := func(trusted *pki.Bundle) error {
		keys := must(pki.NewKeychain(pki.Keys{Credential: credential, Bundle: trusted}))
		verifier := must(pki.NewVerifier(pki.VerifierOptions{Keychain: keys, Now: time.Now, Admit: func(pki.Peer) error { return nil }}))
		ln := must(mux.ListenTCP(ctx, "127.0.0.1:0"))
		defer ln.Close()
		quiet := slog.New(slog.DiscardHandler)
		port := must(mux.New(mux.Options{Keychain: keys, Verifier: verifier, Listener: ln, Dial: mux.DialTCP, Logger: quiet}))
		conn, err := port.Dial(ctx, mux.RPC, address, 0)
		if err == nil {
			_ = conn.Close()
		}
		return err
	}
	if err := dial(dir.Keys.Bundle); err != nil {
		t.Fatalf("a certificate of the copied key: %v", err)
	}
	s.ctl("ca", "rotate", "--force")
	both := must(dir.Keys.Bundle.With(s.directory().Authority.Certificate())) // so the refusal is the member's
	if err := dial(both); !errors.Is(err, pki.ErrUntrusted) {
		t.Errorf("that certificate after a rotation: %v", err)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
