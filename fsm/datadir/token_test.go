package datadir_test

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
)

// TestToken checks that members of one root have the same token, and that an existing file takes precedence.
func TestToken(t *testing.T) {
	d, err := datadir.OpenOrCreate(t.TempDir(), datadir.Options{Name: "m1", Endpoints: []netip.AddrPort{netip.MustParseAddrPort("203.0.113.1:9993")}, Now: time.Now()})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	token, err := d.Token()
	if err != nil || len(token) != 24 {
		t.Fatalf("%q, %v", token, err)
	}
	file := filepath.Join(d.Path, datadir.FileToken)
	if b, err := os.ReadFile(file); err != nil || string(b) != token {
		t.Errorf("%q, %v", b, err)
	}
	if fi, err := os.Stat(file); err != nil || fi.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", fi, err)
	}
	other := &datadir.Dir{Path: t.TempDir(), Identity: d.Identity}
	if again, err := other.Token(); err != nil || again != token {
		t.Errorf("another member has %q, %v", again, err)
	}
	for text, want := range map[string]string{"mine\n": "mine", "\n": ""} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := d.Token(); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}
