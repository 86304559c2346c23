package program

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"aead.dev/minisign"

	"github.com/rootd/rootd/scripts/testenv"
)

func newKey(t testing.TB) (Keys, minisign.PrivateKey) {
	t.Helper()
	public, secret, err := minisign.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return Keys{public}, secret
}

func signed(t testing.TB, file []byte, key minisign.PrivateKey) string {
	t.Helper()
	signature, err := Sign(bytes.NewReader(file), "rootd", key)
	if err != nil {
		t.Fatal(err)
	}
	return signature
}

func TestKeysAsPeopleSaveThem(t *testing.T) {
	keys, secret := newKey(t)
	key := keys[0].String()
	for _, file := range []string{
		key, key + "\n" + key, "\xef\xbb\xbf" + key + "\r\n", "untrusted comment: ours\r\n  " + key + " \r\n\r\n", "# ours\n" + key,
	} {
		if got, err := ParseKeys([]byte(file)); err != nil || !slices.Equal(got.IDs(), keys.IDs()) {
			t.Errorf("%q: %v, %v", file, got, err)
		}
	}
	text, _ := secret.MarshalText()
	_, line, _ := strings.Cut(string(text), "\n")
	if _, err := ParseKeys(text); err == nil || !strings.Contains(err.Error(), "line 2") || strings.Contains(err.Error(), line[:20]) {
		t.Errorf("a secret key: %v", err)
	}
}

func FuzzParseKeys(f *testing.F) {
	keys, _ := newKey(f)
	f.Add([]byte("untrusted comment: x\n" + keys[0].String() + "\n"))
	f.Add([]byte("RW\n\xff\xfe"))
	f.Fuzz(func(t *testing.T, file []byte) {
		keys, err := ParseKeys(file)
		if err != nil {
			return
		}
		dir := t.TempDir()
		err = keys.Save(dir)
		again, err2 := ReadKeys(dir)
		if err := errors.Join(err, err2); err != nil || !slices.Equal(again.IDs(), keys.IDs()) {
			t.Errorf("saved %v, read %v, %v", keys, again, err)
		}
	})
}

func TestOnlyTrustedFilesAreStored(t *testing.T) {
	keys, secret := newKey(t)
	_, foreign := newKey(t)
	file := []byte("#!/bin/sh\n")
	for _, c := range []struct {
		keys           Keys
		signature, why string
	}{
		{nil, signed(t, file, secret), "no key may sign"},
		{keys, "", "not signed"},
		{keys, "nonsense", "signature is damaged"},
		{keys, signed(t, file, foreign), "but it trusts only " + keys.IDs()[0]},
		{keys, signed(t, []byte("another"), secret), "does not match"},
		{keys, string(minisign.Sign(secret, file)), "legacy format"},
		{keys, signed(t, file, secret), "neither rootd nor"},
	} {
		store := StoreOf(t.TempDir())
		if _, err := store.AddSigned(bytes.NewReader(file), c.signature, c.keys); err == nil || !strings.Contains(err.Error(), c.why) {
			t.Errorf("%v, want %q", err, c.why)
		}
		if left, _ := os.ReadDir(store.Dir); len(left) > 0 {
			t.Errorf("%s: left %v", c.why, left)
		}
	}
	if _, err := StoreOf(t.TempDir()).OpenSigned("../identity.secret"); err == nil || errors.Is(err, os.ErrNotExist) {
		t.Errorf("a path as a digest: %v", err)
	}
}

func TestMinisignAgrees(t *testing.T) {
	testenv.Program(t, "minisign")
	t.Chdir(t.TempDir())
	run := func(args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), "minisign", args...).CombinedOutput(); err != nil {
			t.Fatalf("%q: %v\n%s", args, err, out)
		}
	}
	file := []byte("a program")
	run("-G", "-W", "-p", "upgrade.pub", "-s", "key")
	secret, err := ReadSecretKey("key", func() (string, error) { return "", errors.New("it has no passphrase") })
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.WriteFile("rootd", file, 0o600), os.WriteFile("rootd.minisig", []byte(signed(t, file, secret)), 0o600)); err != nil {
		t.Fatal(err)
	}
	run("-V", "-p", "upgrade.pub", "-m", "rootd")
	run("-S", "-s", "key", "-m", "rootd")
	keys, err := ReadKeys(".")
	signature, err2 := os.ReadFile("rootd.minisig")
	if err := errors.Join(err, err2, keys.Verify(bytes.NewReader(file), string(signature))); err != nil {
		t.Error(err)
	}
}

// archive returns a .tar.gz in which each file holds its own name.
func archive(names ...string) []byte {
	var b bytes.Buffer
	packed := gzip.NewWriter(&b)
	w := tar.NewWriter(packed)
	for _, name := range names {
		_ = w.WriteHeader(&tar.Header{Name: name, Size: int64(len(name))})
		_, _ = io.WriteString(w, name)
	}
	_ = errors.Join(w.Close(), packed.Close())
	return b.Bytes()
}

func TestProgramInAFile(t *testing.T) {
	release := archive("rootd_1/rootctl", "rootd_1/rootd.toml", "rootd_1/rootd", "rootd_1/LICENSE")
	for _, c := range []struct {
		file []byte
		want string
	}{
		{[]byte("\x7fELF"), "\x7fELF"},
		{release, "rootd_1/rootd"},
		{release[:len(release)-3], "the archive is damaged"},
		{archive("rootctl"), "the archive has no file named rootd"},
		{[]byte("!<arch>\n"), "the file is a package"},
	} {
		var got []byte
		inner, err := executable(bytes.NewReader(c.file))
		if err == nil {
			got, err = io.ReadAll(inner)
		}
		if string(got) != c.want && (err == nil || !strings.HasPrefix(err.Error(), c.want)) {
			t.Errorf("%q, %v, want %q", got, err, c.want)
		}
	}
}

func TestCompare(t *testing.T) {
	ascending := []Program{
		{Version: "9.0.0", Feature: 3},
		{Version: "0.4.0-rc1", Feature: 4},
		{Version: "0.4.0", Feature: 4},
		{Version: "0.4.0-2-gabcdef0", Feature: 4},
		{Version: "0.4.0-10-g0123456-dirty", Feature: 4},
		{Version: "0.10.0", Feature: 4},
	}
	for i, a := range ascending {
		for j, b := range ascending {
			if got, want := a.Compare(b), max(-1, min(1, i-j)); got != want {
				t.Errorf("%s against %s: %d, want %d", a.Version, b.Version, got, want)
			}
		}
	}
	old, young := Program{Version: "1234567", Committed: time.Unix(1, 0)}, Program{Version: "0.4.0", Committed: time.Unix(2, 0)}
	if old.Compare(young) != -1 || young.Compare(Program{Version: "devel"}) != 0 {
		t.Error("without versions, only the times of commits decide")
	}
}

func TestPrune(t *testing.T) {
	store := Store{t.TempDir()}
	digest := func(n int) string { return fmt.Sprintf("%064x", n) }
	create := func(name string, age time.Duration) {
		path, at := filepath.Join(store.Dir, name), time.Now().Add(-age)
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	want := []string{digest(0) + signedSuffix}
	for _, name := range []string{want[0], digest(99), partPrefix + "1", "state.json"} {
		create(name, 2*unusedFor)
	}
	for n := 1; n <= maxUnused+2; n++ {
		if create(digest(n), time.Duration(n)*time.Minute); n <= maxUnused {
			want = append(want, digest(n))
		}
	}
	store.Prune(digest(0))
	var got []string
	left, err := os.ReadDir(store.Dir)
	for _, e := range left {
		got = append(got, e.Name())
	}
	if want = append(want, "state.json"); err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, left\n%q, want\n%q", err, got, want)
	}
}

const crash = `panic: a bug

goroutine 7 [running]:
panic({0x1, 0x2})
	runtime/panic.go:1 +0x1
github.com/rootd/rootd/packetpath.(*worker).relay(0x1)
	packetpath/relay.go:2 +0x2
`

func TestLastWords(t *testing.T) {
	if got, want := LastWords(crash), "panic: a bug in packetpath.(*worker).relay"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func FuzzLastWords(f *testing.F) {
	for _, seed := range []string{crash, "\x1b[2Jrootd: no\n", strings.Repeat("é", 400), "\ngoroutine \n\n(\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, output string) {
		if got := LastWords(output); len(got) > maxLastWords || !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) {
			t.Errorf("not one short line: %q", got)
		}
	})
}
