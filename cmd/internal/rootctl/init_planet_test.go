package rootctl

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// oldServer is a machine with a zerotier-one in the directory "one". The planet in that home names another root.
type oldServer struct {
	*testing.T
	dir, home, data string
	root            vl1.Identity
	key             *vl1.SigningKey
}

func newOldServer(t *testing.T) *oldServer {
	t.Helper()
	ids, err := identities()
	if err != nil {
		t.Fatal(err)
	}
	s := &oldServer{T: t, dir: t.TempDir(), root: ids[1].Identity}
	s.home, s.data = filepath.Join(s.dir, "one"), filepath.Join(s.dir, "data")
	if s.key, err = vl1.GenerateSigningKey(); err != nil {
		t.Fatal(err)
	}
	s.writeWorld("one/planet", vl1.WorldPlanet, vl1.WorldIDEarth, 1)
	s.root = ids[0].Identity
	s.write("one/identity.secret", ids[0].SecretString(), 0o600)
	return s
}

func (s *oldServer) write(name, content string, mode os.FileMode) string {
	s.Helper()
	path := filepath.Join(s.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		s.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), mode); err != nil {
		s.Fatal(err)
	}
	return path
}

// writeWorld writes a world with port 9994 and an empty endpoint.
func (s *oldServer) writeWorld(name string, kind vl1.WorldType, id, version uint64) string {
	s.Helper()
	w := &vl1.World{Type: kind, ID: id, Timestamp: version, UpdateKey: s.key.Public()}
	w.Roots = []vl1.Root{{Identity: s.root, Endpoints: []netip.AddrPort{netip.MustParseAddrPort("5.6.7.8:9994"), {}}}}
	w.Sign(s.key)
	return s.write(name, string(w.AppendBinary(nil)), 0o644)
}

// writeDefinition writes the key as zerotier-idtool does, open to all users.
func (s *oldServer) writeDefinition(name string) {
	public, secret, _ := strings.Cut(s.key.SecretString(), ":")
	s.write(name, `{"signingKey":"`+public+`","signingKey_SECRET":"`+secret+`"}`, 0o644)
}

// init runs rootctl init, and checks its exit code and that its output has all the texts.
func (s *oldServer) init(flags []string, wantCode int, texts ...string) {
	s.Helper()
	var out strings.Builder
	e := &env{stdin: strings.NewReader(""), stdout: &out, stderr: &out, getenv: func(string) string { return "" }, now: time.Now}
	if code := run(s.Context(), e, append([]string{"init", "--data-dir", s.data, "--identity", s.home}, flags...)); code != wantCode {
		s.Fatalf("init %v: exit code %d, want %d:\n%s", flags, code, wantCode, &out)
	}
	for _, text := range texts {
		if !strings.Contains(out.String(), text) {
			s.Errorf("init %v does not print %q:\n%s", flags, text, &out)
		}
	}
}

func (s *oldServer) wantCopy(name, of string) {
	s.Helper()
	got, _ := os.ReadFile(filepath.Join(s.data, name))
	if want, err := os.ReadFile(of); err != nil || string(got) != string(want) {
		s.Errorf("%s is not a copy of %s (%v)", name, of, err)
	}
}

func TestInitFindsPlanetAndKey(t *testing.T) {
	layouts := map[string]string{"dist/planet": "one/moon.json", "one/zt-mkworld/planet.custom": "one/zt-mkworld/current.c25519"}
	for planet, key := range layouts {
		s := newOldServer(t)
		s.writeWorld("one/world.bin", vl1.WorldPlanet, 7, 1) // an older version
		path := s.writeWorld(planet, vl1.WorldPlanet, 7, 2)
		s.writeDefinition(key)
		s.init([]string{"--endpoint", "5.6.7.9:9993"}, exitOK,
			"they have this planet", "keeps its endpoints", "took the signing key", "-listen 0.0.0.0:9994,[::]:9994 -http-listen")
		s.wantCopy("planet", path)
		if !exists(filepath.Join(s.data, "planet.key")) {
			t.Errorf("the key in %s was not taken", key)
		}
		s.writeWorld(planet, vl1.WorldPlanet, 7, 3)
		s.init(nil, exitOK, "is newer than the planet here")
	}
}

func TestInitAddsTheKeyLater(t *testing.T) {
	s := newOldServer(t)
	s.writeWorld("one/planet", vl1.WorldPlanet, 7, 1)
	s.init(nil, exitOK, "never changed")
	s.init(nil, exitOK, "never changed")
	key := s.write("elsewhere", s.key.SecretString()+"\n", 0o600)
	s.init([]string{"--key", key}, exitOK, "signing key was added")
	s.wantCopy("planet.key", key)
}

func TestInitReportsAnotherPlanet(t *testing.T) {
	s := newOldServer(t)
	s.init([]string{"--endpoint", "5.6.7.8:9993"}, exitOK, "found no planet of this root", "--planet FILE")
	s.init([]string{"--key", s.write("elsewhere", s.key.SecretString(), 0o600)}, exitFailed, "does not sign the planet")
	path := s.writeWorld("dist/planet", vl1.WorldPlanet, 7, 1)
	s.init(nil, exitFailed, "already holds another planet")
	s.init([]string{"--planet", filepath.Join(s.data, "planet")}, exitOK, path+" is another planet of this root")

	s.data += "2"
	s.init([]string{"--world-id", "8", "--endpoint", "5.6.7.8:9993"}, exitOK, "a new planet, not "+path)

	s.data += "3"
	s.writeWorld("one/planet", vl1.WorldPlanet, 9, 1)
	s.init(nil, exitFailed, "several planets")
	s.init([]string{"--world-id", "7"}, exitOK)
	s.wantCopy("planet", path)
}

func TestInitRefusesADamagedPlanet(t *testing.T) {
	s := newOldServer(t)
	s.init(nil, exitFailed, s.write("dist/planet", "damaged", 0o644), "--planet FILE")
}

func TestInitOfAMoon(t *testing.T) {
	s := newOldServer(t)
	s.writeDefinition("one/moon.json")
	for version := range uint64(2) {
		moon := s.writeWorld("one/0000000000000009.moon", vl1.WorldMoon, 9, 1+version)
		s.init(nil, exitOK, "5.6.7.8:9994", "orbit the moon", "moon.json: keep that file", "-listen 0.0.0.0:9994")
		s.wantCopy("moons.d/0000000000000009.moon", moon)
	}
}
